package summary

import (
	"maps"
	"slices"

	"github.com/syscollective/saltpeter"
)

// CheckRerunParameters returns an error unless each of the machines last failed with the same parameters as the run
// with the given ID. A rerun uses that run's parameters, so it could otherwise install a version on a machine for which
// nobody had chosen it.
func CheckRerunParameters(v View, runID string, machines []string) error {
	last, ok := v.RunByID(runID)
	if !ok {
		return nil
	}
	if status, _ := v.Job(last.Job); len(last.Parameters) == 0 && status.Job != nil && len(status.Job.Parameters) == 0 {
		return nil
	}
	unchecked := slices.Clone(machines)
	var mismatch string
	runsRead := 0
	v.RunsOfJob(last.Job, last.Num+1, func(r *saltpeter.Run) bool {
		unchecked = slices.DeleteFunc(unchecked, func(machine string) bool {
			t, ok := v.FindTarget(r.Num, machine)
			failed := ok && (targetFailed(&t) || t.State == saltpeter.Killed)
			if failed && !maps.Equal(r.Parameters, last.Parameters) {
				mismatch = machine
			}
			return failed
		})
		runsRead++
		return mismatch == "" && len(unchecked) > 0 && runsRead < maxStreakRuns
	})
	switch {
	case mismatch != "":
		return newRerunParametersError("%s failed with other parameters than the last run", mismatch)
	case len(unchecked) > 0:
		return newRerunParametersError("%s failed in an older run, which may have had other parameters", unchecked[0])
	default:
		return nil
	}
}

func newRerunParametersError(format, machine string) error {
	return saltpeter.Errorf(saltpeter.CodeConflict, format, machine).
		WithHint("start each failed run again from its own page")
}
