package alerts

import (
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// The replicated state knows each job's problems, and which of them have been reported. This file decides when to
// report the rest. None of this needs a new version of the state machine's rules to change.

const (
	// reportInterval is how often the leader looks for problems to report.
	reportInterval = 500 * time.Millisecond
	// maxReportedJobs is the maximum number of jobs in one command.
	maxReportedJobs = 1000

	// maxSingleMessages is how many messages a job can cause without a quietPeriod before it counts as unsteady.
	maxSingleMessages = 4
	// quietPeriod ends a series of messages. An unsteady job settles when it hasn't changed for as long.
	quietPeriod = time.Hour
	// The pause between the summaries of an unsteady job doubles from minSummaryPause to maxSummaryPause.
	minSummaryPause = 15 * time.Minute
	maxSummaryPause = 4 * time.Hour
	// allMachines is the number of failing machines for a job that fails as a whole. No fleet is half as large.
	allMachines = 1 << 28
)

// ReportJobs reports the jobs' problems and sends reminders, until ctx is done. Only the leader runs it. It uses only
// the fields State and Wall. If a report can't be committed, the next round tries again.
func (w *Watcher) ReportJobs(ctx context.Context, proposer commit.TermProposer) error {
	for sleep.For(ctx, reportInterval) {
		if command := DueReports(w.State.View(), w.Wall()); command != nil {
			_, _ = proposer.Propose(ctx, cluster.Low, command)
		}
	}
	return nil
}

// DueReports returns the command that sends the reports and reminders that are due, or nil if none are.
func DueReports(view *fsm.View, now time.Time) *fsm.ReportProblems {
	if !view.RulesActive(fsm.CodeRules6) {
		return nil // older rules raise alerts by themselves
	}
	command := &fsm.ReportProblems{Remind: channelsToRemind(view, now)}
	view.UnreportedJobs(now.UnixMilli(), func(u fsm.Unreported) bool {
		if pace, isDue := nextPace(&u, now.UnixMilli()); isDue {
			command.Jobs = append(command.Jobs, fsm.JobReport{Job: u.Job, Pace: pace})
		}
		return len(command.Jobs) < maxReportedJobs
	})
	if len(command.Jobs)+len(command.Remind) == 0 {
		return nil
	}
	return command
}

// nextPace decides whether to report a job now. It also returns the pace to store with the report.
func nextPace(u *fsm.Unreported, nowMillis int64) (next fsm.ReportPace, isDue bool) {
	last := u.Pace
	next = fsm.ReportPace{Millis: nowMillis, Open: u.Open, Messages: 1}
	if u.FailsAsWhole {
		next.Open = allMachines
	}
	hasChanges := u.New || u.Ended
	// A time in the future comes from a clock that was ahead, and must not hold anything back.
	hasPassed := func(sinceMillis, durationMillis int64) bool {
		return nowMillis-sinceMillis >= durationMillis || sinceMillis-nowMillis > time.Minute.Milliseconds()
	}

	switch {
	case u.Removed:
		return next, hasChanges || last.Unsteady()
	case !last.Unsteady():
		if !hasPassed(last.Millis, quietPeriod.Milliseconds()) {
			next.Messages = last.Messages + 1
		}
		isJustRecovery := u.Recovered && !u.New
		if next.Messages > maxSingleMessages && !isJustRecovery {
			next.PauseMillis = minSummaryPause.Milliseconds()
		}
		return next, hasChanges || u.Requested
	case hasPassed(u.ChangedMillis, quietPeriod.Milliseconds()):
		return next, true
	case hasPassed(last.Millis, last.PauseMillis):
		next.PauseMillis = min(2*last.PauseMillis, maxSummaryPause.Milliseconds())
		return next, hasChanges || u.Requested
	default:
		next.PauseMillis = last.PauseMillis
		hasDoubled := u.New && next.Open >= 2*max(last.Open, 1)
		return next, hasDoubled || u.Requested
	}
}

// channelsToRemind returns the channels whose interval has passed, both since their last reminder and since one of
// their alerts began.
func channelsToRemind(view *fsm.View, now time.Time) (names []string) {
	channels := view.Settings().Channels
	for i := range channels {
		channel := &channels[i]
		dueBefore := now.Add(-channel.Remind).UnixMilli()
		if channel.Remind == 0 || view.RemindedMillis(channel.Name) > dueBefore {
			continue
		}
		view.Alerts(func(alert saltpeter.JobAlert) bool {
			isDue := alert.Millis <= dueBefore && slices.Contains(alert.Channels, channel.Name)
			if isDue {
				names = append(names, channel.Name)
			}
			return !isDue
		})
	}
	return names
}
