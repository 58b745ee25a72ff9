package summary

import (
	"github.com/syscollective/saltpeter"
)

// FindJob returns the named job, or a CodeNotFound error with a hint for the user.
func FindJob(v View, name string) (saltpeter.JobStatus, error) {
	j, ok := v.Job(name)
	if !ok {
		return j, saltpeter.Errorf(saltpeter.CodeNotFound, "job %q not found", name).WithHint("see GET /api/v1/jobs")
	}
	return j, nil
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

// FindMachine returns the target for the named machine in r, or a CodeNotFound error with a hint for the user.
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
