package config

import (
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/cronexpr"
	"github.com/syscollective/saltpeter/internal/units"
)

// retryKeys are what retry may hold.
var retryKeys = []string{"times", "delay", "lost"}

const (
	maxRetries   = 100
	maxDelay     = 7 * 24 * time.Hour
	defaultDelay = time.Minute
)

// retry reads how often the job is tried again where it failed.
func (r jobReader) retry() {
	f, ok := r.get("retry")
	if !ok {
		return
	}
	if f.val.kind != kindMap {
		if n := r.number("retry", 0, 0, maxRetries); n > 0 {
			r.job.Retry = saltpeter.Retry{Times: n, Delay: defaultDelay}
		}
		return
	}
	in := r.within(f, retryKeys)
	got := saltpeter.Retry{
		Times: in.number("times", 1, 0, maxRetries), Delay: in.duration("delay", defaultDelay, 0, maxDelay), Lost: in.flag("lost", false),
	}
	in.unknownOf("retry", retryKeys)
	in.emptied()
	if got.Times == 0 {
		return
	}
	r.job.Retry = got
	if isDueWithin(&r.job.Schedule, got.Delay) {
		r.warn(f, "make the delay shorter",
			"never happens: the job is due again after %s, and a new run replaces a pending retry",
			units.ShowDuration(longestPause(&r.job.Schedule)))
	}
}

// isDueWithin reports whether a schedule is always due again within d.
func isDueWithin(s *saltpeter.Schedule, d time.Duration) bool {
	every := longestPause(s)
	return every > 0 && every <= d
}

// longestPause gives the longest time between two of the next starts of a schedule, 0 where it can't be said.
func longestPause(s *saltpeter.Schedule) (longest time.Duration) {
	compiled := cronexpr.Of(s)
	last, due := compiled.NextUnix(time.Now().Unix())
	for range 100 {
		next, again := compiled.NextUnix(last)
		if !due || !again {
			return 0
		}
		longest, last = max(longest, time.Duration(next-last)*time.Second), next
	}
	return longest
}

// stopAfter reads after how many failures no further batch starts: a number of machines or a share.
func (r jobReader) stopAfter() {
	f, ok := r.get("stop_after_failures")
	if !ok {
		return
	}
	if text, _ := f.val.asText(); strings.HasSuffix(strings.TrimSpace(text), "%") {
		r.job.StopAfter.Share = r.share("stop_after_failures", 0, nil)
	} else {
		r.job.StopAfter.Machines = r.number("stop_after_failures", 0, 1, maxMachines)
	}
	_, usesResources := r.get("uses") // then machines start in turns, too
	if r.job.Batch.Size == 0 && !usesResources {
		r.warn(f, "add batch_size, such as 10%", "has no effect without batch_size: all machines start at once")
	}
}

// maxSplay is as long as a wrapper is let wait on its machine.
const maxSplay = 24 * time.Hour

// splay reads over which time the starts are spread.
func (r jobReader) splay() {
	r.job.Splay = r.duration("splay", 0, 0, maxSplay)
	if f, ok := r.get("splay"); ok && r.job.Splay > 0 && !r.job.UseWrapper {
		r.fail(f, "leave out splay or use_wrapper: false", "needs the wrapper, which does the waiting on each machine")
	}
}

// warnOfUnfinishedReplacement warns of keys that can keep a start from happening after it has killed the previous run.
func (r jobReader) warnOfUnfinishedReplacement() {
	j := r.job
	f, ok := r.get("overlap")
	switch {
	case !ok || j.Queue != saltpeter.QueueReplace:
	case j.StartWithin > 0 && (len(j.Uses) > 0 || j.Batch.Size > 0 || j.KillGrace >= j.StartWithin):
		r.warn(f, "leave out start_within, or write overlap: wait",
			"can kill commands without replacing them: start_within may pass before the new ones start")
	case j.Splay > 0 && isDueWithin(&j.Schedule, j.Splay):
		r.warn(f, "make splay shorter, or write overlap: wait",
			"never starts on some machines: the next run replaces them during their splay delay")
	case j.StopAfter != (saltpeter.Limit{}):
		r.warn(f, "leave out stop_after_failures, or write overlap: wait",
			"can kill commands without replacing them: stop_after_failures may end the new run early")
	}
}

// warnOfDelaysBeyondStartWithin warns of a retry delay or splay that is at least as long as start_within.
func (r jobReader) warnOfDelaysBeyondStartWithin() {
	limit := r.job.StartWithin
	if limit == 0 {
		return
	}
	if f, ok := r.get("retry"); ok && r.job.Retry.Delay >= limit {
		r.warn(f, "make the delay shorter, or start_within longer",
			"never happens: retries must also start within %s (start_within)", units.ShowDuration(limit))
	}
	if f, ok := r.get("splay"); ok && r.job.Splay >= limit {
		r.warn(f, "make splay shorter, or start_within longer",
			"can start machines later than %s: start_within doesn't limit this delay", units.ShowDuration(limit))
	}
}
