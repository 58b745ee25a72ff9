package app

import (
	"log/slog"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// recordStateChange takes note of the changes that one log entry made to the replicated state. The state machine calls
// it after applying each entry.
func (a *App) recordStateChange(change fsm.Change) {
	// changedRuns tells the API which of its summaries to update.
	if change.IsBarrier { // the entry had no commands
		a.changedRuns.Advance(change.Index)
	} else {
		anyRunMayHaveChanged := change.StateReplaced || change.NewEpoch // after a snapshot, a restore or a recovery
		a.changedRuns.Record(change.Index, change.Runs, anyRunMayHaveChanged)
	}
	if change.Checkpoint != nil {
		a.scrubber.Request()
		a.stateChecker.Submit(change.Checkpoint)
	}
	a.changes.Record(change) // notifyComponents gets the change later, on another goroutine
}

// notifyComponents tells the node's components about changes to the replicated state.
func (a *App) notifyComponents(change fsm.Change) {
	// A new epoch means that a restore or recovery has replaced the state. What the gateway knows about its wrappers is
	// then obsolete.
	if change.NewEpoch {
		a.log.Warn("a new epoch began", "component", "fsm", "index", a.state.AppliedIndex())
		a.gateway.DisconnectWrappers()
	}

	jobsOrSettingsChanged := change.NeedsReplan
	if jobsOrSettingsChanged {
		a.files.NotifyApplied()
		a.updateLogLevel()
		sleep.NotifyNonBlocking(a.settings.changed)
	}
	if len(change.Runs) > 0 || jobsOrSettingsChanged {
		a.scheduler.NotifyStateChanged(change.Runs, jobsOrSettingsChanged)
	}
	if len(change.Kills) > 0 {
		a.sendKillsToWrappers(change.Kills)
	}
}

// sendKillsToWrappers asks the wrappers of the given targets to kill their commands. It reaches only the wrappers that
// are connected to this node.
func (a *App) sendKillsToWrappers(refs []model.TargetRef) {
	view := a.state.View()
	for _, ref := range refs {
		// Use the job's own grace period, or the cluster's default if the run is no longer known.
		grace := view.Settings().KillGrace
		if r, ok := view.Run(ref.Run); ok {
			if def, ok := view.Definition(r.Digest); ok {
				grace = def.KillGrace
			}
		}
		a.gateway.Kill(ref, grace)
	}
}

// resendPendingKills repeats the kill request for those of the given targets that are still waiting to be killed.
//
// A wrapper misses the original request if it was reconnecting at the time, or if this node learned of the kill only
// from a snapshot.
func (a *App) resendPendingKills(liveTargets []model.TargetRef) {
	view := a.state.View()
	var kills []model.TargetRef
	for _, ref := range liveTargets {
		if t, ok := view.Target(ref); ok && t.Killing {
			kills = append(kills, ref)
		}
	}
	a.sendKillsToWrappers(kills)
}

// updateLogLevel sets the log level according to the debug flag in the active settings.
func (a *App) updateLogLevel() {
	if a.opts.Level == nil {
		return
	}
	level := slog.LevelInfo
	if a.state.View().Settings().Debug {
		level = slog.LevelDebug
	}
	a.opts.Level.Set(level)
}
