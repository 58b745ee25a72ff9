package scheduler

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

const (
	// minResultPollInterval is the initial interval between polls for results.
	minResultPollInterval = 200 * time.Millisecond
	// maxResultPollInterval caps the growing interval between polls for results while targets are unfinished.
	maxResultPollInterval = 2 * time.Second
	// lateResultPollInterval is the time between polls for overdue results. It applies once every target has an
	// outcome. A late result replaces the outcome that the leader had assumed.
	lateResultPollInterval = 30 * time.Second
	// lateResultPollPeriod is how long the leader keeps polling for overdue results after it has assumed their
	// outcomes.
	lateResultPollPeriod = 15 * time.Minute

	// maxChunkBytes is the maximum amount of output in one update.
	maxChunkBytes = 32 << 10
	// maxUpdatesPerReport is the maximum number of updates in one report.
	maxUpdatesPerReport = 4
	// maxSignal is the highest signal number. Salt returns -n for a command that signal n ended.
	maxSignal = 127
)

// pollResults polls the launcher for the machines' results, and records them in the replicated state. It also handles
// kills and timeouts. It returns when no more results are expected.
func (w *wrapperlessLaunch) pollResults(ctx context.Context) {
	interval := minResultPollInterval
	giveUpAt := never // set once only late results are missing
	for {
		sleep.For(ctx, interval)
		if ctx.Err() != nil {
			return
		}

		// A target is unconfirmed if it has no outcome yet, or only an assumed one.
		unconfirmed := w.targetsAllowedToStart(func(t *saltpeter.Target) bool { return !t.State.Final() || t.Presumed })
		unfinished := w.unfinishedTargets()
		now := w.leader.clock.now()
		switch {
		case len(unconfirmed) == 0:
			return
		case len(unfinished) > 0:
			// The longer the command runs, the less often to poll.
			interval = min(interval*5/4, maxResultPollInterval)
		case giveUpAt == never:
			// Only assumed outcomes are left. Keep polling slowly, because a real result may still arrive.
			giveUpAt = now + lateResultPollPeriod
			interval = lateResultPollInterval
		case now >= giveUpAt:
			return
		}

		w.fetchAndRecordResults(ctx, unconfirmed)
		overdue := w.takeOverdueOutcomes(unfinished, now)
		w.stopKilledCommands(ctx, unfinished, now)
		w.proposeEnds(overdue)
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

	// If retries delayed the command, report when it really started, unless its start is already recorded.
	started := w.newStartedUpdate(t.Machine)
	wasDelayed := started.AtMillis > 0
	if wasDelayed && t.StartedMillis == 0 {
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
	output := ret.Output
	limit := max(outputLimit, 0)
	if int64(len(output)) > limit {
		output = output[:limit]
	}
	// The launcher may already have cut the output, by LeftOut bytes.
	omitted := len(ret.Output) - len(output) + ret.LeftOut

	seq := uint64(1)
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
