package ui

import (
	"cmp"
	"context"
	"html/template"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// runData is the template data of a run's page.
type runData struct {
	Detail      *api.RunDetail
	Query       string // search text that filters the machines
	Headline    string
	OutcomeBar  template.HTML // stacked bar of the machines by outcome
	Sections    []outcomeSection
	SaltStates  saltStateList
	Selected    *machinePanel // the machine whose output is shown
	Rollout     *rolloutChart // nil unless the run has batches
	Failed      int           // number of failed machines
	Killed      int           // number of killed machines
	Ignored     int           // number of unreachable machines that don't count as failed
	Unfinished  int           // number of machines without an outcome
	Started     api.Time
	WaitMillis  int64      // how long the run waited before its first machine was launched
	WaitCause   string     // what it may have waited for, such as "for storage"
	Final       bool       // the run has finished
	Predecessor *model.Run // the run whose end started this one, or nil
	// MachinesToRerun lists the machines that a rerun would include.
	MachinesToRerun []string

	// examples holds the machine names that texts use in place of "1 machine".
	examples headlineMachineNames
}

// buildRunPage returns the template name and the data for the page of a run, or of a start that is still planned.
func buildRunPage(ctx context.Context, p *page) (string, any, error) {
	id := p.r.PathValue("run")
	if _, isPlanned := p.state.View.PlannedStart(id); isPlanned {
		return buildPlannedStartPage(p, id)
	}
	query := p.r.URL.Query()
	detail, err := p.state.Run(ctx, id, query.Get("q"))
	if err != nil {
		return "", nil, err
	}

	data := &runData{
		Detail:  &detail,
		Query:   query.Get("q"),
		Final:   detail.Run.Final(),
		Started: cmp.Or(detail.Run.Scheduled, detail.Run.Claimed),
	}
	parent, hasParent := p.state.View.RunByID(detail.Run.Parent)
	if hasParent && detail.Run.Cause == model.CauseAfter {
		data.Predecessor = parent
	}
	if run, ok := p.state.View.RunByID(detail.Run.ID); ok {
		data.MachinesToRerun = summary.FailedMachinesOfRun(p.state.View, run)
		data.examples = findHeadlineMachineNames(p.state.View, run)
		job, _ := p.state.View.Definition(run.Digest) // describeWaitCause accepts nil
		data.WaitMillis = p.WaitMillis(run.ID)
		data.WaitCause = describeWaitCause(job)
		if job != nil && job.Batch.Size > 0 {
			data.Rollout = p.newRolloutChart(run)
		}
	}

	data.SaltStates = p.listSaltStates(ctx, detail.Run.ID)
	data.countOutcomes()
	data.groupByOutcome()
	data.Headline = data.headline()
	p.Title = data.Headline

	if err := p.selectMachine(ctx, data, id, query.Get("machine")); err != nil {
		return "", nil, err
	}
	return "run", data, nil
}

// AllUnfinishedAreWaiting reports whether all unfinished machines are waiting for another run or for a resource.
func (r *runData) AllUnfinishedAreWaiting() bool {
	return r.Detail.WaitsFor != "" && r.Unfinished == r.Detail.Run.Counts["waiting"]
}

// IsOneOffCommand reports whether the run is a one-off command from spctl exec, which belongs to no job.
func (r *runData) IsOneOffCommand() bool { return r.Detail.Run.Cause == model.CauseExec }

// WasTriggeredByFailure reports whether the failure of another job started this run.
func (r *runData) WasTriggeredByFailure() bool {
	return r.Predecessor != nil && r.Predecessor.State != model.RunOK
}

// MachineURL returns the URL of this page with the named machine selected.
func (r *runData) MachineURL(name string) string {
	return buildURL(runURL(r.Detail.Run.ID), "machine", name, "q", r.Query) + "#panel"
}

// ContainsSelectedMachine reports whether names includes the selected machine.
func (r *runData) ContainsSelectedMachine(names []string) bool {
	return r.Selected != nil && slices.Contains(names, r.Selected.Machine.Machine)
}

// DurationMillis returns how long the finished run took, not counting the time that it waited to start.
func (r *runData) DurationMillis() int64 { return r.Detail.Run.Times().Duration().Milliseconds() }

// IsSlow reports whether the run has taken much longer than usual.
func (r *runData) IsSlow(now api.Time) bool {
	if r.AllUnfinishedAreWaiting() || r.Detail.UsualMillis <= 0 {
		return false
	}
	end := now
	if r.Final {
		end = r.Detail.Run.Ended
	}
	runningMillis := int64(end-r.Detail.Run.Claimed) - r.WaitMillis
	return runningMillis > slowThresholdMillis(r.Detail.UsualMillis)
}

// LogsCommand returns the shell command that prints the run's output.
func (r *runData) LogsCommand() string { return plain.SpctlCommand("logs", r.Detail.Run.ID) }

// KillCommand returns the shell command that kills the run.
func (r *runData) KillCommand() string { return plain.SpctlCommand("kill", r.Detail.Run.ID) }

// RerunMachineCount returns the number of machines that a rerun would include.
func (r *runData) RerunMachineCount() int { return len(r.MachinesToRerun) }

// RerunTargetText describes the machines that a rerun would include: the machine's name if there is only one, and
// otherwise a count such as "3 machines". There must be at least one.
func (r *runData) RerunTargetText() string {
	return nameOrCountMachines(r.MachinesToRerun[0], r.RerunMachineCount())
}

// RerunnableMachineGroups returns the groups of failed machines that the user can rerun separately. The machines in a
// group failed in the same way. If all machines failed in the same way, it returns nil.
func (r *runData) RerunnableMachineGroups() (groups []api.MachineGroup) {
	for _, g := range r.Detail.Groups {
		if r.CanRerunGroup(g) {
			groups = append(groups, g)
		}
	}
	return groups
}

// CanRerunGroup reports whether the page offers to rerun the job on only the machines in g. A group is a set of
// machines that had the same result.
func (r *runData) CanRerunGroup(g api.MachineGroup) bool {
	someHaveCaughtUp := r.RerunMachineCount() < r.Failed+r.Killed+r.Ignored
	if someHaveCaughtUp && g.State == "unreachable" {
		return false // some of these machines have run the job late, and would run it twice
	}
	jobExists := r.Detail.JobExists
	hasSameOutput := g.SimilarOutput
	isSubset := g.Count < r.RerunMachineCount() // otherwise, the ordinary rerun does the same
	return r.Final && jobExists && hasSameOutput && isSubset && isUnsuccessful(g.State)
}
