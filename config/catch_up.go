package config

import (
	"time"

	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// maxCatchUp is the largest allowed value of a job's "catch_up" key.
const maxCatchUp = 35 * 24 * time.Hour

// readCatchUp reads the "catch_up" key. With "catch_up: 20h", a machine that was unreachable at the scheduled time
// still runs the job if it comes back within 20 hours.
//
// The caller must first read the keys that can conflict with it: the schedule, "number_of_targets", "start_within" and
// "use_wrapper".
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
	case schedule.IsNeverDueAfter(oldestTimeToCatchUp) && !r.isSwitchedOff():
		r.warnIgnored(f, "add a schedule, or leave it out", "has no effect: only scheduled runs are caught up")
	}

	// A job with no scheduled times at all must not start by itself. It may still be waiting for machines that missed a
	// run under its old schedule, so turn catching up off.
	before1970 := time.Unix(-1, 0)
	if schedule.IsNeverDueAfter(before1970) {
		j.CatchUp = 0
	}
}
