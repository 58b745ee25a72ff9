package launchers

import (
	"slices"
	"strings"
	"sync"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/departures"
	"github.com/syscollective/saltpeter/internal/model/targeting"
	"github.com/syscollective/saltpeter/saltclient"
)

// maxSearchedRuns is how many of a job's newest runs are searched for one on all its machines.
const maxSearchedRuns = 200

// lastRunFinder finds the machines that jobs had last.
type lastRunFinder struct {
	state *fsm.Store

	mu            sync.Mutex // guards the fields below
	revision      *model.Revision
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

// machines implements [saltclient.Options.MembersByExpression].
func (f *lastRunFinder) machines(e saltclient.TargetExpression) (members, _ []string) {
	view := f.state.View()
	key := targetsKey(e.Type, e.Text)
	var newest uint64
	for _, name := range f.jobsWithTargets(view, key) {
		if run, job := findLastFullRun(view, name); hasTargets(job, key) && job.NumberOfTargets == 0 {
			newest = max(newest, run)
		}
	}
	return readMembers(view, newest), nil
}

// members implements [saltclient.Options.LastRunMembers]. It reads the job's newest run on all machines, and the later
// runs whose failures are still open.
func (f *lastRunFinder) members(job *model.Job) (m targeting.Members) {
	view := f.state.View()
	key := targetsKey(job.TargetType, job.Targets)
	last, lastJob := findLastFullRun(view, job.Name)
	switch {
	case lastJob != nil && lastJob.NumberOfTargets > 0:
		if hasTargets(lastJob, key) {
			m.Picked = readMembers(view, last)
		}
		last = 0 // that run says nothing about the other machines, so all open failures count
	case hasTargets(lastJob, key):
		m.Current = readMembers(view, last)
	default:
		m.Former = readMembers(view, last)
	}

	later := make(map[uint64]bool)
	for _, failure := range view.OpenFailures(job.Name) {
		if failure.Run > last {
			later[failure.Run] = true
		}
	}
	for num := range later {
		if run, ok := view.Run(num); ok {
			if runJob, _ := view.Definition(run.Digest); hasTargets(runJob, key) {
				m.Current = append(m.Current, readMembers(view, num)...)
			}
		}
	}
	if len(later) > 0 {
		slices.Sort(m.Current)
		m.Current = slices.Compact(m.Current)
	}
	return m
}

func hasTargets(job *model.Job, key string) bool {
	return job != nil && targetsKey(job.TargetType, job.Targets) == key
}

// findLastFullRun returns a job's newest run that was not limited to named machines, and that run's definition. It
// returns zero values if there is none.
func findLastFullRun(view *fsm.View, name string) (num uint64, definition *model.Job) {
	searched := 0
	view.RunsOfJob(name, 0, func(run *model.Run) bool {
		searched++
		if !departures.MatchedAll(run) {
			return searched < maxSearchedRuns
		}
		if job, ok := view.Definition(run.Digest); ok {
			num, definition = run.Num, job
		}
		return false
	})
	return num, definition
}

// readMembers returns the machines that a run's targets matched.
func readMembers(view *fsm.View, run uint64) (members []string) {
	view.TargetsOf(run, 0, func(t model.Target) bool {
		if targeting.IsMember(&t) {
			members = append(members, t.Machine)
		}
		return true
	})
	return members
}
