package delivery

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/fileutil"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/internal/text/units"
	"github.com/syscollective/saltpeter/sinks"
	"github.com/syscollective/saltpeter/sinks/notify"
)

const (
	leaderPollInterval = time.Second
	// outageDelay is how long a node must run without a leader before it reports that.
	outageDelay = time.Minute
)

// OutageReporter notifies the cluster's channels when this node has no leader, and when that ends. Nothing can be
// committed then, so it sends the messages directly. All exported fields are required.
type OutageReporter struct {
	Forwarder *EventForwarder
	IsMember  bool // false before the node has joined a cluster, and after its removal
	HasLeader func() bool
	// StateFile holds the outage while it lasts, so that a restart neither repeats the alert nor forgets to end it.
	StateFile string

	mu sync.Mutex // guards StateFile, and each outage's Notified and end
}

// outage is a period without a leader.
type outage struct {
	Since    time.Time `json:"since"`
	Notified []string  `json:"notified"` // the channels that have received the alert
	// Settings are the cluster's when the outage was detected. After a restart, the state may not have them yet.
	Settings model.Settings `json:"settings"`

	end *sinks.Record // nil while the outage lasts
}

// Run reports outages until ctx is done.
func (r *OutageReporter) Run(ctx context.Context) error {
	var deliveries sync.WaitGroup
	defer deliveries.Wait()

	current := &outage{}
	if text, err := os.ReadFile(r.StateFile); err != nil || json.Unmarshal(text, current) != nil {
		current = r.waitForOutage(ctx)
	}
	for current != nil {
		// The next outage cancels this one's deliveries, because a delayed recovery would be wrong by then.
		deliveryCtx, cancel := context.WithCancel(ctx)
		r.reportOutage(deliveryCtx, current, &deliveries)
		current = r.waitForOutage(ctx)
		cancel()
		deliveries.Wait()
	}
	return nil
}

// waitForOutage returns the next outage once it has lasted for outageDelay, or nil if ctx is done first.
func (r *OutageReporter) waitForOutage(ctx context.Context) *outage {
	// Count the polls instead of reading the clock, because a suspended process couldn't have seen its leader.
	var elapsed time.Duration
	for sleep.For(ctx, leaderPollInterval) {
		elapsed += leaderPollInterval
		if !r.IsMember || r.HasLeader() {
			elapsed = 0
		}
		if elapsed >= outageDelay {
			return &outage{Since: time.Now().Add(-elapsed), Settings: *r.Forwarder.State.View().Settings()}
		}
	}
	return nil
}

// reportOutage starts a delivery to each of the cluster's channels. It returns when the outage ends or ctx is done.
func (r *OutageReporter) reportOutage(ctx context.Context, o *outage, deliveries *sync.WaitGroup) {
	w := r.Forwarder
	openCtx, endOutage := context.WithCancel(ctx)
	defer endOutage()
	for _, name := range slices.Compact(slices.Sorted(slices.Values(o.Settings.Notify))) {
		deliveries.Go(func() { r.deliver(ctx, openCtx, o, name) })
	}

	for r.IsMember && !r.HasLeader() {
		if !sleep.For(ctx, leaderPollInterval) {
			return
		}
	}
	duration := units.FormatRoundedDuration(time.Since(o.Since))
	text := fmt.Sprintf("Node %s has a leader again, after %s", w.NodeName, duration)
	if !r.IsMember {
		text = fmt.Sprintf("Node %s, which had no leader, is no longer a member of the cluster", w.NodeName)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	o.end = new(r.newRecord(o, model.EventAlertEnded, time.Now(), text))
	_ = os.Remove(r.StateFile) // there is no file if no channel was notified
}

// deliver sends an outage's alert and its end to one channel. openCtx is done when the outage has ended.
func (r *OutageReporter) deliver(ctx, openCtx context.Context, o *outage, name string) {
	w := r.Forwarder
	channel, reporter := w.openDirectChannel(&o.Settings, name)
	if channel == nil {
		return
	}

	text := fmt.Sprintf("Node %s has had no leader since %s. The other nodes may be working; if not, no job starts",
		w.NodeName, o.Since.UTC().Format("15:04 UTC"))
	alert := []sinks.Record{r.newRecord(o, model.EventAlertRaised, o.Since.Add(outageDelay), text)}
	if channel.OpenAlerts != nil {
		// Resend only this alert. The replicated ones may have ended by now.
		channel.OpenAlerts = func() []sinks.Record { return alert }
		channel.ResolvedAlerts = func() []sinks.Record { return nil }
	}

	r.mu.Lock()
	isNotified := slices.Contains(o.Notified, name)
	r.mu.Unlock()
	if !isNotified && openCtx.Err() == nil && channel.Deliver(openCtx, alert, reporter) == nil {
		isNotified = true
		r.saveNotified(o, name)
	}
	for openCtx.Err() == nil {
		channel.DoDueWork(openCtx, reporter)
		sleep.For(openCtx, leaderPollInterval)
	}
	if ctx.Err() != nil {
		return
	}

	// If the alert couldn't be delivered in time, it shares a message with its end.
	if isNotified {
		alert = nil
	}
	_ = channel.Deliver(ctx, append(alert, *o.end), reporter) // fails only if ctx is done
}

// saveNotified records that a channel has received the outage's alert.
func (r *OutageReporter) saveNotified(o *outage, channel string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if o.end != nil {
		return
	}
	o.Notified = append(o.Notified, channel)
	text, err := json.Marshal(o)
	if err == nil {
		err = fileutil.WriteAtomic(r.StateFile, text)
	}
	if err != nil {
		r.Forwarder.Log.Warn("failed to save the outage, so a restart would report it again", "err", err)
	}
}

func (r *OutageReporter) newRecord(o *outage, eventType model.EventType, at time.Time, text string) sinks.Record {
	return r.Forwarder.newNodeRecord(model.AlertLeader, eventType, o.Since, at, text)
}

// newNodeRecord returns an event about this node that is in no change feed.
func (w *EventForwarder) newNodeRecord(
	kind model.AlertKind, eventType model.EventType, since, at time.Time, text string,
) sinks.Record {
	return sinks.Record{
		Encoded:     fmt.Append(nil, w.NodeName, eventType, since.UnixMilli()), // determines the message's ID
		Type:        eventType,
		Millis:      at.UnixMilli(),
		SinceMillis: since.UnixMilli(),
		State:       string(kind),
		Name:        w.NodeName,
		Text:        text,
	}
}

// openDirectChannel returns a channel for such events, or nil if it can't be opened. The reporter logs its problems.
func (w *EventForwarder) openDirectChannel(
	settings *model.Settings, name string,
) (*notify.Channel, sinks.StatusReporter) {
	warn := func(text string) { w.Log.Warn("failed to report an outage", "channel", name, "problem", text) }
	reporter := sinks.StatusReporter{OnBlocked: warn, OnRejected: func(_ uint64, text string) { warn(text) }}
	config := channelConfigForFeedReader(settings, model.ReaderOfChannel(name))
	if config == nil {
		return nil, reporter
	}
	destination, err := config.open(w)
	if err != nil {
		warn(err.Error())
		return nil, reporter
	}
	channel := destination.(*notify.Channel)
	channel.Concurrent = false // callers need to know when a message has arrived
	channel.Composer.ClusterName = func() string { return settings.ClusterName }
	return channel, reporter
}
