package app

import (
	"log/slog"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/fsm"
)

// recordStateChange records what a log entry changed in the replicated state. Raft's apply goroutine calls it after
// every entry.
func (a *App) recordStateChange(change fsm.Change) {
	if change.Empty {
		a.changedRuns.Advance(change.Index)
	} else {
		anyRunMayHaveChanged := change.Whole || change.Epoch // after a snapshot, a restore or a recovery
		a.changedRuns.Record(change.Index, change.Runs, anyRunMayHaveChanged)
	}
	a.changes.Record(change)
}

// notifyComponents passes changes of the replicated state on to the components that react to them.
func (a *App) notifyComponents(change fsm.Change) {
	if change.Epoch {
		a.log.Warn("a new epoch began", "component", "fsm", "index", a.state.AppliedIndex())
		a.gateway.DisconnectWrappers()
	}

	jobsOrSettingsChanged := change.Plan
	if jobsOrSettingsChanged {
		a.files.NotifyApplied()
		a.updateLogLevel()
	}
	if len(change.Runs) > 0 || jobsOrSettingsChanged {
		a.scheduler.NotifyStateChanged(change.Runs, jobsOrSettingsChanged)
	}
	if len(change.Kills) > 0 {
		a.sendKillsToWrappers(change.Kills)
	}
}

// sendKillsToWrappers sends a kill request to each target's wrapper, if that wrapper is connected to this node's
// gateway.
func (a *App) sendKillsToWrappers(refs []saltpeter.TargetRef) {
	view := a.state.View()
	for _, ref := range refs {
		grace := view.Settings().KillGrace
		if r, ok := view.Run(ref.Run); ok {
			if def, ok := view.Definition(r.Digest); ok {
				grace = def.KillGrace
			}
		}
		a.gateway.Kill(ref, grace)
	}
}

// resendPendingKills repeats the kill request for each given target that is still waiting to be killed.
//
// The original request can be lost in two ways. The wrapper may have been reconnecting when the kill was committed, or
// this node may have learned of the kill only from a snapshot.
func (a *App) resendPendingKills(liveTargets []saltpeter.TargetRef) {
	view := a.state.View()
	var kills []saltpeter.TargetRef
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
