package scheduler

import (
	"context"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// This file handles kills and timeouts for commands that Salt runs without a wrapper. The leader asks machines to stop
// a killed command, but only a machine's result shows that the command has ended. If that result is overdue, the leader
// assumes the outcome, so that the run can finish.

// assumeResultDelay is how long to wait for a machine's result after a timeout or kill request. After that, the
// leader assumes that the command timed out or was killed.
const assumeResultDelay = 30 * time.Second

// killAttemptState tracks the attempts to kill the command on one machine. Its times are activeTimeClock readings.
type killAttemptState struct {
	noticedAt    time.Duration // when the kill request was first seen
	softStopAt   time.Duration // when the machine was asked to stop the command; the constant never until then
	hardStopSent bool          // whether the machine was asked to stop the command immediately
}

// stopKilledCommands carries out pending kill requests by asking the affected machines to stop the command. It first
// sends a soft stop. A later call sends a hard stop once the job's kill_grace period has passed.
func (w *wrapperlessLaunch) stopKilledCommands(ctx context.Context, unfinished []model.Target, now time.Duration) {
	var needSoftStop, needHardStop []string
	for i := range unfinished {
		target := &unfinished[i]
		kill := w.kills[target.Machine]
		if kill == nil && target.Killing { // a kill was committed since the last call
			kill = &killAttemptState{noticedAt: now, softStopAt: never}
			w.kills[target.Machine] = kill
		}
		if kill == nil {
			continue
		}
		if kill.softStopAt == never {
			needSoftStop = append(needSoftStop, target.Machine)
		} else if !kill.hardStopSent && now >= kill.softStopAt+w.job.KillGrace {
			needHardStop = append(needHardStop, target.Machine)
		}
	}

	// Record only the requests that were sent. The next call repeats the others.
	const softStop, hardStop = false, true
	if w.stopCommand(ctx, needSoftStop, softStop) {
		for _, machine := range needSoftStop {
			w.kills[machine].softStopAt = now
		}
	}
	if w.stopCommand(ctx, needHardStop, hardStop) {
		for _, machine := range needHardStop {
			w.kills[machine].hardStopSent = true
		}
	}
}

// stopCommand asks the machines to stop the command, and reports whether the request was sent. Only the machines'
// results show whether the command actually stopped.
func (w *wrapperlessLaunch) stopCommand(ctx context.Context, machines []string, hard bool) bool {
	if len(machines) == 0 {
		return false
	}
	launcher, err := w.launcher()
	if err == nil {
		callCtx, cancel := context.WithTimeout(ctx, maxResultPollInterval)
		defer cancel()
		err = launcher.Stop(callCtx, w.launch, machines, hard)
	}
	if err != nil && ctx.Err() == nil {
		w.leader.log.Warn("failed to stop command", "run", w.launch.RunID, "launch", w.launch.ID.String(), "err", err)
	}
	return err == nil
}

// takeOverdueOutcomes returns a Killed or TimedOut outcome for each target whose result is overdue. Repeated calls
// report the same target at most once per outcomeRetryDelay.
func (w *wrapperlessLaunch) takeOverdueOutcomes(
	unfinished []model.Target, now time.Duration,
) []model.TargetEnd {
	var ends []model.TargetEnd
	for i := range unfinished {
		target := &unfinished[i]
		end := w.assumedOutcomeIfOverdue(target, now)
		if end != nil && now >= w.nextAssumeAt[target.Machine] {
			w.nextAssumeAt[target.Machine] = now + outcomeRetryDelay
			ends = append(ends, *end)
		}
	}
	return ends
}

// assumedOutcomeIfOverdue decides whether to stop waiting for a machine's result. It returns a Killed outcome if the
// command was asked to stop at least assumeResultDelay ago, or a TimedOut outcome if the job's timeout expired that
// long ago. Otherwise it returns nil.
func (w *wrapperlessLaunch) assumedOutcomeIfOverdue(t *model.Target, now time.Duration) *model.TargetEnd {
	end := &model.TargetEnd{Target: t.Ref.Target, From: t.State}
	kill := w.kills[t.Machine]
	canTimeOut := t.State == model.Started && w.job.Timeout > 0
	switch {
	case kill != nil && now >= kill.noticedAt+assumeResultDelay:
		end.State = model.Killed
		end.Text = fmt.Sprintf("killed; no result from %s within %s, the command may still run there",
			t.Machine, assumeResultDelay)
	case canTimeOut && now >= w.lastPublishedAt()+w.job.Timeout+assumeResultDelay:
		end.State = model.TimedOut
		end.Text = fmt.Sprintf(
			"no result from %s within %s after the timeout of %s, the command may still run there",
			t.Machine, assumeResultDelay, w.job.Timeout)
	default:
		return nil
	}
	return end
}
