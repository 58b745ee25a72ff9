package alerts

import (
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// This file decides when a run that hasn't ended is a problem.

const (
	// maxOverdueRuns limits each of the lists of runs in one command.
	maxOverdueRuns = 1000

	// firstFailureWait is how long a certain failure waits for the run's other machines. With checkInterval, that is
	// under a minute. Once a run has caused a message, its further failures wait for furtherFailureWait.
	firstFailureWait   = 45 * time.Second
	furtherFailureWait = time.Hour

	// A run can hang once it has blocked minBlockedStarts, or has lasted minEndlessRun without a timeout. It must also
	// have taken hangFactor times as long as usual.
	minBlockedStarts = 3
	minEndlessRun    = 24 * time.Hour
	hangFactor       = 2
)

// OverdueRuns returns the command that opens the problems of unfinished runs, or nil if there are no new ones.
func OverdueRuns(view *fsm.View, now time.Time) *fsm.MarkLate {
	failedBy, newsBy := now.Add(-firstFailureWait), now.Add(-furtherFailureWait)
	command := &fsm.MarkLate{
		Runs:    view.LateRuns(now.UnixMilli(), maxOverdueRuns),
		Failing: view.FailingRuns(failedBy.UnixMilli(), newsBy.UnixMilli(), maxOverdueRuns),
	}
	view.RunsInProgress(func(r fsm.RunInProgress) bool {
		if hangs(&r, now) {
			command.Hanging = append(command.Hanging, r.Run.Num)
		}
		return len(command.Hanging) < maxOverdueRuns
	})
	return nilIfEmpty(command)
}

func nilIfEmpty(command *fsm.MarkLate) *fsm.MarkLate {
	if len(command.Runs)+len(command.Failing)+len(command.Hanging) == 0 {
		return nil
	}
	return command
}

// hangs reports whether a run takes far longer than usual.
func hangs(r *fsm.RunInProgress, now time.Time) bool {
	elapsed := now.Sub(time.UnixMilli(r.SinceMillis))
	if elapsed < r.Job.FinishWithin {
		return false
	}
	runsCommand := r.Run.Counts[model.Granted]+r.Run.Counts[model.Started] > 0 || r.Run.State.Final()
	isEndless := r.RunDefinition.Timeout == 0 && runsCommand && elapsed >= minEndlessRun
	return (r.BlockedStarts >= minBlockedStarts || isEndless) &&
		elapsed.Milliseconds() >= hangFactor*r.LongestRecentMillis
}
