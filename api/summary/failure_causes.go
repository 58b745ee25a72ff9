package summary

import (
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/failure"
)

// A run can fail on many machines, and for different reasons. Failures have the same cause if they have the same state
// and exit code, and similar messages. The main cause of a run is the one that affects the most machines.

// maxCauseReads limits how many failed machines are examined to find a run's most frequent cause of failure.
const maxCauseReads = 300

// mainFailureCause is the most frequent cause among the failures of a run. It is not modified once it is built.
type mainFailureCause struct {
	*failure.Cause
	others     int  // the number of other causes in the run
	isComplete bool // true if all failed machines were examined
	isTimedOut bool // true if some output went unread because the deadline had passed
}

// mainCauseOf returns the most frequent cause of failure among a failed run's machines. It stops reading their output
// at l.deadline. In that case the result is based on only some of the machines, and may have no message.
func (l *lastOutputLineReader) mainCauseOf(r *saltpeter.Run) mainFailureCause {
	key := runResultsCacheKeyOf(r)
	if cause, ok := l.service.tails.mainCauses.Get(key); ok {
		return cause
	}

	var tally failure.CauseCounter
	examined, readFailed := l.tallyFailedMachines(&tally, r)
	if examined == 0 {
		addFailureOfWholeRun(&tally, r)
	}

	causes := tally.Causes() // never empty, most frequent first
	cause := mainFailureCause{
		Cause:      causes[0],
		others:     len(causes) - 1,
		isComplete: !readFailed && examined < maxCauseReads,
		isTimedOut: readFailed && !time.Now().Before(l.deadline),
	}
	if !readFailed { // otherwise a later request may get further
		l.service.tails.mainCauses.Add(key, cause)
	}
	return cause
}

// tallyFailedMachines adds the cause of each machine's failure in the run to the given counter. It examines at most
// maxCauseReads machines. It stops early if it can't read a machine's output, for example because l.deadline has
// passed.
func (l *lastOutputLineReader) tallyFailedMachines(
	tally *failure.CauseCounter, r *saltpeter.Run,
) (examined int, readFailed bool) {
	isFailure := func(state saltpeter.TargetState) bool { return index.IsFailureInRun(r, state) }
	findTargetsInState(l.view, r.Num, isFailure, func(t saltpeter.Target) (more bool) {
		if failure.WasCanceledBeforeStart(&t) {
			return true
		}
		examined++
		_, readable := l.outputTailOf(&t) // caches the output's summary for messageOf
		readFailed = !readable

		// Count the first machine even without its output, so that there is a cause.
		if readable || examined == 1 {
			tally.Add(t.Machine, t.State.String(), t.Code, l.messageOf(&t))
		}
		return readable && examined < maxCauseReads
	})
	return examined, readFailed
}

// addFailureOfWholeRun counts the failure of a run that failed as a whole, rather than on a machine.
func addFailureOfWholeRun(tally *failure.CauseCounter, r *saltpeter.Run) {
	const noMachine, noExitCode = "", 0
	tally.Add(noMachine, r.State.String(), noExitCode, sanitizeLine(r.Text))
}

// mainCauseWithinDeadline returns the main reason why the run failed. To save time after l.deadline, it returns a
// placeholder for any large run that is not in the cache.
func (l *lastOutputLineReader) mainCauseWithinDeadline(r *saltpeter.Run) mainFailureCause {
	// Merely listing the failed machines of a large run takes about a millisecond.
	_, isCached := l.service.tails.mainCauses.Get(runResultsCacheKeyOf(r))
	isLarge := r.Counts.Total() >= minCachedRunSize
	if isLarge && !isCached && time.Now().After(l.deadline) {
		return placeholderFailureCause(r)
	}
	return l.mainCauseOf(r)
}

// placeholderFailureCause returns a placeholder cause for the failed run r. It is used when there was no time to read
// r's failure messages.
func placeholderFailureCause(r *saltpeter.Run) mainFailureCause {
	const noMachine, noExitCode, noMessage = "", 0, ""
	cause := failure.NewCause(noMachine, r.State.String(), noExitCode, noMessage)
	return mainFailureCause{Cause: cause, isTimedOut: true}
}

// SameFailure reports whether two runs failed with the same state and exit code, and with similar messages.
func SameFailure(a, b *api.FirstFailure) bool {
	// Kind holds the state, the exit code, and the message without values such as numbers and IDs.
	return a != nil && b != nil && causeOfFirstFailure(a).Kind == causeOfFirstFailure(b).Kind
}

// CommonFailure merges failures into a single description. They must all be alike, as [SameFailure] defines it. The
// result names a machine only if they all happened on that machine.
func CommonFailure(failures []*api.FirstFailure) *api.FirstFailure {
	var cause failure.Cause
	for _, f := range failures {
		cause.Merge(causeOfFirstFailure(f))
	}
	common := &api.FirstFailure{State: cause.State, Code: cause.Code, Line: cause.Text()}
	if !cause.SeveralMachines {
		common.Machine = cause.Machine
	}
	return common
}

func causeOfFirstFailure(f *api.FirstFailure) *failure.Cause {
	return failure.NewCause(f.Machine, f.State, f.Code, f.Line)
}
