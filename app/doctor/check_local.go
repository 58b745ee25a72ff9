package doctor

import (
	"context"
	"slices"
	"sync"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/salt"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/saltclient"
)

// maxLocalCheckups limits both the number of wrapper paths that are tried on this host and the number of self-checks
// that run concurrently.
const maxLocalCheckups = 8

// localCheckup is the self-check of one wrapper binary on this host, run as a simulated machine.
type localCheckup struct {
	path, machine string
	out           []byte
	err           error
}

// runLocalCheckups runs the self-checks in batches and stores each result in its element of checkups.
func (d *Doctor) runLocalCheckups(ctx context.Context, checkups []localCheckup, urls []string) {
	ctx, cancel := context.WithTimeout(ctx, checkupTimeout)
	defer cancel()
	for batch := range slices.Chunk(checkups, maxLocalCheckups) {
		var wg sync.WaitGroup
		for i := range batch {
			c := &batch[i]
			wg.Go(func() {
				var pin string
				_, pin, c.err = d.Secrets(saltpeter.LaunchIDAt(d.Wall()))
				if c.err == nil {
					c.out, c.err = d.Salt.CheckLocalWrapper(ctx, c.path, c.machine, urls, pin)
				}
			})
		}
		wg.Wait()
	}
}

// checkLocalWrappers checks that this host could simulate machines, whichever node is the leader now. Every wrapper
// path that jobs use must contain a working wrapper.
func (d *Doctor) checkLocalWrappers(ctx context.Context, f *findings, paths, urls []string) {
	var checkups []localCheckup
	for _, path := range paths[:min(len(paths), maxLocalCheckups)] {
		checkups = append(checkups, localCheckup{path: path, machine: salt.LocalMachines(d.State.View().Settings())[0]})
	}
	d.runLocalCheckups(ctx, checkups, urls)
	for i := range checkups {
		c := &checkups[i]
		if c.err != nil {
			f.Add(api.LevelFail, "wrapper", "", "", "%v", c.err)
			continue
		}
		d.newLocalChecker(f, c, "").checkVersion(new(wire.CheckReport))
	}
}

// checkSimulatedMachines checks that this host simulates each of the machines, and that their wrappers work.
func (d *Doctor) checkSimulatedMachines(ctx context.Context, f *findings, machines []string) {
	var checkups []localCheckup
	paths, urls := d.wrappersInUse()
	for _, id := range machines {
		if slices.Contains(salt.LocalMachines(d.State.View().Settings()), id) {
			checkups = append(checkups, localCheckup{path: paths[0], machine: id})
			continue
		}
		f.AddMachine(api.LevelFail, "machine", id, "add it to local_minions in saltpeter_config",
			"not simulated on this host (launcher: local)")
	}
	d.runLocalCheckups(ctx, checkups, urls)
	for i := range checkups {
		c := &checkups[i]
		f.AddMachine(api.LevelOK, "machine", c.machine, "", "simulated on this host")
		if c.err != nil {
			f.AddMachine(api.LevelFail, "wrapper", c.machine, "", "%v", c.err)
			continue
		}
		d.newLocalChecker(f, c, c.machine).checkWrapper()
	}
}

func (d *Doctor) newLocalChecker(f *findings, c *localCheckup, machine string) *machineChecker {
	m := &machineInfo{ID: machine, Reply: &saltclient.Reply{Return: saltclient.Return{Stdout: string(c.out)}}}
	return &machineChecker{findings: f, machine: m, wrapperPath: c.path, requestedAt: d.Wall(), simulated: true}
}
