package summary

import (
	"iter"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/suggest"
)

// FindJob returns the named job, or a CodeNotFound error with a hint for the user.
func FindJob(v View, name string) (saltpeter.JobStatus, error) {
	j, ok := v.Job(name)
	if ok {
		return j, nil
	}
	if IsRemovedJob(v, name) {
		return j, saltpeter.Errorf(saltpeter.CodeNotFound, "job %q was removed", name).
			WithHint("its runs are kept: see GET /api/v1/jobs/{job}/runs")
	}
	return j, saltpeter.Errorf(saltpeter.CodeNotFound, "job %q not found", name).
		WithHint("%s", hintWithSuggestions(name, jobNames(v), "see GET /api/v1/jobs"))
}

// hintWithSuggestions returns the hint for an error about an unknown name. If some known names are similar, the hint
// begins with "did you mean …?". It ends with the advice in nextStep.
func hintWithSuggestions(name string, known []string, nextStep string) string {
	return strings.TrimSpace(suggest.FormatDidYouMean(suggest.Similar(name, known)) + " " + nextStep)
}

// FindRun returns the run with the given ID, or a CodeNotFound error with a hint for the user.
func FindRun(v View, id string) (*saltpeter.Run, error) {
	r, ok := v.RunByID(id)
	if ok {
		return r, nil
	}
	if p, isPlanned := v.PlannedStart(id); isPlanned {
		return nil, newNotStartedError(&p)
	}
	return nil, saltpeter.Errorf(saltpeter.CodeNotFound, "run %q not found", id).
		WithHint("see GET /api/v1/runs; old runs are dropped by history_age and history_runs")
}

// FindMachine returns the named machine's state in the run r, or a CodeNotFound error with a hint for the user.
func FindMachine(v View, r *saltpeter.Run, name string) (saltpeter.Target, error) {
	t, ok := v.FindTarget(r.Num, name)
	if ok {
		return t, nil
	}
	notFoundErr := saltpeter.Errorf(saltpeter.CodeNotFound, "machine %q is not in run %s", name, r.ID)
	if r.State == saltpeter.RunClaimed {
		return t, notFoundErr.WithHint("the machines of the run are not known yet")
	}
	return t, notFoundErr.WithHint("see GET /api/v1/runs/{run}/machines")
}

// jobsIn yields the view's active jobs in order of name.
func jobsIn(v View) iter.Seq[saltpeter.JobStatus] {
	return func(yield func(saltpeter.JobStatus) bool) { v.Jobs(fromFirstJob, yield) }
}
