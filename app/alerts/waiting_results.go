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

// Results wait on the machines while the cluster has no leader, or no room for output. A run that seems to be in
// progress may then have ended long ago. So a run is not called late or hanging while its result may be waiting.

const (
	// resultsWait is how long wrappers may take to deliver the results that had to wait for the cluster.
	resultsWait = 35 * time.Second
	// inheritedCheckInterval is how often a new leader checks the runs of former leaders.
	inheritedCheckInterval = time.Second
)

// checkInheritedRuns opens the problems of former leaders' runs, and returns when the first regular check is due. A
// leader that is soon replaced never gets to that check.
func (w *Watcher) checkInheritedRuns(ctx context.Context, proposer commit.TermProposer) {
	for time.Since(w.leadingSince) < checkInterval && sleep.For(ctx, inheritedCheckInterval) {
		view := w.State.View()
		command := w.findOverdueRuns(view)
		if command == nil {
			continue
		}

		// Failures wait too, so that their message includes the results that are about to arrive.
		command.Failing = slices.DeleteFunc(command.Failing, w.mayAwaitResult(view))
		isOwnRun := func(num uint64) bool {
			run, _ := view.Run(num)
			return run.Term == w.Term
		}
		for _, runs := range []*[]uint64{&command.Runs, &command.Hanging, &command.Failing} {
			*runs = slices.DeleteFunc(*runs, isOwnRun)
		}
		if nilIfEmpty(command) != nil {
			_, _ = proposer.Propose(ctx, cluster.Low, command)
		}
	}
}

// findOverdueRuns is like OverdueRuns, but calls no run late or hanging while its result may be waiting.
func (w *Watcher) findOverdueRuns(view *fsm.View) *fsm.MarkLate {
	w.stalledChannels = nil
	isDiskFull := w.RefusesOutput != nil && w.RefusesOutput() && view.RulesActive(fsm.CodeRules7)
	if isDiskFull {
		w.diskFullAt = time.Now()
	}
	command := OverdueRuns(view, w.Wall())
	if command == nil {
		return nil
	}

	for _, num := range slices.Concat(command.Runs, command.Hanging) {
		run, _ := view.Run(num)
		if status, ok := view.Job(run.Job); ok && isDiskFull {
			w.stalledChannels = append(w.stalledChannels, status.Job.Notify...)
		}
	}
	mayAwaitResult := w.mayAwaitResult(view)
	command.Runs = slices.DeleteFunc(command.Runs, mayAwaitResult)
	command.Hanging = slices.DeleteFunc(command.Hanging, mayAwaitResult)
	return nilIfEmpty(command)
}

// mayAwaitResult returns a function that reports whether a run may seem unfinished only because its results are
// waiting for the cluster.
func (w *Watcher) mayAwaitResult(view *fsm.View) func(num uint64) bool {
	if time.Since(w.diskFullAt) <= resultsWait {
		return func(uint64) bool { return true }
	}
	if time.Since(w.leadingSince) > resultsWait {
		return func(uint64) bool { return false }
	}
	isConfirmed := w.ConfirmedRuns()
	return func(num uint64) bool {
		run, _ := view.Run(num)
		launched := run.Counts.Unfinished() - int(run.Counts[saltpeter.Waiting]) + run.Backs
		return run.Term != w.Term && launched > 0 && !isConfirmed[num]
	}
}
