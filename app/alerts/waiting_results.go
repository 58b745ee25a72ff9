package alerts

import (
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// Results wait on the machines while the cluster has no leader, or no room for output. A run that seems to be in
// progress may then have ended long ago. So a run is not called late or hanging while its result may be waiting.

const (
	// resultsWait is how long wrappers may take to deliver the results that had to wait for the cluster.
	resultsWait = 35 * time.Second
	// disputeWait is how long a run may take without hanging, if Salt had to be asked about one of its machines.
	disputeWait = 2 * time.Minute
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

		isOwnRun := func(num uint64) bool {
			run, _ := view.Run(num)
			return run.Term == w.Term
		}
		for _, runs := range []*[]uint64{&command.Runs, &command.Hanging, &command.Failing} {
			*runs = slices.DeleteFunc(*runs, isOwnRun)
		}
		// A message about failures should include the results that are about to arrive.
		command.Failing = slices.DeleteFunc(command.Failing, func(num uint64) bool {
			return w.countInheritedCommands(view, num).unknown > 0
		})
		if nilIfEmpty(command) != nil {
			_, _ = proposer.Propose(ctx, cluster.Low, command)
		}
	}
}

// findOverdueRuns is like OverdueRuns, but calls no run late or hanging while its result may be waiting.
func (w *Watcher) findOverdueRuns(view *fsm.View) *fsm.MarkLate {
	w.stalledChannels = nil
	isDiskFull := w.RefusesOutput != nil && w.RefusesOutput()
	if isDiskFull {
		w.diskFullAt = time.Now()
	}
	command := OverdueRuns(view, w.Wall())
	if command == nil {
		return nil
	}

	command.Hanging = slices.DeleteFunc(command.Hanging, func(num uint64) bool {
		run, _ := view.Run(num)
		return w.Wall().Sub(time.UnixMilli(run.ClaimedMillis)) < disputeWait && w.HasHadSuspect(num)
	})
	for _, num := range slices.Concat(command.Runs, command.Hanging) {
		run, _ := view.Run(num)
		if status, ok := view.Job(run.Job); ok && isDiskFull {
			w.stalledChannels = append(w.stalledChannels, status.Job.Notify...)
		}
	}
	switch {
	case time.Since(w.diskFullAt) <= resultsWait:
		command.Runs = nil
		command.Hanging = nil
	case time.Since(w.leadingSince) <= resultsWait:
		command.Runs = slices.DeleteFunc(command.Runs, func(num uint64) bool { return w.mayHaveEnded(view, num) })
		command.Hanging = slices.DeleteFunc(command.Hanging, func(num uint64) bool { return w.mayNotHang(view, num) })
	}
	return nilIfEmpty(command)
}

// mayHaveEnded reports whether a run may be unfinished only because its results are waiting.
func (w *Watcher) mayHaveEnded(view *fsm.View, num uint64) bool {
	commands := w.countInheritedCommands(view, num)
	return commands.unknown > 0 && commands.running == 0
}

// mayNotHang reports whether a former leader's run may seem to hang only because the cluster had no leader. A hang
// names every machine that lacks a result, so none of those may be in doubt. If only newer commands are in progress,
// it was the cluster that took the time.
func (w *Watcher) mayNotHang(view *fsm.View, num uint64) bool {
	run, _ := view.Run(num)
	commands := w.countInheritedCommands(view, num)
	hasLaunched := run.Counts.Unfinished() > int(run.Counts[model.Waiting])
	return run.Term != w.Term && (commands.unknown > 0 || (hasLaunched && commands.running == 0))
}

// inheritedCommands counts the commands of a run that a former leader has granted, and that have no result.
type inheritedCommands struct {
	running int // their machines have confirmed to this leader that they still run
	unknown int // they may have ended
}

func (w *Watcher) countInheritedCommands(view *fsm.View, num uint64) (commands inheritedCommands) {
	if run, _ := view.Run(num); run.Term == w.Term {
		return commands
	}
	view.TargetsOf(num, 0, func(t model.Target) bool {
		isInProgress := t.State == model.Granted || t.State == model.Started || t.Reconnected
		switch {
		case !isInProgress || t.GrantedMillis > w.takeoverMillis:
		case w.IsRunning(t.Ref):
			commands.running++
		default:
			commands.unknown++
		}
		return true
	})
	return commands
}
