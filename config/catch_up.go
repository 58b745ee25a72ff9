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
	oldestTimeToCatchUp := time.Now().Add(-j.CatchUp)
	switch {
	case j.NumberOfTargets > 0:
		r.reportError(f, "leave one of them out",
			"can't be combined with number_of_targets, which picks among the machines that are up")
	case j.StartWithin > 0:
		r.reportError(f, "leave one of them out", "can't be combined with start_within, which forbids late starts")
	case !j.UseWrapper:
		r.reportError(f, "leave out catch_up or "+r.keyThatDisabledWrapper(),
			"needs the wrapper: without it, a machine that was unreachable may have run the command")
	case schedule.IsNeverDueAfter(oldestTimeToCatchUp):
		r.warn(f, "add a schedule, or leave it out", "has no effect: only scheduled runs are caught up")
	}

	// A job with no scheduled times at all must not start by itself. It may still be waiting for machines that missed a
	// run under its old schedule, so turn catching up off.
	before1970 := time.Unix(-1, 0)
	if schedule.IsNeverDueAfter(before1970) {
		j.CatchUp = 0
	}
}
