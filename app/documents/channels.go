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

// channel is a saltpeter.Channel as JSON: such can be compared.
type channel string

// channelNamed gives the channel of a reader; nil if it is not set.
func channelNamed(set *saltpeter.Settings, reader string) place {
	for i := range set.Channels {
		if c := &set.Channels[i]; saltpeter.ReaderOfChannel(c.Name) == reader {
			if text, err := json.Marshal(c); err == nil {
				return channel(text)
			}
		}
	}
	return nil
}

func (channel) every() time.Duration { return notify.Every }

func (c channel) open(w *Writers) (sinks.Destination, error) {
	var set saltpeter.Channel
	if err := json.Unmarshal([]byte(c), &set); err != nil {
		return nil, err
	}
	sender, err := w.senderOf(&set)
	if err != nil {
		return nil, err
	}
	out := &notify.Channel{Name: set.Name, Sender: sender, Composer: w.composer()}
	if set.Kind == saltpeter.ChannelAlertmanager {
		out.Active = func() []sinks.Record { return w.active(set.Name) }
		out.Ended = func() []sinks.Record { return w.ended(set.Name) }
	}
	return out, nil
}

// senderOf gives what brings messages to a channel.
func (w *Writers) senderOf(c *saltpeter.Channel) (notify.Sender, error) {
	client, err := clientOf(&c.Access)
	if err != nil {
		return nil, err
	}
	bearer := func(r *http.Request) error { return authorize(r, &c.Access, "Bearer") }
	switch c.Kind {
	case saltpeter.ChannelEmail:
		out := &notify.Email{Server: c.Server, From: cmp.Or(c.From, "saltpeter@"+w.Node), To: c.To, User: c.Access.User, Cluster: w.Cluster,
			Password: func() (string, error) { return secret.Read("password", c.Access.PasswordFile, c.Access.PasswordEnv) }}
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

// active gives, as events, what a channel was told of and what is not over. Failures that somebody has marked as known are over for it.
func (w *Writers) active(channel string) (all []sinks.Record) {
	v := w.State.View()
	v.Alerts(func(a saltpeter.JobAlert) bool {
		if st, _ := v.Job(a.Job); st.Known != nil || !slices.Contains(a.Channels, channel) {
			return true
		}
		e := saltpeter.Event{Type: saltpeter.EventAlertRaised, Millis: a.Millis, Since: a.Millis, State: string(a.Kind), Job: a.Job, Group: a.Group, Run: a.Run, Name: a.Name, Text: a.Text,
			Code: int(a.Millis / 1000)}
		if r, ok := v.RunByID(a.Run); ok && a.Kind == saltpeter.AlertFailed {
			tally := r.Tally()
			e.Ref.Run, e.OK, e.Counted, e.Code = r.Num, int(tally[saltpeter.OK]), tally.Counted()-r.Ignored, 0
		}
		if due := dueOf(v, &a); due != 0 {
			e.Code = int(due)
		}
		all = append(all, sinks.Record{Event: e})
		return true
	})
	return all
}

// ended gives the last events by which a channel was told that something is over.
func (w *Writers) ended(channel string) (all []sinks.Record) {
	for _, e := range w.State.View().Told() {
		if e.Type == saltpeter.EventAlertEnded && slices.Contains(e.Channels, channel) {
			all = append(all, sinks.Record{Event: e})
		}
	}
	return all
}

// dueOf gives the second at which that was due of which people are told that it is late or was missed, 0 where that is not what they are told or
// it is no longer known.
func dueOf(v *fsm.View, a *saltpeter.JobAlert) int64 {
	switch a.Kind {
	case saltpeter.AlertLate:
		r, ok := v.RunByID(a.Run)
		if ok && r.Attempt != nil {
			if first, known := v.RunByID(r.Attempt.First); known {
				r = first
			}
		}
		if ok {
			return cmp.Or(r.Tick, r.ClaimedMillis/1000)
		}
	case saltpeter.AlertMissed:
		for _, sk := range slices.Backward(v.Skips(a.Job)) {
			if sk.Reason.String() == a.Text {
				return sk.First
			}
		}
	}
	return 0
}

// heartbeats is the place of the jobs' heartbeat_url.
type heartbeats struct{}

func (heartbeats) every() time.Duration { return time.Second }

func (heartbeats) open(w *Writers) (sinks.Destination, error) {
	client, err := clientOf(&saltpeter.SearchAccess{})
	return &notify.Heartbeats{
		Client:  client,
		Failing: saltpeter.ParseJobProblems(marks{state: w.State}.Mark(saltpeter.ReaderHeartbeat).Problem),
		Address: func(job string) string {
			if st, ok := w.State.View().Job(job); ok {
				return st.Job.HeartbeatURL
			}
			return ""
		},
		OK: func(run string) bool {
			v := w.State.View()
			r, ok := v.RunByID(run)
			for ok && r.Attempt != nil && r.Attempt.Next != "" { // the last attempt decides
				r, ok = v.RunByID(r.Attempt.Next)
			}
			return ok && (r.Followed || r.State == saltpeter.RunOK && !v.Follows(fsm.CodeRules3))
		},
	}, err
}

func (w *Writers) composer() *notify.Composer {
	return &notify.Composer{Cluster: w.Cluster, Name: func() string { return w.State.View().Settings().ClusterName }, Page: w.Page, Runs: wrong{w.State}, Outputs: w.Outputs}
}

// wrong finds the machines on which a run went wrong.
type wrong struct{ state *fsm.Store }

func (w wrong) Retries(run uint64) int {
	if r, ok := w.state.View().Run(run); ok && r.Attempt != nil {
		return r.Attempt.Number
	}
	return 0
}

func (w wrong) Wrong(run uint64, most int) (first []saltpeter.Target) {
	w.state.View().TargetsOf(run, 0, func(t saltpeter.Target) bool {
		if index.IsFailure(t.State) {
			first = append(first, t)
		}
		return len(first) < most
	})
	return first
}
