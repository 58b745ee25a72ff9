package notify

import (
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/sinks"
)

// Intervals and limits of a Channel.
const (
	// MinInterval is the minimum time between two messages on one channel.
	MinInterval = 10 * time.Second

	repeatInterval = time.Minute

	minRetryDelay     = time.Second
	maxRetryDelay     = time.Minute
	maxRequestedDelay = 15 * time.Minute // longest retry delay that a receiver may request
	maxEventAge       = 24 * time.Hour

	maxResolvedAlerts = 10_000 // limit on the resolved alerts that are repeated

	// probeAfterFailures is the number of failed attempts before a short notice is sent in place of the message. The
	// notice tests whether the receiver or the message is at fault.
	probeAfterFailures = 5
	// outageGracePeriod is how long a message is retried unchanged while the receiver seems to be down. After that, the
	// message itself is suspected of causing the errors. Without this limit, one bad message would hold up all later
	// ones.
	outageGracePeriod = 15 * time.Minute
)

// Sender sends a message to a receiver, such as a mail server or a webhook.
type Sender interface {
	Send(ctx context.Context, m *Message) error
}

// RejectionError is the error that a Sender returns when the receiver understood the request but rejected the message.
type RejectionError struct {
	Err error
	// Content is true if the receiver rejected this message's content, and may accept a different message.
	Content bool
	// Wait is the delay before the next attempt that the receiver requested, or 0.
	Wait time.Duration

	unavailable bool // the receiver, or a proxy in front of it, reported an outage
}

func (r *RejectionError) Error() string { return r.Err.Error() }

// Unwrap returns the underlying error.
func (r *RejectionError) Unwrap() error { return r.Err }

// Channel is a sinks.Destination that sends notifications. Name, Sender and Composer are required.
type Channel struct {
	Name     string
	Sender   Sender
	Composer *Composer
	// OutputOnly makes the channel deliver output events, instead of all other events.
	OutputOnly bool
	// Active and Ended are set only for a Sender whose alerts must be repeated, such as Alertmanager. Active returns
	// the alerts that are still open. Ended returns the most recently resolved alerts, and is called once after this
	// node becomes the leader.
	Active, Ended func() []sinks.Record

	lastRepeat time.Time
	resolved   []sinks.Record // recently resolved alerts, which are still repeated
}

// Wants implements sinks.Destination. It reports whether the event is addressed to this channel.
func (c *Channel) Wants(e *saltpeter.Event) bool {
	isOutput := e.Type == saltpeter.EventOutput
	return isOutput == c.OutputOnly && slices.Contains(e.Channels, c.Name)
}

// Bring implements sinks.Destination. It combines the events into one message and sends it. If c.OutputOnly is set, it
// sends one message per run instead, with the run's output.
//
// It retries with backoff until the events are a day old. If the receiver rejects a message, Bring shortens or splits
// the message.
func (c *Channel) Bring(ctx context.Context, events []sinks.Record, reporter sinks.StatusReporter) error {
	if c.OutputOnly {
		return c.sendOutputs(ctx, events, reporter)
	}
	for i := range events {
		if c.Active != nil && events[i].Type == saltpeter.EventAlertEnded {
			c.resolved = append(c.resolved, events[i])
		}
	}
	return c.sendAsOneMessage(ctx, events, reporter)
}

func (c *Channel) sendAsOneMessage(ctx context.Context, events []sinks.Record, reporter sinks.StatusReporter) error {
	d := &messageDelivery{channel: c, reporter: reporter, attempts: 1, retryDelay: minRetryDelay}
	d.outageGraceEnd = time.Now().Add(outageGracePeriod)
	d.restartAsOneMessage(events)
	return d.sendAll(ctx)
}

// Keep implements sinks.BackgroundWorker. It resends the open and recently resolved alerts once per repeatInterval. It
// does nothing if c.Active is nil.
func (c *Channel) Keep(ctx context.Context, _ sinks.StatusReporter) sinks.WorkStatus {
	if c.Active == nil {
		return sinks.WorkStatus{}
	}
	if wait := repeatInterval - time.Since(c.lastRepeat); wait > 0 {
		return sinks.WorkStatus{Again: wait}
	}
	if c.lastRepeat.IsZero() {
		c.resolved = append(c.Ended(), c.resolved...)
	}
	c.resolved = slices.DeleteFunc(c.resolved, func(r sinks.Record) bool {
		return time.Since(time.UnixMilli(r.Millis)) >= alertTTL
	})
	if excess := len(c.resolved) - maxResolvedAlerts; excess > 0 {
		c.resolved = c.resolved[excess:]
	}
	if events := slices.Concat(c.resolved, c.Active()); len(events) > 0 {
		// Keep only the latest changes, because an alert that has reopened must not be sent as resolved.
		changes := latestChangePerJobOrAlert(c.Composer.compose(events).Changes)
		c.resendAlerts(ctx, changes)
	}
	c.lastRepeat = time.Now()
	return sinks.WorkStatus{Again: repeatInterval}
}

// resendAlerts sends alerts again so that they don't expire at the receiver. A message whose content is rejected is
// split, so that one bad alert does not hold back the others.
//
// Other errors are ignored: regular deliveries report them, and the alerts are resent a minute later.
func (c *Channel) resendAlerts(ctx context.Context, changes []Change) {
	parts := [][]Change{changes}
	splits := 0
	for len(parts) > 0 {
		part := parts[0]
		parts = parts[1:]
		err := c.Sender.Send(ctx, c.Composer.newMessage(part))
		if isContentRejection(err) && len(part) > 1 && splits < maxSplits {
			half := len(part) / 2
			parts = slices.Insert(parts, 0, part[:half], part[half:])
			splits++
		}
	}
}
