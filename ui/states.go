package ui

import "github.com/syscollective/saltpeter/internal/model"

// isUnsuccessful reports whether a machine in the named state has ended without success.
func isUnsuccessful(state string) bool {
	parsed, ok := model.ParseTargetState(state)
	return ok && parsed.IsUnsuccessful()
}

// stateClass returns the CSS class that gives a state its icon and color. The state may be that of a run, a machine, a
// node or a health check.
func stateClass(state string) string {
	switch state {
	case "ok", "answers", "leads", "follows", "live":
		return "ok"
	case "failed", "timeout", "lost", "unreachable", "not-started", "launch-failed", "fail", "gone", "silent", "error",
		"late", "blocked", "quorum", "salt", "config", "certificate", "channel", "state", "node", "down":
		return "bad"
	case "running", "rebooting", "started", "granted", "launched", "claimed":
		return "run"
	case "overlap", "missed", "no-targets", "no-launcher", "stale", "warn", "warning", "seeks", "start-dropped",
		"overload":
		return "warn"
	case "paused", "maintenance", "skipped", "waiting", "unmatched":
		return "wait"
	default:
		return ""
	}
}

// stateLabel returns the text that users see for a state, such as "no machines" for "no-targets".
func stateLabel(state string) string {
	switch state {
	// Users don't need to tell the internal steps of a launch apart.
	case "started", "granted":
		return "running"
	case "launched", "claimed":
		return "starting"
	case "not-started":
		return "not started"
	case "start-dropped":
		return "start dropped"
	case "launch-failed":
		return "launch failed"
	case "no-targets":
		return "no machines"
	case "no-launcher":
		return "Salt unavailable"
	case "shadow":
		return "shadow mode"
	case "quorum", "salt", "config", "certificate", "history", "channel", "state", "node":
		return "cluster"
	default:
		return state
	}
}
