package fsm

import (
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// A cluster alert is about the health of the cluster itself, not about a job. Only the leader can observe that health.
// It proposes the full list of current problems, and the state machine notifies users of the changes.

// maxClusterAlerts is the maximum number of cluster alerts that can be open at the same time.
const maxClusterAlerts = 100

// SetAlerts is the command that replaces the open alerts about the cluster's health. It raises the listed alerts that
// are new, and ends the open alerts that are not listed. The state machine adds the time and the cluster's channels.
type SetAlerts struct {
	Alerts []model.Alert `cbor:"1,keyasint"`
}

func (c *SetAlerts) apply(a *applier) any {
	if len(c.Alerts) > maxClusterAlerts {
		return newRefusal(model.CodeTooLarge, "%d alerts are too many", len(c.Alerts))
	}

	// Keep the open alerts that are still listed, and end the others.
	var open []model.Alert
	for i := range a.s.ClusterAlerts {
		old := &a.s.ClusterAlerts[i]
		if containsAlert(c.Alerts, old) {
			open = append(open, *old)
		} else {
			a.emitClusterAlertEvent(model.EventAlertEnded, old)
		}
	}

	// Raise the listed alerts that are not open yet, unless there is no channel to notify.
	for _, listed := range c.Alerts {
		channels := a.s.channelsOfClusterAlert(&listed)
		alert := model.Alert{
			Kind:     model.AlertKind(sanitizeEventText(string(listed.Kind))),
			Name:     sanitizeEventText(listed.Name),
			Text:     sanitizeEventText(listed.Text),
			Millis:   a.env.Millis,
			Channels: channels,
			Sources:  listed.Sources,
		}
		if a.s.addsChannelsToClusterAlerts() {
			alert.Channels = slices.Concat(channels, channelsExcept(listed.Channels, channels))
		}
		i := slices.IndexFunc(open, func(o model.Alert) bool {
			return o.Kind == alert.Kind && o.Name == alert.Name
		})
		if i >= 0 {
			a.addChannelsToClusterAlert(&open[i], alert.Channels)
		} else if len(alert.Channels) > 0 {
			open = append(open, alert)
			a.emitClusterAlertEvent(model.EventAlertRaised, &alert)
		}
	}

	// Sort by kind, then by name.
	slices.SortFunc(open, func(x, y model.Alert) int {
		return strings.Compare(string(x.Kind)+"\x00"+x.Name, string(y.Kind)+"\x00"+y.Name)
	})
	a.s.ClusterAlerts = open
	return Done{}
}

// addChannelsToClusterAlert sends an open alert to those of the channels that don't have it yet.
func (a *applier) addChannelsToClusterAlert(open *model.Alert, channels []string) {
	added := *open
	added.Channels = channelsExcept(channels, open.Channels)
	if len(added.Channels) > 0 && a.s.addsChannelsToClusterAlerts() {
		open.Channels = slices.Concat(open.Channels, added.Channels)
		a.emitClusterAlertEvent(model.EventAlertRaised, &added)
	}
}

func channelsExcept(channels, others []string) []string {
	return slices.DeleteFunc(slices.Clone(channels), func(name string) bool { return slices.Contains(others, name) })
}

// channelsOfClusterAlert returns the channels that receive a new cluster alert. The alert about a failing channel goes
// to the cluster's other channels. If none of those works, it goes to all other channels.
func (s *state) channelsOfClusterAlert(alert *model.Alert) []string {
	settings := &s.revision.Settings
	if alert.Kind != model.AlertChannel || !s.rulesActive(reportsFailingChannels) {
		return settings.Notify
	}

	anyWorks := slices.ContainsFunc(settings.Notify, func(name string) bool {
		i, found := s.findFeedReader(model.ReaderOfChannel(name))
		return name != alert.Name && found && s.Readers[i].StallReason == ""
	})
	var others []string
	for i := range settings.Channels {
		name := settings.Channels[i].Name
		if name != alert.Name && (!anyWorks || slices.Contains(settings.Notify, name)) {
			others = append(others, name)
		}
	}
	return others
}

// containsAlert reports whether list has an alert with the same kind and name as alert.
func containsAlert(list []model.Alert, alert *model.Alert) bool {
	return slices.ContainsFunc(list, func(other model.Alert) bool {
		return other.Kind == alert.Kind && other.Name == alert.Name
	})
}

func (a *applier) emitClusterAlertEvent(eventType model.EventType, alert *model.Alert) {
	a.emitAlertEvent(newClusterAlertEvent(eventType, alert))
}

func newClusterAlertEvent(eventType model.EventType, alert *model.Alert) model.Event {
	return model.Event{
		Type:        eventType,
		State:       string(alert.Kind),
		Name:        alert.Name,
		Text:        alert.Text,
		Channels:    alert.Channels,
		SinceMillis: alert.Millis,
	}
}
