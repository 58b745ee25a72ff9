package scheduler

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// When Salt runs a command without a wrapper, each machine returns one result with all the output and the exit code.
// The leader polls for these results and converts them to the format that a wrapper uses: a series of numbered updates
// (pieces of output, then the exit code), grouped into reports.

const (
	// minResultPollInterval is the initial time between polls for the results of a command that runs without a wrapper.
	minResultPollInterval = 200 * time.Millisecond
	// maxResultPollInterval is the longest time between polls for results while a machine may still be running the
	// command.
	maxResultPollInterval = 2 * time.Second
	// lateResultPollInterval is how often the leader polls for overdue results. The leader has already guessed an
	// outcome for each of them. If the real result arrives, it replaces the guess.
	lateResultPollInterval = 30 * time.Second
	// lateResultPollPeriod is how long the leader keeps polling for late results. The period begins when the leader has
	// given up waiting for all the machines that have not reported.
	lateResultPollPeriod = 15 * time.Minute

	// maxChunkBytes is the size of the pieces in which a command's output is recorded.
	maxChunkBytes = 32 << 10
	// maxUpdatesPerReport limits how many updates, such as pieces of output, are recorded in one report.
	maxUpdatesPerReport = 4
	// maxSignal is the highest signal number. Salt returns the exit code -N if signal N killed the command.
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
		unconfirmed := w.targetsAllowedToStart(func(t *model.Target) bool { return !t.State.Final() || t.Assumed })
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

		// Handle kills and timeouts. A target whose result is overdue is ended as killed or timed out.
		overdue := w.takeOverdueOutcomes(unfinished, now)
		w.stopKilledCommands(ctx, unfinished, now)
		w.proposeEnds(overdue)
	}
}

// fetchAndRecordResults fetches the results that have arrived for the given targets, and records them in the replicated
// state.
func (w *wrapperlessLaunch) fetchAndRecordResults(ctx context.Context, unconfirmed []model.Target) {
	launcher, err := w.launcher()
	if err != nil {
		return
	}
	results, err := launcher.FetchResults(ctx, w.narrowLaunchTo(unconfirmed), w.job)
	if err != nil {
		return // the next poll tries again
	}

	results = w.settleDeclines(ctx, results)
	byMachine := make(map[string]*model.WrapperlessResult, len(results))
	for i := range results {
		byMachine[results[i].Machine] = &results[i]
	}
	var reports []model.Report
	for _, t := range unconfirmed {
		if result := byMachine[t.Machine]; result != nil {
			reports = append(reports, w.reportsFromResult(&t, result)...)
		}
	}
	w.commitTargetReports(ctx, reports)
}

// reportsFromResult converts a machine's result into the reports that a wrapper would have sent. It leaves out
// everything that is already in the replicated state.
func (w *wrapperlessLaunch) reportsFromResult(
	t *model.Target, result *model.WrapperlessResult,
) (reports []model.Report) {
	if result.Declined { // the machine did not run the command
		declined := model.Update{Kind: model.UpdateDeclined, Text: result.Text}
		if result.Unmatched {
			declined.Cause = model.EndUnmatched
		}
		return []model.Report{w.newReport(t.Ref.Target, declined)}
	}

	// If retries delayed the command, report when it really started, unless its start is already recorded.
	started := w.newStartedUpdate(t.Machine)
	delayMillis := started.AtMillis // this field holds the delay, not a point in time
	if delayMillis > 0 && t.StartedMillis == 0 {
		reports = append(reports, w.newReport(t.Ref.Target, started))
	}

	// Skip the updates that are already recorded. The same result always gets the same sequence numbers, so a new
	// leader continues where the previous one stopped.
	updates := updatesFromResult(result, w.job.OutputLimit)
	for len(updates) > 0 && updates[0].Seq < t.NextSeq {
		updates = updates[1:]
	}
	for group := range slices.Chunk(updates, maxUpdatesPerReport) {
		reports = append(reports, w.newReport(t.Ref.Target, group...))
	}
	return reports
}

// updatesFromResult converts a machine's result into the updates that a wrapper would have sent. Output beyond
// outputLimit bytes is dropped, and only its length is recorded.
func updatesFromResult(result *model.WrapperlessResult, outputLimit int64) (updates []model.Update) {
	output := result.Output
	limit := max(outputLimit, 0)
	if int64(len(output)) > limit {
		output = output[:limit]
	}
	// The launcher may already have cut the output, by LeftOutBytes bytes.
	omitted := len(result.Output) - len(output) + result.LeftOutBytes

	seq := uint64(1)
	for chunk := range slices.Chunk(output, maxChunkBytes) {
		updates = append(updates, model.Update{Kind: model.UpdateOutput, Seq: seq, Data: chunk})
		seq++
	}
	if omitted > 0 {
		updates = append(updates, model.Update{Kind: model.UpdateSkip, Seq: seq, SkippedBytes: uint64(omitted)})
		seq++
	}

	end := model.Update{Kind: model.UpdateResult, Seq: seq, Text: result.Text}
	end.Code, end.Signal = exitCodeAndSignal(result.Code)
	if result.TimedOut {
		end.Cause = model.EndTimeout
	}
	return append(updates, end)
}

// exitCodeAndSignal converts the code that Salt returned for a command into an exit code and a signal number. The
// signal is 0 unless a signal killed the command.
func exitCodeAndSignal(saltCode int) (code, signal int) {
	switch {
	case saltCode < 0 && saltCode >= -maxSignal:
		// Salt returns -N for signal N. Use the exit code 128+N, as shells do.
		return 128 - saltCode, -saltCode
	case saltCode > math.MaxInt32 && saltCode <= math.MaxUint32:
		// Windows codes are unsigned, but the replicated state and the search servers store signed 32-bit numbers. cmd
		// and PowerShell show such codes the same way: 0xC0000005 is -1073741819.
		return saltCode - (1 << 32), 0
	default:
		return saltCode, 0
	}
}
