package summary

import (
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// Older versions of Saltpeter (before fsm.Rules5) stored some facts about runs and events only in a text for users.
// Newer records have fields for these facts. The functions in this file accept both kinds of record, and parse the text
// if the field is missing. No other code may parse such a text.

// runEndReason returns why r ended, or 0 if no reason is known.
func runEndReason(r *model.Run) model.EndReason {
	// The text of an old run ends with the name of the setting whose time limit the run missed.
	if r.EndReason == 0 && strings.HasSuffix(r.Text, "(start_within)") {
		return model.ReasonTooLate
	}
	return r.EndReason
}

// maintenanceWindowOfEvent returns the maintenance window or pause that e sets or ends. It returns false for other
// events.
func maintenanceWindowOfEvent(e *model.Event) (w model.Window, ok bool) {
	if e.Type != model.EventWindowSet && e.Type != model.EventWindowLifted {
		return w, false
	}
	if e.Window != nil {
		return *e.Window, true
	}

	// An old event has only a text, such as `pause of job "backup" by mira (a reason)`.
	kind, rest, _ := strings.Cut(e.Text, " of ")
	scope, rest, _ := strings.Cut(rest, " ")
	w.Pause = kind == "pause"
	w.Actor = e.Actor
	if quoted, err := strconv.QuotedPrefix(rest); err == nil {
		w.Name, _ = strconv.Unquote(quoted) // QuotedPrefix has validated the syntax
		rest = rest[len(quoted):]
	}

	// The remaining text is `by mira (a reason)`.
	rest = strings.TrimPrefix(strings.TrimSpace(rest), "by "+e.Actor)
	rest = strings.TrimPrefix(strings.TrimSpace(rest), "(")
	w.Reason = strings.TrimSuffix(rest, ")")

	w.Scope, ok = model.ParseScope(scope)
	return w, ok
}
