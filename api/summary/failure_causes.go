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
	isComplete bool // true if all failed machines were read
	isTimedOut bool // true if the deadline passed while the machines were read
}

// mainCauseOf returns the most frequent cause of failure among a failed run's machines. It stops reading their output
// at l.deadline. In that case the result is based on only some of the machines, and may have no message.
func (l *lastOutputLineReader) mainCauseOf(r *saltpeter.Run) mainFailureCause {
	key := runResultsCacheKeyOf(r)
	if cause, ok := l.service.tails.mainCauses.Get(key); ok {
		return cause
	}

	// Count the causes of the failed machines. Stop at the first machine whose output can't be read.
	var tally failure.CauseCounter
	reads := 0
	allReadable := true
	isFailure := func(state saltpeter.TargetState) bool { return index.IsFailureInRun(r, state) }
	findTargetsInState(l.view, r.Num, isFailure, func(t saltpeter.Target) bool {
		if failure.WasCanceledBeforeStart(&t) {
			return true
		}
		_, allReadable = l.outputTailOf(&t)
		if allReadable || reads == 0 { // always count the first machine, so that there is a cause
			tally.Add(t.Machine, t.State.String(), t.Code, l.messageOf(&t))
		}
		reads++
		return allReadable && reads < maxCauseReads
	})
	if reads == 0 {
		addFailureOfWholeRun(&tally, r)
	}

	causes := tally.Causes() // most frequent first
	cause := mainFailureCause{
		Cause:      causes[0],
		others:     len(causes) - 1,
		isComplete: allReadable && reads < maxCauseReads,
		isTimedOut: !allReadable && !time.Now().Before(l.deadline),
	}
	if allReadable {
		l.service.tails.mainCauses.Add(key, cause)
	}
	return cause
}

// addFailureOfWholeRun counts the failure of a run that failed as a whole, rather than on a machine.
func addFailureOfWholeRun(tally *failure.CauseCounter, r *saltpeter.Run) {
	const noMachine, noExitCode = "", 0
	tally.Add(noMachine, r.State.String(), noExitCode, sanitizeLine(r.Text))
}

// mainCauseWithinDeadline returns the most frequent cause of failure in a run. After l.deadline, it no longer analyzes
// large runs. For those it returns the cached cause if there is one, or else a placeholder.
func (l *lastOutputLineReader) mainCauseWithinDeadline(r *saltpeter.Run) mainFailureCause {
	// Merely listing the failed machines of a large run takes about a millisecond.
	_, isCached := l.service.tails.mainCauses.Get(runResultsCacheKeyOf(r))
	if !isCached && r.Counts.Total() >= minCachedRunSize && time.Now().After(l.deadline) {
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
