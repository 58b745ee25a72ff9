package summary

import (
	"maps"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/settingsview"
)

// A channel is a destination for notifications, such as a webhook or an email address. Notifications are made from the
// events in the change feed, the cluster's stream of events.
//
// Each channel has two feed readers: one for command output, and one for all other events. A reader records the next
// event to deliver, and the notifications that it has abandoned. This file derives the delivery status from these
// records.
//
// A notification is abandoned if the receiver rejects it, or if it is still undelivered after a day. In the records and
// in the API, Refused counts these notifications, Refusal is the latest reason, and RefusedSeqs lists what was
// affected.

// notificationDonePredicate reports whether a channel has either delivered or abandoned the notification for an event.
type notificationDonePredicate func(channel string, e *model.Event) bool

// Notifications returns the notification channels, the open alerts and the delivery status of recent notifications.
func (s *Summarizer) Notifications() api.Notifications {
	v := s.View
	out := api.Notifications{
		Channels:   []api.Channel{},
		Alerts:     []api.Alert{},
		Recent:     []api.Notification{},
		Heartbeats: failingHeartbeats(v),
	}
	isDone := newNotificationDonePredicate(v)
	for i := range v.Settings().Channels {
		out.Channels = append(out.Channels, channelStatus(v, &v.Settings().Channels[i], isDone))
	}

	for a := range v.Alerts {
		job, _ := v.Job(a.Job)
		out.Alerts = append(out.Alerts, api.Alert{
			Kind:     string(a.Kind),
			Job:      a.Job,
			Group:    a.Group,
			Run:      a.Run,
			Name:     a.Name,
			Since:    api.Time(a.Millis),
			Text:     a.Text,
			Channels: a.Channels,
			Unsteady: job.Unsteady,
		})
	}
	slices.SortStableFunc(out.Alerts, func(a, b api.Alert) int { return int(b.Since - a.Since) })

	notifiedEvents := v.RecentAlertEvents() // the latest events that caused a notification, oldest first
	for _, e := range slices.Backward(notifiedEvents) {
		out.Recent = append(out.Recent, notificationOfEvent(v, &e, isDone))
	}
	return out
}

// notificationOfEvent describes the notification for an event, including the channels that have not received it.
func notificationOfEvent(v View, e *model.Event, isDone notificationDonePredicate) api.Notification {
	notification := api.Notification{
		Time:     api.Time(e.Millis),
		Resolved: e.Type == model.EventAlertEnded,
		Waiting:  []string{},
		Kind:     e.State, // an alert's event carries the kind of alert in State
		Job:      e.Job,
		Group:    e.Group,
		Run:      e.Run,
		Name:     e.Name,
		Since:    api.Time(e.SinceMillis),
		Text:     e.Text,
		Channels: []string{},
	}
	if e.Report != nil {
		notification.Update = e.Report.HasOnlyEnded
		notification.Unsteady = e.Report.Unsteady
	}
	// These events are not alerts, so their type serves as the kind.
	switch e.Type {
	case model.EventOutput:
		notification.Kind = e.Type.String()
	case model.EventStartDropped:
		notification.Kind = e.Type.String()
		notification.Run = "" // the start never became a run
	}

	for _, channel := range e.Channels {
		if !channelExists(v, channel) {
			continue // the record of its deliveries is gone
		}
		notification.Channels = append(notification.Channels, channel)
		switch {
		case !isDone(channel, e):
			notification.Waiting = append(notification.Waiting, channel)
		case wasNotificationAbandoned(v, channel, e):
			notification.NotDeliveredTo = append(notification.NotDeliveredTo, channel)
		}
	}
	return notification
}

func newNotificationDonePredicate(v View) notificationDonePredicate {
	nextEventByReader := map[string]uint64{}
	for _, r := range v.FeedReaders() {
		nextEventByReader[r.Name] = r.Next
	}
	return func(channel string, e *model.Event) bool {
		return e.Seq < nextEventByReader[feedReaderNameForEvent(channel, e)]
	}
}

// feedReaderNameForEvent returns the name of the feed reader that delivers the event e to a channel.
func feedReaderNameForEvent(channel string, e *model.Event) string {
	if e.Type == model.EventOutput {
		return model.OutputReaderOfChannel(channel)
	}
	return model.ReaderOfChannel(channel)
}

// wasNotificationAbandoned reports whether the notification for an event will never be delivered to the channel.
func wasNotificationAbandoned(v View, channel string, e *model.Event) bool {
	return slices.ContainsFunc(v.FeedReaders(), func(r model.FeedReader) bool {
		return r.Name == feedReaderNameForEvent(channel, e) && r.RefusedSeqs.Has(e.Seq)
	})
}

// failingHeartbeats returns the jobs whose heartbeat URL currently can't be called.
func failingHeartbeats(v View) (failing []api.Heartbeat) {
	// One feed reader calls all the heartbeat URLs. Its StallReason text lists the failures by job.
	for _, r := range v.FeedReaders() {
		if r.Name == model.ReaderHeartbeat {
			problems := model.ParseStallReasons(r.StallReason)
			for _, job := range slices.Sorted(maps.Keys(problems)) {
				failing = append(failing, api.Heartbeat{Job: job, Problem: problems[job]})
			}
		}
	}
	return failing
}

// failingChannels returns the channels that currently can't deliver notifications.
func failingChannels(v View) (failing []api.Channel) {
	channels := v.Settings().Channels
	for i := range channels {
		if channelDeliveryStatus(v, channels[i].Name).Problem != "" {
			failing = append(failing, channelStatus(v, &channels[i], newNotificationDonePredicate(v)))
		}
	}
	return failing
}

// channelsWithLostNotifications returns the channels that gave up on sending a notification in the last 24 hours.
func channelsWithLostNotifications(v View, now time.Time) (channels []api.Channel) {
	for i := range v.Settings().Channels {
		c := channelStatus(v, &v.Settings().Channels[i], newNotificationDonePredicate(v))
		lastAbandoned := time.UnixMilli(int64(c.RefusedAt))
		if c.Refused > 0 && now.Sub(lastAbandoned) < 24*time.Hour {
			channels = append(channels, c)
		}
	}
	return channels
}

func channelExists(v View, name string) bool {
	return slices.ContainsFunc(v.Settings().Channels, func(c model.Channel) bool { return c.Name == name })
}

// channelDeliveryStatus returns the delivery problems and counters of the named notification channel.
func channelDeliveryStatus(v View, name string) (out api.Channel) {
	// Combine the channel's two readers. Show the first problem, and the latest reason for abandoning a notification.
	for _, r := range v.FeedReaders() {
		if !model.IsChannelReader(r.Name) || model.ChannelOfReader(r.Name) != name {
			continue
		}
		if out.Problem == "" {
			out.Problem = r.StallReason
			out.Since = api.Time(r.StalledMillis)
		}
		if out.Refused == 0 || api.Time(r.RefusedMillis) > out.RefusedAt {
			out.Refusal = r.Refusal
			out.RefusedAt = api.Time(r.RefusedMillis)
		}
		out.Refused += r.Refused
		// Dropped counts the events that were deleted before they were read. Both readers miss the same events.
		out.Dropped = max(out.Dropped, r.Dropped)
	}
	return out
}

// channelStatus returns a channel's destination and delivery status, including its last delivery and how many
// notifications are waiting.
func channelStatus(v View, c *model.Channel, isDone notificationDonePredicate) api.Channel {
	out := channelDeliveryStatus(v, c.Name)
	out.Name = c.Name
	out.Kind = c.Kind
	out.To = settingsview.Destination(c)

	notifiedEvents := v.RecentAlertEvents() // oldest first, so the newest delivery ends up in out.Last
	for _, e := range notifiedEvents {
		if !slices.Contains(e.Channels, c.Name) || wasNotificationAbandoned(v, c.Name, &e) {
			continue
		}
		if isDone(c.Name, &e) {
			out.Last = api.Time(e.Millis)
		} else {
			out.Waiting++
		}
	}
	return out
}
