package apitest

import (
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// A machine that is unreachable misses a scheduled run. If the job has the catch_up setting, it then waits for (awaits)
// the machine for a limited time. A machine that comes back in time runs the job late, in a catch-up run. The methods
// in this file set up these situations.

// pendingCatchUp lists the machines that missed a scheduled run. They may still run the job late, until untilMillis.
type pendingCatchUp struct {
	run         uint64
	machines    []string
	untilMillis int64
}

// AddRunAwaitingMachines adds a run that was due five hours ago, with the given machines marked as unreachable. Those
// machines may still run the job late. Their deadline is the due time plus the job's CatchUp duration.
func (n *Node) AddRunAwaitingMachines(job string, machines ...string) *model.Run {
	tick := fromNow(-5 * time.Hour)
	run := n.AddRun(job, tick, machines...)
	for i := range machines {
		n.UpdateTarget(run.Num, i, func(t *model.Target) {
			t.State = model.Unreachable
			t.EndedMillis = tick.Add(time.Minute).UnixMilli()
		})
	}
	n.updateState(func(state *fakeState) {
		deadline := tick.Add(state.jobs[job].Job.CatchUp)
		state.awaited[job] = pendingCatchUp{run: run.Num, machines: machines, untilMillis: deadline.UnixMilli()}
	})
	return run
}

// AddCatchUpRun adds a catch-up run: a late run on a machine that missed the given scheduled run. The new run is one
// hour old and has succeeded.
func (n *Node) AddCatchUpRun(scheduled *model.Run, machine string) *model.Run {
	run := n.AddRun(scheduled.Job, fromNow(-time.Hour), machine)
	n.UpdateRun(run.Num, func(r *model.Run) {
		r.Tick = 0 // a catch-up run has no scheduled time
		r.Cause = model.CauseCatchUp
		r.Parent = scheduled.ID
		r.Machines = []string{machine}
	})
	n.UpdateTarget(run.Num, 0, func(t *model.Target) {
		t.State = model.OK
		t.EndedMillis = fromNow(-59 * time.Minute).UnixMilli()
	})
	return run
}

// AddRunIgnoringMachine adds a scheduled run from five hours ago on two machines. Machine web-1 has the given state.
// Machine web-2 was unreachable, and the run ignores it instead of counting it as failed.
func (n *Node) AddRunIgnoringMachine(job string, state model.TargetState) *model.Run {
	run := n.AddRunAwaitingMachines(job, "web-1", "web-2")
	n.UpdateTarget(run.Num, 0, func(t *model.Target) { t.State = state })
	n.UpdateRun(run.Num, func(r *model.Run) {
		r.IgnoredUnreachable = 1
		if state == model.OK {
			r.State = model.RunOK
		}
	})
	return run
}

// cancelCatchUp stops waiting for the machines that missed the given run. Those machines will no longer run the
// job when they come back. The result is false if the job was not waiting for any of them.
func (n *Node) cancelCatchUp(runNum uint64) (wasWaiting bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	job := n.state.runs[runNum-1].Job // run numbers start at 1
	wasWaiting = n.state.awaited[job].run == runNum
	if wasWaiting {
		delete(n.state.awaited, job)
	}
	return wasWaiting
}

// CatchUpMachines returns the machines that may still catch up on the run, and their deadline in Unix milliseconds.
func (v *fakeStateView) CatchUpMachines(run *model.Run, nowMillis int64) ([]string, int64) {
	awaited := v.awaited[run.Job]
	if awaited.run == run.Num && nowMillis <= awaited.untilMillis {
		return awaited.machines, awaited.untilMillis
	}
	return nil, 0
}

// CatchUpEndText explains why the job stopped waiting for the machines that missed the given run. This fake returns an
// explanation only if the run was killed.
func (v *fakeStateView) CatchUpEndText(run *model.Run, nowMillis int64) string {
	machines, _ := v.CatchUpMachines(run, nowMillis)
	if len(machines) == 0 && run.KilledBy != "" {
		return run.KilledBy + " killed " + run.ID
	}
	return ""
}
