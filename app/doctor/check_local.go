package doctor

import (
	"context"
	"slices"
	"sync"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/launchers"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
)

// With "launcher: local", the cluster uses no Salt. Instead, the leader simulates the machines by running their
// wrappers on its own host. The checks in this file run those wrappers in self-check mode, in which a wrapper inspects
// its environment, prints a report and exits.

// maxLocalSelfChecks limits how many wrapper self-checks can run on this host at once. It also limits the number of
// wrapper binaries tested by checkLocalWrappers.
const maxLocalSelfChecks = 8

// localWrapperSelfCheck is one run of a wrapper binary on this host, in which the wrapper checks its own environment.
type localWrapperSelfCheck struct {
	path, machine string // the wrapper binary, and the machine that it simulates
	out           []byte // the wrapper's report
	err           error
}

// checkLocalWrappers checks that each of the given paths holds a working wrapper binary on this host. Followers need
// this check too, because any of them may become the leader and run the wrappers.
func (d *Doctor) checkLocalWrappers(ctx context.Context, f *findings, paths, urls []string) {
	var selfChecks []localWrapperSelfCheck
	if len(paths) > maxLocalSelfChecks {
		paths = paths[:maxLocalSelfChecks]
	}
	for _, path := range paths {
		firstMachine := launchers.LocalMachines(d.State.View().Settings())[0]
		selfChecks = append(selfChecks, localWrapperSelfCheck{path: path, machine: firstMachine})
	}

	d.runLocalSelfChecks(ctx, selfChecks, urls)
	for i := range selfChecks {
		c := &selfChecks[i]
		if c.err != nil {
			f.addProblem(api.LevelFail, "wrapper", noHint, "%v", c.err)
			continue
		}
		const machine = "" // the finding is about the binary, not about one machine
		d.newSimulatedMachineChecker(f, c, machine).checkWrapperVersion()
	}
}

// checkSimulatedMachines checks that this host simulates each of the machines, and that their wrappers work.
func (d *Doctor) checkSimulatedMachines(ctx context.Context, f *findings, machines []string) {
	var selfChecks []localWrapperSelfCheck
	paths, urls := d.wrapperPathsAndGatewayURLs()
	mostCommonPath := paths[0] // there is always at least one
	for _, id := range machines {
		if slices.Contains(launchers.LocalMachines(d.State.View().Settings()), id) {
			selfChecks = append(selfChecks, localWrapperSelfCheck{path: mostCommonPath, machine: id})
			continue
		}
		f.AddMachine(api.LevelFail, "machine", id, "add it to local_minions in saltpeter_config",
			"not simulated on this host (launcher: local)")
		d.recordReach(ctx, id, nil, true)
	}

	d.runLocalSelfChecks(ctx, selfChecks, urls)
	for i := range selfChecks {
		c := &selfChecks[i]
		f.AddMachine(api.LevelOK, "machine", c.machine, noHint, "simulated on this host")
		if c.err != nil {
			f.AddMachine(api.LevelFail, "wrapper", c.machine, noHint, "%v", c.err)
			continue
		}
		checker := d.newSimulatedMachineChecker(f, c, c.machine)
		checker.checkWrapperReport()
		d.recordReach(ctx, c.machine, checker.machine.Dialed, false)
	}
}

// runLocalSelfChecks runs the given wrapper self-checks, a few at a time, and stores the outcome in each element of
// selfChecks. The wrappers try to reach the gateways at the given URLs.
func (d *Doctor) runLocalSelfChecks(ctx context.Context, selfChecks []localWrapperSelfCheck, urls []string) {
	ctx, cancel := context.WithTimeout(ctx, selfCheckTimeout)
	defer cancel()
	for batch := range slices.Chunk(selfChecks, maxLocalSelfChecks) {
		var wg sync.WaitGroup
		for i := range batch {
			c := &batch[i]
			wg.Go(func() {
				// Secrets needs a launch ID, so make one up. Only the pin of the nodes' certificate is used.
				_, certPin, err := d.Secrets(model.LaunchIDAt(d.Wall()))
				if err != nil {
					c.err = err
					return
				}
				c.out, c.err = d.Salt.CheckLocalWrapper(ctx, c.path, c.machine, urls, certPin)
			})
		}
		wg.Wait()
	}
}

// newSimulatedMachineChecker returns a checker for a simulated machine. The output of the local wrapper's self-check
// stands in for the machine's reply.
func (d *Doctor) newSimulatedMachineChecker(f *findings, c *localWrapperSelfCheck, machine string) *machineChecker {
	m := &machineInfo{ID: machine, Reply: &saltclient.Reply{Stdout: string(c.out)}}
	return &machineChecker{findings: f, machine: m, wrapperPath: c.path, requestedAt: d.Wall(), simulated: true}
}
