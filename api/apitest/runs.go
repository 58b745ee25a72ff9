package apitest

import (
	"slices"
	"strconv"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// claimDelayMillis is the fake node's delay between a run's scheduled time and the creation of that run.
const claimDelayMillis = 3

// AddRun adds a run of the job that was scheduled for the given time. Its machines start in the waiting state.
func (n *Node) AddRun(job string, tick time.Time, machines ...string) *model.Run {
	var run *model.Run
	n.updateState(func(state *fakeState) {
		run = state.createRun(job, tick.Unix())
		run.Tick = tick.Unix()
		run.Actor = "schedule"
		run.Origin = "node sp-1"
		run.Cause = model.CauseTick
		run.ClaimedMillis = tick.UnixMilli() + claimDelayMillis
		state.addTargets(run, machines)
	})
	return run
}

func (s *fakeState) createRun(job string, unixSeconds int64) *model.Run {
	run := &model.Run{
		Num:    uint64(len(s.runs) + 1),
		ID:     formatRunID(job, unixSeconds),
		Job:    job,
		Group:  "main",
		Digest: s.jobs[job].Digest,
		Term:   3,
	}
	s.runs = append(s.runs, run)
	return run
}

func formatRunID(job string, unixSeconds int64) string {
	return job + "_" + strconv.FormatInt(unixSeconds, 10)
}

// AddTargets adds machines to a run that has none yet.
func (n *Node) AddTargets(runNum uint64, machines ...string) {
	n.updateRun(runNum, func(state *fakeState, run *model.Run) { state.addTargets(run, machines) })
}

func (s *fakeState) addTargets(run *model.Run, machines []string) {
	for i, m := range machines {
		ref := model.TargetRef{Run: run.Num, Target: uint32(i)}
		s.targets[run.Num] = append(s.targets[run.Num], model.Target{Ref: ref, Machine: m})
		s.outputs[ref] = &storedOutput{}
	}
	if len(machines) > 0 {
		run.State = model.RunRunning
		run.Counts[model.Waiting] = uint32(len(machines))
	}
}

// MakePartial records that a user named the run's machines. The run then ends no failure on any other machine.
func (n *Node) MakePartial(runNum uint64) {
	n.updateRun(runNum, func(state *fakeState, run *model.Run) {
		run.Machines = nil
		for _, t := range state.targets[runNum] {
			run.Machines = append(run.Machines, t.Machine)
		}
	})
}

// UpdateRun applies f to the run with the given number.
func (n *Node) UpdateRun(runNum uint64, f func(*model.Run)) {
	n.updateRun(runNum, func(_ *fakeState, run *model.Run) { f(run) })
}

// updateRun replaces a run and its targets with copies, and applies f to them. Views that were returned earlier keep
// the originals.
func (n *Node) updateRun(runNum uint64, f func(*fakeState, *model.Run)) {
	n.updateState(func(state *fakeState) {
		run := *state.runs[runNum-1] // run numbers start at 1
		state.runs = slices.Clone(state.runs)
		state.runs[runNum-1] = &run
		state.targets[runNum] = slices.Clone(state.targets[runNum])
		f(state, &run)
	})
}

// UpdateTarget applies f to the machine at the given position in a run. It then recomputes the run's counts and state.
func (n *Node) UpdateTarget(runNum uint64, position int, f func(*model.Target)) {
	n.updateRun(runNum, func(state *fakeState, run *model.Run) {
		f(&state.targets[runNum][position])
		state.recomputeRun(run)
	})
}

// recomputeRun derives a run's counts, times and state from its machines.
func (s *fakeState) recomputeRun(run *model.Run) {
	targets := s.targets[run.Num]
	run.Counts = model.Counts{}
	for _, t := range targets {
		run.Counts[t.State]++
		if t.StartedMillis != 0 && run.StartedMillis == 0 {
			run.StartedMillis = t.StartedMillis
		}
	}
	if run.Counts.Unfinished() > 0 {
		return
	}

	// All machines have a result, so the run has ended.
	for _, t := range targets {
		run.EndedMillis = max(run.EndedMillis, t.EndedMillis)
	}
	switch {
	case run.KilledBy != "":
		run.State = model.RunKilled
		hasFailed := func(t model.Target) bool { return run.CountsAsFailure(t.State) }
		if run.EndReason == 0 && slices.ContainsFunc(targets, hasFailed) {
			run.EndReason = model.ReasonAlreadyFailed
		}
	case int(run.Counts[model.OK]) == run.Counts.Counted(): // all succeeded, apart from skipped machines
		run.State = model.RunOK
	default:
		run.State = model.RunFailed
	}
}

// StartTarget marks the machine at the given position in a run as started now.
func (n *Node) StartTarget(runNum uint64, position int) {
	n.UpdateTarget(runNum, position, func(t *model.Target) {
		t.State = model.Started
		t.LaunchedMillis = fixedNow.UnixMilli()
		t.StartedMillis = fixedNow.UnixMilli()
	})
}

// FinishTarget marks the machine at the given position in a run as finished now, with the given state and exit code.
func (n *Node) FinishTarget(runNum uint64, position int, state model.TargetState, code int) {
	n.UpdateTarget(runNum, position, func(t *model.Target) {
		t.State = state
		t.Code = code
		t.EndedMillis = fixedNow.UnixMilli()
	})
}

// EndRun finishes a run that has no machines. text explains why it ended.
func (n *Node) EndRun(runNum uint64, state model.RunState, text string) {
	n.updateRun(runNum, func(_ *fakeState, run *model.Run) {
		run.State = state
		run.Text = text
		run.EndedMillis = fixedNow.UnixMilli()
	})
}

// BlockOnResource makes a run wait for a shared resource with a single slot. holder is the run that occupies the slot.
func (n *Node) BlockOnResource(run *model.Run, holder *model.Run, resource string) {
	n.updateState(func(state *fakeState) {
		state.waitReasons = map[uint64]string{run.Num: resource + " (2nd in line)"}
		state.resources = []model.ResourceUse{{
			Name:    resource,
			Slots:   1,
			Used:    1,
			Holders: []model.SlotUsage{{Run: holder.ID, Job: holder.Job, Machines: 1}},
			Waiting: []model.SlotUsage{{Run: run.ID, Job: run.Job, Machines: 2}},
		}}
	})
}

// AddRebootingRun adds a run in which web-1 has rebooted, web-2 has not come back, and web-3 has been rebooting for two
// minutes.
func (n *Node) AddRebootingRun(job string) *model.Run {
	run := n.AddRun(job, n.Now().Add(-time.Hour), "web-1", "web-2", "web-3")
	progress := &model.RebootProgress{
		Target: 2, Machine: "web-3", Step: model.StepBoot, SinceMillis: n.Now().Add(-2 * time.Minute).UnixMilli(),
	}
	n.UpdateRun(run.Num, func(r *model.Run) { r.Reboots = append(r.Reboots, progress) })
	for i, result := range []model.Target{
		{State: model.OK, EndReason: model.ReasonRebooted},
		{State: model.Failed, Code: 1, EndReason: model.ReasonRebootFailed, Text: "did not come back"},
		{State: model.Started, Reboot: progress},
	} {
		n.UpdateTarget(run.Num, i, func(t *model.Target) {
			result.Ref = t.Ref
			result.Machine = t.Machine
			*t = result
		})
		n.AppendOutput(run.Num, i, []byte("error: this one was harmless\n"))
	}
	return run
}
