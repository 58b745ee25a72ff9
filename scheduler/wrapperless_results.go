package scheduler

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

const (
	// maxChunkBytes is the maximum amount of output in one update.
	maxChunkBytes = 32 << 10
	// maxUpdatesPerReport is the maximum number of updates in one report.
	maxUpdatesPerReport = 4
	// maxSignal is the highest signal number. Salt returns -n for a command that signal n ended.
	maxSignal = 127
)

// pollResults polls the launcher for the machines' results and records them in the replicated state, until no more are
// expected. If a result is overdue after a kill or timeout, the target is recorded as killed or timed out.
func (w *wrapperlessLaunch) pollResults(ctx context.Context) {
	interval, stopAt := minResultPollInterval, never
	for {
		sleep.For(ctx, interval)
		if ctx.Err() != nil {
			return
		}
		unconfirmed := w.targetsAllowedToStart(func(t *saltpeter.Target) bool { return !t.State.Final() || t.Presumed })
		unfinished := w.unfinishedTargets()
		now := w.leader.clock.now()
		switch {
		case len(unconfirmed) == 0:
			return
		case len(unfinished) > 0:
			interval = min(interval*5/4, maxResultPollInterval)
		case stopAt == never:
			stopAt = now + lateResultPollPeriod
			interval = lateResultPollInterval
		case now >= stopAt:
			return
		}
		w.fetchAndRecordResults(ctx, unconfirmed)
		w.endOverdueTargets(ctx, unfinished, now)
	}
}

// fetchAndRecordResults fetches the results that have arrived for the given targets, and records them in the replicated
// state.
func (w *wrapperlessLaunch) fetchAndRecordResults(ctx context.Context, unconfirmed []saltpeter.Target) {
	launcher, err := w.launcher()
	if err != nil {
		return
	}
	returns, err := launcher.Returned(ctx, w.narrowLaunchTo(unconfirmed), w.job)
	if err != nil {
		return // the next poll tries again
	}
	byMachine := make(map[string]*saltpeter.WrapperlessResult, len(returns))
	for i := range returns {
		byMachine[returns[i].Machine] = &returns[i]
	}
	var reports []saltpeter.Report
	for _, t := range unconfirmed {
		if ret := byMachine[t.Machine]; ret != nil {
			reports = append(reports, w.reportsFromResult(&t, ret)...)
		}
	}
	w.commitTargetReports(ctx, reports)
}

// reportsFromResult converts a machine's result into the reports that a wrapper would have sent. Each report carries a
// few numbered updates, and updates that are already in the replicated state are left out. The same result always gets
// the same numbers, so a new leader can continue where the previous one stopped.
func (w *wrapperlessLaunch) reportsFromResult(
	t *saltpeter.Target, ret *saltpeter.WrapperlessResult,
) (reports []saltpeter.Report) {
	if ret.Declined {
		declined := saltpeter.Update{Kind: saltpeter.UpdateDeclined, Text: ret.Text}
		if ret.Unmatched {
			declined.Cause = saltpeter.EndUnmatched
		}
		return []saltpeter.Report{w.newReport(t.Ref.Target, declined)}
	}
	if started := w.newStartedUpdate(t.Machine); started.AtMillis > 0 && t.StartedMillis == 0 {
		reports = append(reports, w.newReport(t.Ref.Target, started))
	}
	updates := updatesFromResult(ret, w.job.OutputLimit)
	for len(updates) > 0 && updates[0].Seq < t.NextSeq {
		updates = updates[1:]
	}
	for group := range slices.Chunk(updates, maxUpdatesPerReport) {
		reports = append(reports, w.newReport(t.Ref.Target, group...))
	}
	return reports
}

// updatesFromResult converts a machine's result into the updates that a wrapper would have sent. For output beyond
// outputLimit bytes, only the length is recorded.
func updatesFromResult(ret *saltpeter.WrapperlessResult, outputLimit int64) (updates []saltpeter.Update) {
	seq := uint64(1)
	output := ret.Output[:min(int64(len(ret.Output)), max(outputLimit, 0))]
	omitted := len(ret.Output) - len(output) + ret.LeftOut
	for chunk := range slices.Chunk(output, maxChunkBytes) {
		updates = append(updates, saltpeter.Update{Kind: saltpeter.UpdateOutput, Seq: seq, Data: chunk})
		seq++
	}
	if omitted > 0 {
		updates = append(updates, saltpeter.Update{Kind: saltpeter.UpdateSkip, Seq: seq, Skipped: uint64(omitted)})
		seq++
	}
	end := saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: seq, Text: ret.Text}
	end.Code, end.Signal = exitCodeAndSignal(ret.Code)
	if ret.TimedOut {
		end.Cause = saltpeter.EndTimeout
	}
	return append(updates, end)
}

// exitCodeAndSignal converts the code that Salt returned for a command to an exit code and a signal number. Salt
// returns -N if signal N killed the command, which becomes exit code 128+N.
//
// A Windows code above math.MaxInt32 becomes negative, because the replicated state and the search servers store codes
// as signed 32-bit numbers. cmd and PowerShell show such codes the same way: 0xC0000005 is -1073741819.
func exitCodeAndSignal(saltCode int) (code, signal int) {
	switch {
	case saltCode < 0 && saltCode >= -maxSignal:
		return 128 - saltCode, -saltCode
	case saltCode > math.MaxInt32 && saltCode <= math.MaxUint32:
		return saltCode - (1 << 32), 0
	default:
		return saltCode, 0
	}
}

// endOverdueTargets proposes the outcome Killed or TimedOut for each target whose result is overdue after a kill or
// timeout. It also carries out pending kill requests, by asking the machines to stop the command.
func (w *wrapperlessLaunch) endOverdueTargets(ctx context.Context, unfinished []saltpeter.Target, now time.Duration) {
	var ends []saltpeter.TargetEnd
	var soft, hard []string
	for i := range unfinished {
		target := &unfinished[i]
		kill := w.kills[target.Machine]
		if kill == nil && target.Killing {
			kill = &killAttemptState{noticedAt: now, softStopAt: never}
			w.kills[target.Machine] = kill
		}
		if kill != nil {
			if kill.softStopAt == never {
				soft = append(soft, target.Machine)
			} else if !kill.hardStopSent && now >= kill.softStopAt+w.job.KillGrace {
				hard = append(hard, target.Machine)
			}
		}
		if end := w.assumedOutcomeIfOverdue(target, now); end != nil && now >= w.nextForceAt[target.Machine] {
			w.nextForceAt[target.Machine] = now + outcomeRetryDelay
			ends = append(ends, *end)
		}
	}
	if w.stopCommand(ctx, soft, false) {
		for _, machine := range soft {
			w.kills[machine].softStopAt = now
		}
	}
	if w.stopCommand(ctx, hard, true) {
		for _, machine := range hard {
			w.kills[machine].hardStopSent = true
		}
	}
	w.proposeEnds(ends)
}

// assumedOutcomeIfOverdue returns the outcome to assume, Killed or TimedOut, when a target's result is overdue. A
// result is overdue once assumeResultDelay has passed since a kill request or the job's timeout. Until then, it returns
// nil.
func (w *wrapperlessLaunch) assumedOutcomeIfOverdue(t *saltpeter.Target, now time.Duration) *saltpeter.TargetEnd {
	end := &saltpeter.TargetEnd{Target: t.Ref.Target, From: t.State}
	kill := w.kills[t.Machine]
	switch {
	case kill != nil && now >= kill.noticedAt+assumeResultDelay:
		end.State = saltpeter.Killed
		end.Text = fmt.Sprintf("killed; no result from %s within %s, the command may still run there",
			t.Machine, assumeResultDelay)
	case t.State == saltpeter.Started && w.job.Timeout > 0 &&
		now >= w.lastPublishedAt()+w.job.Timeout+assumeResultDelay:
		end.State = saltpeter.TimedOut
		end.Text = fmt.Sprintf(
			"no result from %s within %s after the timeout of %s, the command may still run there",
			t.Machine, assumeResultDelay, w.job.Timeout)
	default:
		return nil
	}
	return end
}

// stopCommand asks the machines to stop the command, and reports whether the request was sent. Only the machines'
// results show whether the command actually stopped.
func (w *wrapperlessLaunch) stopCommand(ctx context.Context, machines []string, hard bool) bool {
	if len(machines) == 0 {
		return false
	}
	launcher, err := w.launcher()
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, maxResultPollInterval)
		defer cancel()
		err = launcher.Stop(ctx, w.launch, machines, hard)
	}
	if err != nil && ctx.Err() == nil {
		w.leader.log.Warn("failed to stop command", "run", w.launch.RunID, "launch", w.launch.ID.String(), "err", err)
	}
	return err == nil
}
