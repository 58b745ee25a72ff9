package apitest

import (
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// AddStateRuns adds the job "highstate", which applies Salt states, and two of its runs. In the older run, states
// changed on web-1. In the newer run, a state failed on web-2, and the states did not compile on web-3.
func (n *Node) AddStateRuns() (older, newer *model.Run) {
	n.AddJob("highstate", func(s *model.JobStatus) {
		s.Job.Function = "state.apply"
		s.Job.Command = "salt-call state.apply"
	})
	succeed := func(r *model.Run, position int, output string) {
		n.AppendOutput(r.Num, position, []byte(output))
		n.FinishTarget(r.Num, position, model.OK, 0)
	}
	fail := func(r *model.Run, position, exitCode int, output string) {
		n.AppendOutput(r.Num, position, []byte(output))
		n.FinishTarget(r.Num, position, model.Failed, exitCode)
	}

	older = n.AddRun("highstate", n.Now().Add(-2*time.Hour), "web-1")
	succeed(older, 0, "changed file.managed vhost-1\nchanged file.managed vhost-2\n")

	const web2, web1, web3 = 0, 1, 2 // positions in the newer run
	newer = n.AddRun("highstate", n.Now().Add(-time.Hour), "web-2", "web-1", "web-3")
	fail(newer, web2, 2, "changed file.managed vhost-1\n"+
		"1 state not run because others failed\n"+
		"failed service.running nginx: Job for <nginx>.service failed\n")
	succeed(newer, web1, "changed file.managed vhost-1\n")
	fail(newer, web3, 1, "error: Rendering SLS 'base:site' failed\n")
	return older, newer
}
