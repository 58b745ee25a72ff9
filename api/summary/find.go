package summary

import (
	"iter"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/suggest"
)

// FindJob returns the named job, or a CodeNotFound error with a hint for the user.
func FindJob(v View, name string) (model.JobStatus, error) {
	j, ok := v.Job(name)
	if ok {
		return j, nil
	}
	if IsRemovedJob(v, name) {
		return j, model.Errorf(model.CodeNotFound, "job %q was removed", name).
			WithHint("its runs are kept: see GET /api/v1/jobs/{job}/runs")
	}
	return j, model.Errorf(model.CodeNotFound, "job %q not found", name).
		WithHint("%s", hintWithSuggestions(name, jobNames(v), "see GET /api/v1/jobs"))
}

// hintWithSuggestions returns the hint for an error about an unknown name. If some known names are similar, the hint
// begins with "did you mean …?". It ends with the advice in nextStep.
func hintWithSuggestions(name string, known []string, nextStep string) string {
	return strings.TrimSpace(suggest.FormatDidYouMean(suggest.Similar(name, known)) + " " + nextStep)
}

// FindRun returns the run with the given ID, or a CodeNotFound error with a hint for the user.
func FindRun(v View, id string) (*model.Run, error) {
	r, ok := v.RunByID(id)
	if ok {
		return r, nil
	}
	if p, isPlanned := v.PlannedStart(id); isPlanned {
		return nil, newNotStartedError(&p)
	}
	return nil, model.Errorf(model.CodeNotFound, "run %q not found", id).
		WithHint("see GET /api/v1/runs; old runs are dropped by history_age and history_runs")
}

// FindMachine returns the named machine's state in the run r, or a CodeNotFound error with a hint for the user.
func FindMachine(v View, r *model.Run, name string) (model.Target, error) {
	t, ok := v.FindTarget(r.Num, name)
	if ok {
		return t, nil
	}
	notFoundErr := model.Errorf(model.CodeNotFound, "machine %q is not in run %s", name, r.ID)
	if r.State == model.RunClaimed {
		return t, notFoundErr.WithHint("the machines of the run are not known yet")
	}
	return t, notFoundErr.WithHint("see GET /api/v1/runs/{run}/machines")
}

// jobsIn yields the view's active jobs in order of name.
func jobsIn(v View) iter.Seq[model.JobStatus] {
	return func(yield func(model.JobStatus) bool) { v.Jobs(fromFirstJob, yield) }
}
