package delivery

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/app/internal/secret"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/cache"
	"github.com/syscollective/saltpeter/internal/text/failure"
	"github.com/syscollective/saltpeter/sinks"
	"github.com/syscollective/saltpeter/sinks/notify"
)

// channelConfig is the destinationConfig of a notification channel, such as email or a webhook. Job output is delivered
// separately from all other events, so one channel can have two channelConfigs.
type channelConfig struct {
	encoded    string // the model.Channel as JSON, which makes it comparable
	outputOnly bool   // deliver job output, instead of all other events
	caVersion  cache.FileVersion
}

// channelConfigForFeedReader looks up a notification channel by the name of its change feed reader. It returns the
// channel's configuration, or nil if no channel has such a reader.
func channelConfigForFeedReader(settings *model.Settings, readerName string) destinationConfig {
	for i := range settings.Channels {
		c := &settings.Channels[i]
		isEventReader := readerName == model.ReaderOfChannel(c.Name)
		isOutputReader := c.AcceptsOutput() && readerName == model.OutputReaderOfChannel(c.Name)
		if !isEventReader && !isOutputReader {
			continue
		}
		if text, err := json.Marshal(c); err == nil {
			return channelConfig{
				encoded: string(text), outputOnly: isOutputReader, caVersion: cache.VersionOfFile(c.Access.CAFile),
			}
		}
	}
	return nil
}

func (channelConfig) minInterval() time.Duration { return notify.MinInterval }

func (c channelConfig) open(w *EventForwarder) (sinks.Destination, error) {
	var channel model.Channel
	if err := json.Unmarshal([]byte(c.encoded), &channel); err != nil {
		return nil, err
	}
	sender, err := w.newSender(&channel)
	if err != nil {
		return nil, err
	}

	out := &notify.Channel{
		Name:       channel.Name,
		Sender:     sender,
		Composer:   w.newMessageComposer(),
		OutputOnly: c.outputOnly,
		Concurrent: channel.Kind != model.ChannelAlertmanager, // its repeats must not overtake a message
	}
	if channel.Kind == model.ChannelAlertmanager {
		// Alertmanager expects alerts to be sent repeatedly. These callbacks list the open and the resolved ones.
		out.OpenAlerts = func() []sinks.Record { return w.activeAlertEvents(channel.Name) }
		out.ResolvedAlerts = func() []sinks.Record { return w.endedAlertEvents(channel.Name) }
	}
	return out, nil
}

// newSender returns the sender that delivers messages to a channel.
func (w *EventForwarder) newSender(c *model.Channel) (notify.Sender, error) {
	client, err := newHTTPClient(&c.Access)
	if err != nil {
		return nil, err
	}
	bearer := func(r *http.Request) error { return addCredentials(r, &c.Access, "Bearer") }

	switch c.Kind {
	case model.ChannelEmail:
		out := &notify.Email{
			Server:  c.Server,
			From:    cmp.Or(c.From, "saltpeter@"+w.NodeName),
			To:      c.To,
			User:    c.Access.User,
			Cluster: w.ClusterID,
			Password: func() (string, error) {
				return secret.Read("password", c.Access.PasswordFile, c.Access.PasswordEnv)
			},
			Log: w.Log,
		}
		if !c.DisableTLS { // Plain turns TLS off; otherwise use the same TLS settings as for HTTP
			out.TLS = client.Transport.(*http.Transport).TLSClientConfig
		}
		return out, nil
	case model.ChannelAlertmanager:
		return &notify.Alertmanager{
			Addresses: c.URLs, Client: client, Authorize: bearer, AddsKnownLabel: c.LabelsKnownFailures,
			ClusterID:  w.ClusterID,
			UpgradedAt: func() int64 { return w.State.View().Rules10Millis() },
		}, nil
	default: // model.ChannelWebhook; a since tag must keep newer kinds from this node (see CONTRIBUTING.md)
		webhookURL := func() (string, error) {
			if len(c.URLs) > 0 {
				return c.URLs[0], nil
			}
			return secret.Read("webhook", c.URLFile, c.URLEnv)
		}
		return &notify.Webhook{Client: client, Body: c.Body, Authorize: bearer, Address: webhookURL}, nil
	}
}

func (w *EventForwarder) newMessageComposer() *notify.Composer {
	return &notify.Composer{
		Cluster:     w.ClusterID,
		ClusterName: func() string { return w.State.View().Settings().ClusterName },
		PageURL:     w.PageURL,
		Runs:        runHistoryForNotifications{w.State},
		Outputs:     w.Outputs,
		HasLostVoters: func() bool {
			_, shrunkMillis := w.State.View().VoterCount()
			return shrunkMillis != 0
		},
		Targets: func(id string, first uint32, yield func(model.Target) bool) {
			view := w.State.View()
			if run, ok := view.RunByID(id); ok {
				view.TargetsOf(run.Num, first, yield)
			}
		},
		Target: func(job string, ref model.TargetRef) (model.Target, bool) {
			view := w.State.View()
			if run, ok := view.Run(ref.Run); !ok || run.Job != job { // a restore may have replaced the run
				return model.Target{}, false
			}
			return view.Target(ref)
		},
		LastSuccess: func(num uint64) (model.Target, bool) {
			view := w.State.View()
			if run, ok := view.Run(num); ok {
				return failure.FindLastSuccess(view, run)
			}
			return model.Target{}, false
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

// Retries returns the number of attempts that came before the run.
func (d runHistoryForNotifications) Retries(run uint64) int {
	if r, ok := d.state.View().Run(run); ok && r.Attempt != nil {
		return r.Attempt.Number
	}
	return 0
}

// FailedTargets returns up to limit failed targets of the run. The run's own come first, and then those of earlier
// attempts that were not retried, such as lost or killed ones.
func (d runHistoryForNotifications) FailedTargets(run uint64, limit int) (targets []model.Target) {
	view := d.state.View()
	last, ok := view.Run(run)
	if !ok {
		return nil
	}

	// The run's counts leave out the failures that another run has fixed in the meantime.
	remaining := last.CumulativeCounts()
	retried := make(map[string]bool)
	for _, attempt := range attemptsNewestFirst(view, last) {
		const firstIndex = 0
		view.TargetsOf(attempt.Num, firstIndex, func(t model.Target) bool {
			if len(targets) == limit {
				return false
			}
			if last.CountsAsFailure(t.State) && !retried[t.Machine] && remaining[t.State] > 0 {
				remaining[t.State]--
				targets = append(targets, t)
			}
			return true
		})
		if attempt.Cause == model.CauseRetry {
			for _, machine := range slices.Concat(attempt.Machines, attempt.Attempt.ReplacedMachines) {
				retried[machine] = true
			}
		}
	}
	return targets
}

// attemptsNewestFirst returns run, followed by its earlier attempts that are still in the history.
func attemptsNewestFirst(view *fsm.View, run *model.Run) []*model.Run {
	attempts := []*model.Run{run}
	for run.Cause == model.CauseRetry {
		previous, ok := view.RunByID(run.Parent)
		if !ok {
			break
		}
		attempts = append(attempts, previous)
		run = previous
	}
	return attempts
}
