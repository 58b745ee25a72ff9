package fsm

import (
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
)

// maxClusterAlerts is the maximum number of cluster alerts that can be open at the same time.
const maxClusterAlerts = 100

// SetAlerts replaces the set of open cluster alerts. Alerts that are not in the list are ended. New alerts get their
// time and channels when the command is applied.
type SetAlerts struct {
	Alerts []saltpeter.Alert `cbor:"1,keyasint" since:"34,notify"`
}

func (c *SetAlerts) apply(a *applier) any {
	if refusal := a.checkLeaderTerm(); refusal != nil {
		return refusal
	}
	if len(c.Alerts) > maxClusterAlerts {
		return newRefusal(saltpeter.CodeTooLarge, "%d alerts are too many", len(c.Alerts))
	}
	indexOf := func(list []saltpeter.Alert, alert *saltpeter.Alert) int {
		return slices.IndexFunc(list, func(b saltpeter.Alert) bool {
			return b.Kind == alert.Kind && b.Name == alert.Name
		})
	}
	emit := func(eventType saltpeter.EventType, alert *saltpeter.Alert) {
		a.emitAlertEvent(saltpeter.Event{
			Type:     eventType,
			State:    string(alert.Kind),
			Name:     alert.Name,
			Text:     alert.Text,
			Channels: alert.Channels,
			Since:    alert.Millis,
		})
	}
	var open []saltpeter.Alert
	for i := range a.s.ClusterAlerts {
		if old := &a.s.ClusterAlerts[i]; indexOf(c.Alerts, old) >= 0 {
			open = append(open, *old)
		} else {
			emit(saltpeter.EventAlertEnded, old)
		}
	}
	channels := a.s.revision.Settings.Notify
	for i := range c.Alerts {
		alert := saltpeter.Alert{
			Kind:     saltpeter.AlertKind(sanitizeEventText(string(c.Alerts[i].Kind))),
			Name:     sanitizeEventText(c.Alerts[i].Name),
			Text:     sanitizeEventText(c.Alerts[i].Text),
			Millis:   a.env.Millis,
			Channels: channels,
		}
		if indexOf(open, &alert) < 0 && len(channels) > 0 {
			open = append(open, alert)
			emit(saltpeter.EventAlertRaised, &alert)
		}
	}
	slices.SortFunc(open, func(x, y saltpeter.Alert) int {
		return strings.Compare(string(x.Kind)+"\x00"+x.Name, string(y.Kind)+"\x00"+y.Name)
	})
	a.s.ClusterAlerts = open
	return Done{}
}
