package alerts

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

const (
	// forgottenWindowAge is the age at which a window without an end time is reported as forgotten.
	forgottenWindowAge = 24 * time.Hour
	// maxWindowAlerts limits the number of alerts about forgotten windows.
	maxWindowAlerts = 20
)

// forgottenMaintenanceAlerts returns an alert for each thing that a window without an end time has stopped for a day,
// unless that window is meant to last.
func forgottenMaintenanceAlerts(view *fsm.View, now time.Time) (alerts []model.Alert) {
	for _, window := range view.Windows() {
		isRecent := now.Sub(time.UnixMilli(window.FromMillis)) < forgottenWindowAge
		if window.End() != 0 || isRecent || isMeantToLast(view, &window, now) {
			continue
		}
		if len(alerts) == maxWindowAlerts {
			break
		}

		name := strings.TrimSpace(window.Scope.String() + " " + window.Name)
		subject := "Maintenance of " + name
		if window.Pause {
			subject, name = "The pause of "+name, "pause of "+name
		}
		text := fmt.Sprintf("%s has no end time and has been active since %s",
			subject, time.UnixMilli(window.FromMillis).UTC().Format("2006-01-02 15:04 UTC"))
		if window.FromFiles {
			text += " in the configuration files"
		} else if window.Actor != "" {
			text += ", by " + window.Actor
		}
		if window.Reason != "" {
			text += fmt.Sprintf(" (%s)", window.Reason)
		}
		if window.Pause {
			text += ". End it with: " + plain.SpctlCommand("jobs resume", window.Name, "--force")
		}
		alert := model.Alert{Kind: model.AlertMaintenance, Name: name, Text: text}
		if !containsAlert(alerts, alert) {
			alerts = append(alerts, alert)
		}
	}
	return alerts
}

// isMeantToLast reports whether w needs no reminder. That holds for a machine that the configuration files list. It
// also holds for a pause, unless a resume has left it standing or its token has ended.
func isMeantToLast(view *fsm.View, w *model.Window, now time.Time) bool {
	if !w.Pause {
		return w.FromFiles && w.Scope == model.ScopeMachine
	}
	if _, exists := view.Job(w.Name); !exists {
		return true
	}
	tokens := slices.DeleteFunc(slices.Clone(view.Tokens()), func(t model.Token) bool {
		return t.IsSession() || !w.IsOwnedBy("token "+t.Name)
	})
	hadToken := len(tokens) > 0 || strings.HasPrefix(w.Owner, "token ") // old tokens are deleted
	hasToken := slices.ContainsFunc(tokens, func(t model.Token) bool { return t.ValidAt(now.UnixMilli()) })
	return !w.SurvivedResume && hasToken == hadToken
}
