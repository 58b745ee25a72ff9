package config

import (
	"time"

	"github.com/syscollective/saltpeter/internal/cronexpr"
)

const maxCatchUp = 35 * 24 * time.Hour

// readCatchUp reads the "catch_up" key, which lets a machine that was unreachable run the job when it is back. It
// checks for conflicts with the schedule, "number_of_targets", "start_within" and "use_wrapper", so those must be read
// first.
func (r jobReader) readCatchUp() {
	f, ok := r.lookUpKey("catch_up")
	if !ok || f.val.isEmptyOrFalse() {
		return
	}
	if f.val.kind == kindBool {
		r.reportError(f, "for example, catch_up: 20h", "must say for how long after the scheduled time")
		return
	}
	j := r.job
	j.CatchUp = r.readDuration("catch_up", 0, time.Minute, maxCatchUp)
	schedule := cronexpr.CompileCached(&j.Schedule)
	switch {
	case j.NumberOfTargets > 0:
		r.reportError(f, "leave one of them out",
			"can't be combined with number_of_targets, which picks among the machines that are up")
	case j.StartWithin > 0:
		r.reportError(f, "leave one of them out", "can't be combined with start_within, which forbids late starts")
	case !j.UseWrapper:
		r.reportError(f, "leave out catch_up or "+r.keyThatDisabledWrapper(),
			"needs the wrapper: without it, a machine that was unreachable may have run the command")
	case schedule.IsNeverDueAfter(time.Now().Add(-j.CatchUp)):
		r.warn(f, "add a schedule, or leave it out", "has no effect: only scheduled runs are caught up")
	}
	if schedule.IsNeverDueAfter(time.Unix(-1, 0)) {
		j.CatchUp = 0 // ends the wait for machines, so that a job that was made manual doesn't start by itself
	}
}
