package summary

import (
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// Notifications tells what people are told.
func (sc *Summarizer) Notifications() api.Notifications {
	v := sc.View
	out := api.Notifications{Channels: []api.Channel{}, Alerts: []api.Alert{}, Recent: []api.Notification{}, Heartbeats: lostHeartbeats(v)}
	arrived := arrivals(v)
	for i := range v.Settings().Channels {
		out.Channels = append(out.Channels, channelOf(v, &v.Settings().Channels[i], arrived))
	}
	for a := range v.Alerts {
		out.Alerts = append(out.Alerts, api.Alert{Kind: string(a.Kind), Job: a.Job, Group: a.Group, Run: a.Run, Name: a.Name, Since: api.Time(a.Millis), Text: a.Text, Channels: a.Channels})
	}
	slices.SortStableFunc(out.Alerts, func(a, b api.Alert) int { return int(b.Since - a.Since) })
	for _, e := range slices.Backward(v.Told()) {
		n := api.Notification{
			Time: api.Time(e.Millis), Over: e.Type == saltpeter.EventAlertEnded, Waiting: []string{},
			Alert: api.Alert{Kind: e.State, Job: e.Job, Group: e.Group, Run: e.Run, Name: e.Name, Since: api.Time(e.Since), Text: e.Text, Channels: e.Channels},
		}
		for _, name := range e.Channels {
			switch {
			case !isChannel(v, name):
			case !arrived(name, &e):
				n.Waiting = append(n.Waiting, name)
			case refused(v, name, &e):
				n.NotTold = append(n.NotTold, name)
			}
		}
		out.Recent = append(out.Recent, n)
	}
	return out
}

// arrivals tells whether a channel was told of an event.
func arrivals(v View) func(channel string, e *saltpeter.Event) bool {
	next := map[string]uint64{}
	for _, r := range v.Readers() {
		next[r.Name] = r.Next
	}
	return func(channel string, e *saltpeter.Event) bool { return e.Seq < next[saltpeter.ReaderOfChannel(channel)] }
}

// refused tells whether a channel will never be told of an event.
func refused(v View, channel string, e *saltpeter.Event) bool {
	return slices.ContainsFunc(v.Readers(), func(r saltpeter.Reader) bool {
		return r.Name == saltpeter.ReaderOfChannel(channel) && r.NotTold.Has(e.Seq)
	})
}

func lostHeartbeats(v View) (lost []api.Heartbeat) {
	for _, r := range v.Readers() {
		if r.Name == saltpeter.ReaderHeartbeat {
			problems := saltpeter.ParseJobProblems(r.Problem)
			for _, job := range slices.Sorted(maps.Keys(problems)) {
				lost = append(lost, api.Heartbeat{Job: job, Problem: problems[job]})
			}
		}
	}
	return lost
}

// deafChannels gives the channels that take nothing.
func deafChannels(v View) (deaf []api.Channel) {
	channels := v.Settings().Channels
	for _, r := range v.Readers() {
		at := slices.IndexFunc(channels, func(c saltpeter.Channel) bool { return saltpeter.ReaderOfChannel(c.Name) == r.Name })
		if at >= 0 && r.Problem != "" {
			deaf = append(deaf, channelOf(v, &channels[at], arrivals(v)))
		}
	}
	return deaf
}

// lossyChannels gives the channels that were not told of something within the last day.
func lossyChannels(v View, now time.Time) (lossy []api.Channel) {
	for i := range v.Settings().Channels {
		if c := channelOf(v, &v.Settings().Channels[i], arrivals(v)); c.Refused > 0 && now.Sub(time.UnixMilli(int64(c.RefusedAt))) < 24*time.Hour {
			lossy = append(lossy, c)
		}
	}
	return lossy
}

func isChannel(v View, name string) bool {
	return slices.ContainsFunc(v.Settings().Channels, func(c saltpeter.Channel) bool { return c.Name == name })
}

func channelOf(v View, c *saltpeter.Channel, arrived func(string, *saltpeter.Event) bool) api.Channel {
	out := api.Channel{Name: c.Name, Kind: c.Kind, To: whereTo(c)}
	for _, r := range v.Readers() {
		if r.Name == saltpeter.ReaderOfChannel(c.Name) {
			out.Problem, out.Since, out.Refused, out.Refusal, out.RefusedAt, out.Dropped = r.Problem, api.Time(r.Since), r.Refused, r.Refusal, api.Time(r.RefusedMillis), r.Dropped
		}
	}
	for _, e := range v.Told() {
		switch {
		case !slices.Contains(e.Channels, c.Name):
		case refused(v, c.Name, &e):
		case arrived(c.Name, &e):
			out.Last = api.Time(e.Millis)
		default:
			out.Waiting++
		}
	}
	return out
}

// whereTo names where a channel leads. Of an address it gives the host alone: the rest may be a secret.
func whereTo(c *saltpeter.Channel) string {
	hosts := slices.Clone(c.To)
	for _, address := range c.URLs {
		if u, err := url.Parse(address); err == nil {
			hosts = append(hosts, u.Host)
		}
	}
	return strings.Join(hosts, ", ")
}
