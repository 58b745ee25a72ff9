package salt

import (
	"slices"
	"strings"
	"sync"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/saltclient"
)

// maxSearchedRuns is how many of a job's newest runs are searched for one on all its machines.
const maxSearchedRuns = 200

// lastRunFinder finds the machines that the jobs with the same targets had last.
type lastRunFinder struct {
	state *fsm.Store

	mu            sync.Mutex // guards the fields below
	revision      *saltpeter.Revision
	jobsByTargets map[string][]string
}

func targetsKey(targetType string, targets []string) string {
	return targetType + " " + strings.Join(targets, ",")
}

func (f *lastRunFinder) jobsWithTargets(view *fsm.View, key string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.revision != view.Revision() {
		f.revision = view.Revision()
		f.jobsByTargets = make(map[string][]string)
		for _, active := range f.revision.Jobs {
			job, _ := view.Definition(active.Digest)
			key := targetsKey(job.TargetType, job.Targets)
			f.jobsByTargets[key] = append(f.jobsByTargets[key], job.Name)
		}
	}
	return f.jobsByTargets[key]
}

// machines implements [saltclient.Options.LastRun]. It reads the newest run on all machines, and the later runs whose
// failures are still open.
func (f *lastRunFinder) machines(e saltclient.TargetExpression) (members, _ []string) {
	view := f.state.View()
	key := targetsKey(e.Type, e.Text)
	definitionIfSameTargets := func(run *saltpeter.Run) *saltpeter.Job {
		if job, ok := view.Definition(run.Digest); ok && targetsKey(job.TargetType, job.Targets) == key {
			return job
		}
		return nil
	}

	var newest uint64
	var runs []uint64
	for _, name := range f.jobsWithTargets(view, key) {
		searched := 0
		view.RunsOfJob(name, 0, func(run *saltpeter.Run) bool {
			job := definitionIfSameTargets(run)
			if job != nil && job.NumberOfTargets == 0 && len(run.Machines) == 0 && run.Counts.Total() > 0 {
				newest = max(newest, run.Num)
			}
			searched++
			return run.Num > newest && searched < maxSearchedRuns && job != nil && job.NumberOfTargets == 0
		})
		for _, failure := range view.OpenFailures(name) {
			runs = append(runs, failure.Run)
		}
	}
	runs = append(runs, newest)
	slices.Sort(runs)

	for _, num := range slices.Compact(runs) {
		if run, ok := view.Run(num); !ok || num < newest || definitionIfSameTargets(run) == nil {
			continue
		}
		members = appendMembers(members, view, num)
	}
	slices.Sort(members)
	return slices.Compact(members), nil
}

// machinesBeforeEdit implements [saltclient.Options.RunBeforeEdit].
func (f *lastRunFinder) machinesBeforeEdit(e saltclient.TargetExpression) (members []string) {
	view := f.state.View()
	key := targetsKey(e.Type, e.Text)
	for _, name := range f.jobsWithTargets(view, key) {
		searched := 0
		view.RunsOfJob(name, 0, func(run *saltpeter.Run) bool {
			if searched++; len(run.Machines) > 0 || run.Counts.Total() == 0 {
				return searched < maxSearchedRuns
			}
			job, ok := view.Definition(run.Digest)
			if !ok {
				return false
			}
			switch targetsKey(job.TargetType, job.Targets) {
			case key:
			case targetsKey("glob", []string{"*"}): // has every dead key, and the run has reported those
				members = appendMembers(members, view, run.Num, saltpeter.Unreachable, saltpeter.NotStarted)
			default:
				members = appendMembers(members, view, run.Num)
			}
			return false
		})
	}
	return members
}

func appendMembers(members []string, view *fsm.View, run uint64, except ...saltpeter.TargetState) []string {
	view.TargetsOf(run, 0, func(t saltpeter.Target) bool {
		if t.State != saltpeter.Unmatched && t.EndReason != saltpeter.ReasonNotMatched &&
			!slices.Contains(except, t.State) {
			members = append(members, t.Machine)
		}
		return true
	})
	return members
}
