package ui

// stateClass returns the CSS class that draws the icon and color of a state.
func stateClass(state string) string {
	switch state {
	case "ok", "answers", "leads", "follows", "live":
		return "ok"
	case "failed", "timeout", "lost", "unreachable", "not-started", "launch-failed", "fail", "gone", "silent", "error",
		"late", "quorum", "salt", "config", "certificate", "down":
		return "bad"
	case "running", "started", "granted", "launched", "claimed":
		return "run"
	case "overlap", "missed", "no-targets", "no-launcher", "stale", "warn", "warning", "seeks", "start-dropped":
		return "warn"
	case "paused", "maintenance", "skipped", "waiting", "unmatched":
		return "wait"
	default:
		return ""
	}
}

// stateLabel returns the text that users see for a state. It merges the internal steps of a launch into "starting" and
// "running".
func stateLabel(state string) string {
	switch state {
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
	case "quorum", "salt", "config", "certificate", "history":
		return "cluster"
	default:
		return state
	}
}
