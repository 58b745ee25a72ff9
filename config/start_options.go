package config

import (
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// This file reads and checks the job keys that decide when each machine starts the command:
//
//   - "stop_after_failures" starts no more machines once too many have failed.
//   - "splay" delays each machine by a different amount, so that they don't all start at once.
//   - "start_within" is the deadline for starting.
//   - "overlap: replace" kills the previous run to make way for the new one.
//
// In calls of warn and reportError, the hint for fixing the problem comes first, and then the message.

// readStopAfterFailures reads the "stop_after_failures" key, which is a number or a percentage of machines. Once that
// many have failed, the run starts no more commands.
func (r jobReader) readStopAfterFailures() {
	f, ok := r.lookUpKey("stop_after_failures")
	if !ok {
		return
	}

	const fallback, minMachines = 0, 1 // an invalid value sets no limit
	text, _ := f.val.pythonStr()
	if strings.HasSuffix(strings.TrimSpace(text), "%") {
		r.job.StopAfterFailures.Share = r.readPercentage("stop_after_failures", fallback)
	} else {
		r.job.StopAfterFailures.Machines = r.readInt("stop_after_failures", fallback, minMachines, maxMachines)
	}

	// The limit matters only if some machines start later than others: in a later batch, after waiting for a shared
	// resource, or to catch up on a run that they missed.
	_, usesResources := r.lookUpKey("uses")
	_, catchesUp := r.lookUpKey("catch_up")
	someStartLater := r.job.Batch.Size != 0 || usesResources || catchesUp
	if !someStartLater {
		r.markMisread(r.warnIgnored(f, "add batch_size, such as 10%",
			"has no effect without batch_size: all machines start at once"), "batch_size")
	}
}

// maxSplay is the largest allowed "splay", the period over which a job's start is spread across its machines.
const maxSplay = 24 * time.Hour

// readSplay reads the "splay" key, which spreads a job's start on different machines over a period of time.
func (r jobReader) readSplay() {
	const fallback, minSplay = 0, 0
	r.job.Splay = r.readDuration("splay", fallback, minSplay, maxSplay)
	if f, ok := r.lookUpKey("splay"); ok && r.job.Splay > 0 && !r.job.UseWrapper {
		r.reportError(f, "leave out splay or "+r.keyThatDisabledWrapper(),
			"needs the wrapper, which does the waiting on each machine")
	}
}

// warnRiskyOverlapReplace warns about job settings that are risky in combination with "overlap: replace". In that mode,
// a new run kills the previous run. A setting such as start_within could then keep the new run from starting on some
// machines.
func (r jobReader) warnRiskyOverlapReplace() {
	j := r.job
	f, ok := r.lookUpKey("overlap")
	if !ok || j.OverlapAction != model.QueueReplace {
		return
	}

	// The new run may have to wait for a shared resource, for an earlier batch, or for the killed command to exit.
	mayStartLate := len(j.Uses) > 0 || j.Batch.Size > 0 || j.KillGrace >= j.StartWithin
	switch {
	case j.StartWithin > 0 && mayStartLate:
		r.warn(f, "leave out start_within, or write overlap: wait",
			"can kill commands without replacing them: start_within may pass before the new ones start")
	case j.Splay > 0 && alwaysRecursWithin(&j.Schedule, j.Splay):
		r.warn(f, "make splay shorter, or write overlap: wait",
			"never starts on some machines: the next run replaces them during their splay delay")
	case j.StopAfterFailures != (model.MachineLimit{}):
		r.warn(f, "leave out stop_after_failures, or write overlap: wait",
			"can kill commands without replacing them: stop_after_failures may end the new run early")
	}
}

// warnIfDelayPastStartDeadline warns if a job's retry delay or start delay ("splay") is at least as long as its
// deadline for starting ("start_within").
func (r jobReader) warnIfDelayPastStartDeadline() {
	deadline := r.job.StartWithin
	if deadline == 0 {
		return
	}
	if f, ok := r.lookUpKey("retry"); ok && r.job.Retry.Delay >= deadline {
		r.warnIgnored(f, "make the delay shorter, or start_within longer",
			"never happens: retries must also start within %s (start_within)", units.FormatDuration(deadline))
	}
	if f, ok := r.lookUpKey("splay"); ok && r.job.Splay >= deadline {
		r.warn(f, "make splay shorter, or start_within longer",
			"can start machines later than %s: start_within doesn't limit this delay", units.FormatDuration(deadline))
	}
}
