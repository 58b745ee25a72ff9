package documents

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/app/internal/secret"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/sinks"
	"github.com/syscollective/saltpeter/sinks/notify"
)

// channelConfig is the configuration for delivering events to a notification channel. A channel can have two readers of
// the change feed, each with its own channelConfig: one delivers job output (outputOnly), and the other delivers all
// other events.
type channelConfig struct {
	encoded    string // the saltpeter.Channel as JSON, which makes it comparable
	outputOnly bool
}

// channelConfigForFeedReader returns the configuration of a feed reader's notification channel. It returns nil if the
// reader belongs to no channel.
func channelConfigForFeedReader(settings *saltpeter.Settings, readerName string) destinationConfig {
	for i := range settings.Channels {
		c := &settings.Channels[i]
		outputOnly := readerName == saltpeter.OutputReaderOfChannel(c.Name) && c.Kind != saltpeter.ChannelAlertmanager
		if readerName != saltpeter.ReaderOfChannel(c.Name) && !outputOnly {
			continue
		}
		if text, err := json.Marshal(c); err == nil {
			return channelConfig{string(text), outputOnly}
		}
	}
	return nil
}

func (channelConfig) minInterval() time.Duration { return notify.MinInterval }

func (c channelConfig) open(w *EventForwarder) (sinks.Destination, error) {
	var channel saltpeter.Channel
	if err := json.Unmarshal([]byte(c.encoded), &channel); err != nil {
		return nil, err
	}
	sender, err := w.newSender(&channel)
	if err != nil {
		return nil, err
	}
	out := &notify.Channel{Name: channel.Name, Sender: sender, Composer: w.newMessageComposer()}
	out.OutputOnly = c.outputOnly
	if channel.Kind == saltpeter.ChannelAlertmanager {
		out.Active = func() []sinks.Record { return w.activeAlertEvents(channel.Name) }
		out.Ended = func() []sinks.Record { return w.endedAlertEvents(channel.Name) }
	}
	return out, nil
}

// newSender returns the sender that delivers messages to a channel.
func (w *EventForwarder) newSender(c *saltpeter.Channel) (notify.Sender, error) {
	client, err := newHTTPClient(&c.Access)
	if err != nil {
		return nil, err
	}
	bearer := func(r *http.Request) error { return addCredentials(r, &c.Access, "Bearer") }
	switch c.Kind {
	case saltpeter.ChannelEmail:
		out := &notify.Email{
			Server:  c.Server,
			From:    cmp.Or(c.From, "saltpeter@"+w.Node),
			To:      c.To,
			User:    c.Access.User,
			Cluster: w.Cluster,
			Password: func() (string, error) {
				return secret.Read("password", c.Access.PasswordFile, c.Access.PasswordEnv)
			},
		}
		out.Log = w.Log
		if !c.Plain {
			out.TLS = client.Transport.(*http.Transport).TLSClientConfig
		}
		return out, nil
	case saltpeter.ChannelAlertmanager:
		return &notify.Alertmanager{Addresses: c.URLs, Client: client, Authorize: bearer}, nil
	}
	return &notify.Webhook{Client: client, Body: c.Body, Authorize: bearer, Address: func() (string, error) {
		if len(c.URLs) > 0 {
			return c.URLs[0], nil
		}
		return secret.Read("webhook", c.URLFile, c.URLEnv)
	}}, nil
}

// activeAlertEvents returns an "alert raised" event for each active alert that was sent to the notification channel. It
// skips jobs whose failure a user has acknowledged as known.
func (w *EventForwarder) activeAlertEvents(channel string) (records []sinks.Record) {
	view := w.State.View()
	view.Alerts(func(alert saltpeter.JobAlert) bool {
		if status, _ := view.Job(alert.Job); status.Known != nil || !slices.Contains(alert.Channels, channel) {
			return true
		}
		event := saltpeter.Event{
			Type:   saltpeter.EventAlertRaised,
			Millis: alert.Millis,
			Since:  alert.Millis,
			State:  string(alert.Kind),
			Job:    alert.Job,
			Group:  alert.Group,
			Run:    alert.Run,
			Name:   alert.Name,
			Text:   alert.Text,
			Code:   int(alert.Millis / 1000),
		}
		if run, ok := view.RunByID(alert.Run); ok && alert.Kind == saltpeter.AlertFailed {
			tally := run.CumulativeCounts()
			event.Ref.Run = run.Num
			event.OK = int(tally[saltpeter.OK])
			event.Counted = tally.Counted() - run.Ignored
			event.Code = 0
		}
		if due := alertDueTime(view, &alert); due != 0 {
			event.Code = int(due)
		}
		records = append(records, sinks.Record{Event: event})
		return true
	})
	return records
}

// endedAlertEvents returns the recent "alert ended" events that were sent to the notification channel.
func (w *EventForwarder) endedAlertEvents(channel string) (records []sinks.Record) {
	for _, e := range w.State.View().Told() {
		if e.Type == saltpeter.EventAlertEnded && slices.Contains(e.Channels, channel) {
			records = append(records, sinks.Record{Event: e})
		}
	}
	return records
}

// alertDueTime returns the Unix time at which a late or missed run was due. It returns 0 for other kinds of alerts, or
// if the time is no longer known.
func alertDueTime(view *fsm.View, alert *saltpeter.JobAlert) int64 {
	switch alert.Kind {
	case saltpeter.AlertLate:
		run, ok := view.RunByID(alert.Run)
		if ok && run.Attempt != nil {
			if firstAttempt, known := view.RunByID(run.Attempt.First); known {
				run = firstAttempt
			}
		}
		if ok {
			return cmp.Or(run.Tick, run.ClaimedMillis/1000)
		}
	case saltpeter.AlertMissed:
		for _, skip := range slices.Backward(view.Skips(alert.Job)) {
			if skip.Reason.String() == alert.Text {
				return skip.First
			}
		}
	}
	return 0
}

// heartbeatURLDestination is the event destination that calls each job's heartbeat_url.
type heartbeatURLDestination struct{}

func (heartbeatURLDestination) minInterval() time.Duration { return time.Second }

func (heartbeatURLDestination) open(w *EventForwarder) (sinks.Destination, error) {
	client, err := newHTTPClient(&saltpeter.SearchAccess{})
	return &notify.Heartbeats{
		Client:  client,
		Failing: saltpeter.ParseJobProblems(feedCursorStore{state: w.State}.Mark(saltpeter.ReaderHeartbeat).Problem),
		Address: func(job string) string {
			if status, ok := w.State.View().Job(job); ok {
				return status.Job.HeartbeatURL
			}
			return ""
		},
		OK: func(run string) bool {
			v := w.State.View()
			r, ok := v.RunByID(run)
			for ok && r.Attempt != nil && r.Attempt.Next != "" { // the last attempt determines the result
				r, ok = v.RunByID(r.Attempt.Next)
			}
			if !ok {
				return false
			}
			// Since fsm.CodeRules3, Followed is set even if no other job depends on this one.
			return r.Followed || (r.State == saltpeter.RunOK && !v.RulesActive(fsm.CodeRules3))
		},
	}, err
}

func (w *EventForwarder) newMessageComposer() *notify.Composer {
	return &notify.Composer{
		Cluster: w.Cluster,
		Name:    func() string { return w.State.View().Settings().ClusterName },
		Page:    w.Page,
		Runs:    runHistoryForNotifications{w.State},
		Outputs: w.Outputs,
		Targets: func(id string, first uint32, yield func(saltpeter.Target) bool) {
			view := w.State.View()
			if run, ok := view.RunByID(id); ok {
				view.TargetsOf(run.Num, first, yield)
			}
		},
		Description: func(job string) string {
			if status, ok := w.State.View().Job(job); ok {
				return status.Job.Description
			}
			return ""
		},
	}
}

// runHistoryForNotifications implements notify.RunHistory. It looks up a run's failed targets and retry count in the
// replicated state.
type runHistoryForNotifications struct{ state *fsm.Store }

func (d runHistoryForNotifications) Retries(run uint64) int {
	if r, ok := d.state.View().Run(run); ok && r.Attempt != nil {
		return r.Attempt.Number
	}
	return 0
}

func (d runHistoryForNotifications) Wrong(run uint64, limit int) (targets []saltpeter.Target) {
	view := d.state.View()
	r, ok := view.Run(run)
	if !ok {
		return nil
	}
	view.TargetsOf(run, 0, func(t saltpeter.Target) bool {
		if index.IsFailureInRun(r, t.State) {
			targets = append(targets, t)
		}
		return len(targets) < limit
	})
	return targets
}
