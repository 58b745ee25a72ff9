package config

import (
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/cronexpr"
	"github.com/syscollective/saltpeter/internal/units"
)

// retryKeys lists the valid keys of a job's retry mapping.
var retryKeys = []string{"times", "delay", "lost"}

const (
	maxRetries        = 100
	maxRetryDelay     = 7 * 24 * time.Hour
	defaultRetryDelay = time.Minute
)

// readRetry reads a job's "retry" key, which is either a number of retries or a mapping with the keys in retryKeys.
func (r jobReader) readRetry() {
	f, ok := r.lookUpKey("retry")
	if !ok {
		return
	}
	if f.val.kind != kindMap {
		if n := r.readInt("retry", 0, 0, maxRetries); n > 0 {
			r.job.Retry = saltpeter.Retry{Times: n, Delay: defaultRetryDelay}
		}
		return
	}
	sub := r.nestedMapReader(f, retryKeys)
	retry := saltpeter.Retry{
		Times: sub.readInt("times", 1, 0, maxRetries),
		Delay: sub.readDuration("delay", defaultRetryDelay, 0, maxRetryDelay),
		Lost:  sub.readBool("lost", false),
	}
	sub.rejectUnknownKeys("retry", retryKeys)
	sub.warnEmptyKeys()
	if retry.Times == 0 {
		return
	}
	r.job.Retry = retry
	if alwaysRecursWithin(&r.job.Schedule, retry.Delay) {
		r.warn(f, "make the delay shorter",
			"never happens: the job is due again after %s, and a new run replaces a pending retry",
			units.FormatDuration(longestUpcomingInterval(&r.job.Schedule)))
	}
}

// alwaysRecursWithin reports whether the schedule's upcoming times are never more than d apart.
func alwaysRecursWithin(s *saltpeter.Schedule, d time.Duration) bool {
	interval := longestUpcomingInterval(s)
	return interval > 0 && interval <= d
}

// longestUpcomingInterval returns the longest of the next 100 intervals between a schedule's run times. It returns 0 if
// the schedule has fewer than 100 intervals left.
func longestUpcomingInterval(s *saltpeter.Schedule) (longest time.Duration) {
	compiled := cronexpr.CompileCached(s)
	last, hasLast := compiled.NextUnix(time.Now().Unix())
	for range 100 {
		next, hasNext := compiled.NextUnix(last)
		if !hasLast || !hasNext {
			return 0
		}
		longest = max(longest, time.Duration(next-last)*time.Second)
		last = next
	}
	return longest
}

// readStopAfterFailures reads how many machines may fail before a run stops starting further batches. The limit is a
// number or a percentage.
func (r jobReader) readStopAfterFailures() {
	f, ok := r.lookUpKey("stop_after_failures")
	if !ok {
		return
	}
	if text, _ := f.val.pythonStr(); strings.HasSuffix(strings.TrimSpace(text), "%") {
		r.job.StopAfter.Share = r.readPercentage("stop_after_failures", 0, nil)
	} else {
		r.job.StopAfter.Machines = r.readInt("stop_after_failures", 0, 1, maxMachines)
	}
	_, usesResources := r.lookUpKey("uses") // resources also make machines start in turns
	_, catchesUp := r.lookUpKey("catch_up") // so do catch-up runs
	if r.job.Batch.Size == 0 && !usesResources && !catchesUp {
		r.warn(f, "add batch_size, such as 10%", "has no effect without batch_size: all machines start at once")
	}
}

// maxSplay is the longest time that a wrapper may wait before it starts the command.
const maxSplay = 24 * time.Hour

// readSplay reads the "splay" key, which spreads a job's start on different machines over a period of time.
func (r jobReader) readSplay() {
	r.job.Splay = r.readDuration("splay", 0, 0, maxSplay)
	if f, ok := r.lookUpKey("splay"); ok && r.job.Splay > 0 && !r.job.UseWrapper {
		r.reportError(f, "leave out splay or "+r.keyThatDisabledWrapper(),
			"needs the wrapper, which does the waiting on each machine")
	}
}

// warnRiskyOverlapReplace warns about keys that are risky together with "overlap: replace". For example, the old
// run may be killed, and then "start_within" may expire before the new run starts.
func (r jobReader) warnRiskyOverlapReplace() {
	j := r.job
	f, ok := r.lookUpKey("overlap")
	if !ok || j.Queue != saltpeter.QueueReplace {
		return
	}
	mayStartLate := len(j.Uses) > 0 || j.Batch.Size > 0 || j.KillGrace >= j.StartWithin
	switch {
	case j.StartWithin > 0 && mayStartLate:
		r.warn(f, "leave out start_within, or write overlap: wait",
			"can kill commands without replacing them: start_within may pass before the new ones start")
	case j.Splay > 0 && alwaysRecursWithin(&j.Schedule, j.Splay):
		r.warn(f, "make splay shorter, or write overlap: wait",
			"never starts on some machines: the next run replaces them during their splay delay")
	case j.StopAfter != (saltpeter.MachineLimit{}):
		r.warn(f, "leave out stop_after_failures, or write overlap: wait",
			"can kill commands without replacing them: stop_after_failures may end the new run early")
	}
}

// warnIfDelayPastStartDeadline warns about delays that reach the job's "start_within" deadline. It checks the retry
// delay and "splay", the period over which starts are spread.
func (r jobReader) warnIfDelayPastStartDeadline() {
	limit := r.job.StartWithin
	if limit == 0 {
		return
	}
	if f, ok := r.lookUpKey("retry"); ok && r.job.Retry.Delay >= limit {
		r.warn(f, "make the delay shorter, or start_within longer",
			"never happens: retries must also start within %s (start_within)", units.FormatDuration(limit))
	}
	if f, ok := r.lookUpKey("splay"); ok && r.job.Splay >= limit {
		r.warn(f, "make splay shorter, or start_within longer",
			"can start machines later than %s: start_within doesn't limit this delay", units.FormatDuration(limit))
	}
}
