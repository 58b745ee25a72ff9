package summary

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/departures"
	"github.com/syscollective/saltpeter/internal/model/settingsview"
)

// Limits on the details that are reported about a run's machines.
const (
	// maxGroupNames limits how many names a response lists for one group of machines.
	maxGroupNames = 200
	// sameGroupTimeout limits the time that [Summarizer.MachinesInSameGroup] spends reading output.
	sameGroupTimeout = 5 * time.Second
	// maxRunningToCompare limits the work of grouping a run's machines by their output. If more than this many machines
	// are still running, their output is not compared.
	maxRunningToCompare = 50
	// runSearchTimeout is how long a request for a run's details may search the output of the run's machines.
	runSearchTimeout = 2 * time.Second
)

// Run returns a run with its machines grouped by result. If query is not empty, the groups include only machines whose
// name or output contains it.
func (s *Summarizer) Run(ctx context.Context, id, query string) (api.RunDetail, error) {
	r, err := FindRun(s.View, id)
	if err != nil {
		return api.RunDetail{}, err
	}

	out := api.RunDetail{Run: s.FullRun(r), WaitsFor: s.View.WaitReason(r.Num), BlockingRun: blockingRunID(s.View, r)}
	if j, ok := s.View.Job(r.Job); ok {
		out.JobExists = true // the run's job still exists
		out.Rerun = s.CheckRerun(r)
		if !j.Job.MayOverlap() {
			out.Active = countOtherActiveRuns(&j, r)
		}
	}

	out.Left, out.Joined = departures.OfRun(s.View, r)

	// Show the settings that the run started with, even if the job has changed since.
	if def, ok := s.View.Definition(r.Digest); ok {
		out.Command = def.Command
		out.Function = def.Function
		out.User = def.User
		out.DefaultUser = def.User == ""
		out.Timeout = def.Timeout.Milliseconds()
		out.KillGrace = def.KillGrace.Milliseconds()
		out.OutputLimit = def.OutputLimit
	}

	history, err := s.service.index.Job(ctx, r.Job, s.View.Index())
	if err != nil {
		return out, err
	}
	if r.Cause != model.CauseExec { // one-off commands differ, so they have no usual duration
		out.UsualMillis = history.Usual.Milliseconds()
	}

	attempts := s.retryChainOf(r)
	addRetryChain(&out, attempts, history.Usual) // fills out.Attempts, in the order of attempts
	for i, attempt := range attempts {
		out.Attempts[i].Retry = retryStatusOf(s.View, attempt)
	}

	appliesSaltStates := s.newSaltStateRunPredicate()
	grouper := machineGrouper{
		lastLines:      s.newLastOutputLineReader(ctx),
		nowMillis:      s.Now.UnixMilli(),
		compareRunning: r.Counts[model.Started] <= maxRunningToCompare,
		outputDropped:  r.OutputDropped,
		appliesStates:  appliesSaltStates(r),
		isMasked:       r.Command == settingsview.Mask,
		groups:         map[machineGroupKey]*machineGroup{},
	}
	if err := grouper.filterBy(ctx, s, query, func() { grouper.addRun(s.View, r, query) }); err != nil {
		return out, err
	}
	out.Groups = grouper.sortedGroups()
	out.Unread = grouper.unread // the number of outputs that could not be read in time
	return out, nil
}

// countOtherActiveRuns returns the number of the job's active runs, not counting r.
func countOtherActiveRuns(j *model.JobStatus, r *model.Run) int {
	// A finished run is still active while it has machines that were assumed lost but have reconnected
	// (ReconnectedTargets).
	isActive := !r.State.Final() || r.ReconnectedTargets > 0
	if isActive {
		return max(j.ActiveRuns-1, 0)
	}
	return j.ActiveRuns
}

// MachinesInSameGroup returns the machines of a run that ended with the same result and output as the given machine.
// That machine must have failed or been killed. If query is not empty, only machines whose name or output contains it
// are included.
func (s *Summarizer) MachinesInSameGroup(ctx context.Context, id, machine, query string) ([]string, error) {
	r, err := FindRun(s.View, id)
	if err != nil {
		return nil, err
	}
	reference, err := FindMachine(s.View, r, machine)
	if err != nil {
		return nil, err
	}
	if !reference.State.IsUnsuccessful() {
		return nil, model.Errorf(model.CodeConflict, "run %s did not fail on %s", r.ID, machine)
	}

	deadline := time.Now().Add(sameGroupTimeout)
	grouper := machineGrouper{
		lastLines:     &lastOutputLineReader{ctx: ctx, service: s.service, view: s.View, deadline: deadline},
		outputDropped: r.OutputDropped,
		groups:        map[machineGroupKey]*machineGroup{},
	}
	err = grouper.filterBy(ctx, s, query, func() {
		s.View.TargetsOf(r.Num, fromFirstTarget, func(t model.Target) bool {
			if t.State == reference.State && grouper.matchesQuery(&t, query, deadline) {
				grouper.addTarget(&t)
			}
			return true
		})
	})
	if err != nil {
		return nil, err
	}
	names := grouper.machinesGroupedWith(machine)

	// Without all of the output, the grouping can't be trusted.
	if r.OutputDropped {
		return nil, model.Errorf(model.CodeUnavailable, "the output of run %s is no longer stored", r.ID).
			WithHint("start it on all machines that failed")
	}
	if grouper.unread > 0 {
		return nil, model.Errorf(model.CodeUnavailable, "this node can't read the output of run %s", r.ID).
			WithHint("try again, or start it on all machines that failed")
	}
	return names, nil
}

// Target returns the state of one machine in the run with the given ID.
func (s *Summarizer) Target(run, machine string) (model.Target, error) {
	r, err := FindRun(s.View, run)
	if err != nil {
		return model.Target{}, err
	}
	return FindMachine(s.View, r, machine)
}

// Output opens one machine's output in a run. The run argument is the run's ID.
func (s *Summarizer) Output(ctx context.Context, run, machine string) (Output, error) {
	t, err := s.Target(run, machine)
	if err != nil {
		return nil, err
	}
	return s.service.Node.Output(ctx, t.Ref)
}

// FullRun converts a run to its API form, like [RunOf], but with these extra details:
//   - The machines that missed the run and may still run the job late.
//   - The original request, if the run is a one-off command.
func (s *Summarizer) FullRun(r *model.Run) api.Run {
	out := runToAPIWithJobChanges(s.View, r)
	out.CatchUpStatus = s.catchUpStatusOfRun(r)
	out.Exec = ExecRequestOf(s.View, r)
	return out
}
