package apitest

import (
	"time"

	"github.com/syscollective/saltpeter"
)

// AddStateRuns adds the job "highstate", which applies Salt states, and two of its runs. In the older run, states
// changed on web-1. In the newer run, a state failed on web-2, and the states did not compile on web-3.
func (n *Node) AddStateRuns() (older, newer *saltpeter.Run) {
	n.AddJob("highstate", func(s *saltpeter.JobStatus) {
		s.Job.Function = "state.apply"
		s.Job.Command = "salt-call state.apply"
	})
	finish := func(r *saltpeter.Run, target, code int, output string) {
		state := saltpeter.OK
		if code != 0 {
			state = saltpeter.Failed
		}
		n.AppendOutput(r.Num, target, []byte(output))
		n.FinishTarget(r.Num, target, state, code)
	}
	older = n.AddRun("highstate", n.Now().Add(-2*time.Hour), "web-1")
	finish(older, 0, 0, "changed file.managed vhost-1\nchanged file.managed vhost-2\n")
	newer = n.AddRun("highstate", n.Now().Add(-time.Hour), "web-2", "web-1", "web-3")
	finish(newer, 0, 2, "changed file.managed vhost-1\n1 state not run because others failed\n"+
		"failed service.running nginx: Job for <nginx>.service failed\n")
	finish(newer, 1, 0, "changed file.managed vhost-1\n")
	finish(newer, 2, 1, "error: Rendering SLS 'base:site' failed\n")
	return older, newer
}
