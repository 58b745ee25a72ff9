package alerts

import (
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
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
	// maxSingleUpdates is how many partial recoveries are sent at once. Further ones come minSummaryPause apart.
	maxSingleUpdates = 5
	// lastingFailureStreak is how many failed starts in a row show that an unsteady job is no longer just flapping.
	lastingFailureStreak = 3
	// maxStartWait is how soon a start must be due for a resumed failure to wait for it, and how long that start
	// may then take.
	maxStartWait = time.Hour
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
	command := &fsm.ReportProblems{RemindChannels: channelsToRemind(view, now)}
	view.UnreportedJobs(now.UnixMilli(), func(u fsm.UnreportedChanges) bool {
		if u.CanResume {
			command.Resume = append(command.Resume, newResumption(view, u.Job, now))
		} else if pace, isDue := nextPace(&u, now.UnixMilli()); isDue {
			command.Jobs = append(command.Jobs, fsm.JobReport{Job: u.Job, Pace: pace})
		}
		return len(command.Jobs)+len(command.Resume) < maxReportedJobs
	})
	if len(command.Jobs)+len(command.RemindChannels)+len(command.Resume) == 0 {
		return nil
	}
	return command
}

// newResumption opens a job's suspended failures. The maintenance may have repaired them, so their report waits for a
// start that is due soon.
func newResumption(view *fsm.View, job string, now time.Time) fsm.Resumption {
	resumption := fsm.Resumption{Job: job}
	if status, ok := view.Job(job); ok {
		due, isDue := cronexpr.CompileCached(&status.Job.Schedule).Next(now.Add(-time.Second))
		if isDue && due.Sub(now) <= maxStartWait && !status.PausedAt(due.UnixMilli()) {
			resumption.AwaitsStartUntil = due.Add(maxStartWait).UnixMilli()
		}
	}
	return resumption
}

// nextPace decides whether to report a job now. It also returns the pace to store with the report.
func nextPace(u *fsm.UnreportedChanges, nowMillis int64) (next fsm.ReportPace, isDue bool) {
	last := u.Pace
	next = fsm.ReportPace{LastMessageMillis: nowMillis, OpenProblems: u.OpenProblems, Messages: 1, Kinds: u.Kinds}
	if u.FailsAsWhole {
		next.OpenProblems = allMachines
	}
	hasChanges := u.HasNewProblem || u.HasEndedProblem
	// A time in the future comes from a clock that was ahead, and must not hold anything back.
	hasPassed := func(sinceMillis, durationMillis int64) bool {
		return nowMillis-sinceMillis >= durationMillis || sinceMillis-nowMillis > time.Minute.Milliseconds()
	}

	switch {
	case u.JobRemoved:
		return next, hasChanges || last.Unsteady()
	case !last.Unsteady():
		if !hasPassed(last.LastMessageMillis, quietPeriod.Milliseconds()) {
			next.Messages = last.Messages + 1
			next.PartialRecoveries = last.PartialRecoveries
		}
		if isPartialRecovery := u.HasEndedProblem && !u.HasNewProblem && !u.Recovered; isPartialRecovery {
			next.Messages--
			next.PartialRecoveries++
			mayGo := next.PartialRecoveries <= maxSingleUpdates ||
				hasPassed(last.LastMessageMillis, minSummaryPause.Milliseconds())
			return next, mayGo || u.Requested
		}
		isJustRecovery := u.Recovered && !u.HasNewProblem
		if next.Messages > maxSingleMessages && !isJustRecovery {
			next.PauseMillis = minSummaryPause.Milliseconds()
		}
		return next, hasChanges || u.Requested
	case hasPassed(u.ChangedMillis, quietPeriod.Milliseconds()):
		return next, true
	case hasPassed(last.LastMessageMillis, last.PauseMillis):
		next.PauseMillis = min(2*last.PauseMillis, maxSummaryPause.Milliseconds())
		return next, hasChanges || u.Requested
	default:
		next.PauseMillis = last.PauseMillis
		next.Kinds |= last.Kinds
		return next, (u.HasNewProblem && isWorse(u, &next)) || u.Requested
	}
}

// isWorse reports whether an unsteady job's news is more than what its summaries have said.
func isWorse(u *fsm.UnreportedChanges, next *fsm.ReportPace) bool {
	last := &u.Pace
	hasDoubled := next.OpenProblems >= 2*max(last.OpenProblems, 1)
	hasOtherKind := next.Kinds != last.Kinds
	keepsFailing := last.OpenProblems == 0 && u.OpenProblems > 0 && u.FailureStreak >= lastingFailureStreak
	return u.PlannedStartFailed || hasDoubled || hasOtherKind || keepsFailing
}

// channelsToRemind returns the channels whose interval has passed, both since their last reminder and since one of
// their alerts began.
func channelsToRemind(view *fsm.View, now time.Time) (names []string) {
	channels := view.Settings().Channels
	for i := range channels {
		channel := &channels[i]
		dueBefore := now.Add(-channel.RemindEvery).UnixMilli()
		if channel.RemindEvery == 0 || view.RemindedMillis(channel.Name) > dueBefore {
			continue
		}
		view.Alerts(func(alert model.JobAlert) bool {
			isDue := alert.Millis <= dueBefore && slices.Contains(alert.Channels, channel.Name)
			if isDue {
				names = append(names, channel.Name)
			}
			return !isDue
		})
	}
	return names
}
