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

// maxPaths is how many different paths of wrappers are tried, and how many machines of this host at a time.
const maxPaths = 8

// playedCheck is what the program at a wrapper's path said on this host, as a machine that it plays.
type playedCheck struct {
	path, machine string
	out           []byte
	err           error
}

// checkPlayed has all of them done, some at a time.
func (d *Doctor) checkPlayed(ctx context.Context, checks []playedCheck, urls []string) {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	for some := range slices.Chunk(checks, maxPaths) {
		var g sync.WaitGroup
		for i := range some {
			c := &some[i]
			g.Go(func() {
				var pin string
				if _, pin, c.err = d.Secrets(saltpeter.LaunchIDAt(d.Wall())); c.err == nil {
					c.out, c.err = d.Salt.CheckPlayed(ctx, c.path, c.machine, urls, pin)
				}
			})
		}
		g.Wait()
	}
}

// lookAtHost looks whether this host could play machines, whoever leads now: each path at which jobs have their wrapper must hold one.
func (d *Doctor) lookAtHost(ctx context.Context, f *findings, paths, urls []string) {
	var checks []playedCheck
	for _, path := range paths[:min(len(paths), maxPaths)] {
		checks = append(checks, playedCheck{path: path, machine: salt.LocalMachines(d.State.View().Settings())[0]})
	}
	d.checkPlayed(ctx, checks, urls)
	for i := range checks {
		c := &checks[i]
		if c.err != nil {
			f.Add(api.LevelFail, "wrapper", "", "", "%v", c.err)
			continue
		}
		d.judge(f, c, "").program(new(wire.Checkup))
	}
}

// lookAtPlayed looks at machines that this host plays: whether it does, and whether their wrappers could work.
func (d *Doctor) lookAtPlayed(ctx context.Context, f *findings, machines []string) {
	var checks []playedCheck
	paths, urls := d.wrappersInUse()
	for _, id := range machines {
		if slices.Contains(salt.LocalMachines(d.State.View().Settings()), id) {
			checks = append(checks, playedCheck{path: paths[0], machine: id})
			continue
		}
		f.AddMachine(api.LevelFail, "machine", id, "add it to local_minions in saltpeter_config", "not simulated on this host (launcher: local)")
	}
	d.checkPlayed(ctx, checks, urls)
	for i := range checks {
		c := &checks[i]
		f.AddMachine(api.LevelOK, "machine", c.machine, "", "simulated on this host")
		if c.err != nil {
			f.AddMachine(api.LevelFail, "wrapper", c.machine, "", "%v", c.err)
			continue
		}
		d.judge(f, c, c.machine).wrapper()
	}
}

func (d *Doctor) judge(f *findings, c *playedCheck, machine string) *machineJudge {
	m := &minion{ID: machine, Reply: &saltclient.Reply{Return: saltclient.Return{Stdout: string(c.out)}}}
	return &machineJudge{f: f, m: m, path: c.path, began: d.Wall(), played: true}
}
