package notify

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/sinks"
)

// Intervals and limits of a Channel.
const (
	// MinInterval is the minimum time between two messages on one channel.
	MinInterval = 10 * time.Second

	// repeatInterval is how often active alerts are sent again. Some receivers, such as Alertmanager, let an alert
	// expire unless it is repeated.
	repeatInterval = time.Minute
	// maxResolvedAlerts limits how many resolved alerts a Channel keeps resending.
	maxResolvedAlerts = 10_000

	// minRetryDelay is the pause after the first failure to send a message. It doubles after each further failure.
	minRetryDelay = time.Second
	// maxRetryDelay is the longest pause between two attempts, unless the receiver requests a longer one.
	maxRetryDelay = time.Minute
	// maxRequestedDelay caps the retry delay that a receiver can ask for, as with a Retry-After header.
	maxRequestedDelay = 15 * time.Minute
	// maxEventAge is the age at which an undelivered event is dropped.
	maxEventAge = 24 * time.Hour

	// probeAfterFailures is how many times a delivery must fail before the receiver gets a short test message. The test
	// shows whether the problem is the receiver or the original message.
	probeAfterFailures = 5
	// outageGracePeriod is how long a message is retried unchanged while the receiver seems to be down. After that, the
	// message itself is suspected of causing the errors. Without this limit, one bad message would hold up the later
	// ones about its job for a day.
	outageGracePeriod = 15 * time.Minute
)

// Sender sends a message to a receiver, such as a mail server or a webhook.
type Sender interface {
	Send(ctx context.Context, m *Message) error
}

// RejectionError is the error that a Sender returns when the receiver understood the request but rejected the message.
type RejectionError struct {
	Err error
	// IsAboutContent is true if the receiver rejected this message's content, and may accept a different message.
	IsAboutContent bool
	// RetryAfter is how long the receiver asked the sender to wait before the next attempt, or 0.
	RetryAfter time.Duration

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
	// OutputOnly makes the channel deliver only the output of runs. If it is false, the channel delivers everything
	// except that output.
	OutputOnly bool
	// OpenAlerts returns the alerts that are still open, and ResolvedAlerts returns the most recently resolved ones.
	// Set both only if the receiver needs alerts to be resent periodically, as Alertmanager does. ResolvedAlerts is
	// called only once, after this node becomes the leader.
	OpenAlerts, ResolvedAlerts func() []sinks.Record
	// Concurrent lets Deliver return while a slow message is still being delivered. Sender must then be safe for
	// concurrent use, OpenAlerts must be nil, and the caller must keep calling DoDueWork, and finally Wait.
	Concurrent bool

	nextRepeat time.Time
	resolved   []sinks.Record // recently resolved alerts, which are still being resent
	// expired is the last message that was dropped after a day, or nil if the receiver has accepted anything since.
	expired *Message
	problem string // why the receiver counts as failing between deliveries, or ""
	// isReceiverBusy is true if the last attempt has failed in a way in which any message would.
	isReceiverBusy atomic.Bool

	deliveries       []*backgroundDelivery // oldest first
	hasEndedDelivery bool
	waiting          [][]sinks.Record // the messages that have not started, oldest first
}

// Wants implements sinks.Destination. It reports whether the event is addressed to this channel.
func (c *Channel) Wants(e *model.Event) bool {
	isOutput := e.Type == model.EventOutput
	return isOutput == c.OutputOnly && slices.Contains(e.Channels, c.Name)
}

// Deliver implements sinks.Destination. It sends the events as one message, or as one message per run if c.OutputOnly
// is set.
//
// If delivery fails, it retries until the events are a day old. If the receiver rejects a message, Deliver shortens or
// splits the message.
func (c *Channel) Deliver(ctx context.Context, events []sinks.Record, reporter sinks.StatusReporter) error {
	if c.OutputOnly {
		return c.sendOutputs(ctx, events, reporter)
	}

	// Remember the resolved alerts, so that DoDueWork can resend them.
	for i := range events {
		if c.OpenAlerts != nil && events[i].Type == model.EventAlertEnded {
			c.resolved = append(c.resolved, events[i])
		}
	}
	return c.sendAsOneMessage(ctx, events, reporter)
}

func (c *Channel) sendAsOneMessage(ctx context.Context, events []sinks.Record, reporter sinks.StatusReporter) error {
	if c.Concurrent {
		return c.sendInBackground(ctx, events, reporter)
	}
	d := &messageDelivery{channel: c, reporter: reporter, attempts: 1, retryDelay: minRetryDelay}
	d.outageGraceEnd = time.Now().Add(outageGracePeriod)
	d.restartAsOneMessage(events) // queues the first message
	return d.sendAll(ctx)
}

// DoDueWork implements sinks.Destination. Once per repeatInterval, it does whichever of these applies:
//   - It resends the alerts that are open or were recently resolved, if c.Active is set.
//   - It retries the mails that the server has deferred.
//   - It sends a notice about an expired message. The channel counts as failing until the receiver accepts one.
//
// The returned status says when to call DoDueWork again.
func (c *Channel) DoDueWork(ctx context.Context, reporter sinks.StatusReporter) sinks.PendingWork {
	c.advanceDeliveries(ctx, reporter)
	email, _ := c.Sender.(*Email)
	hasDeferredMail := email != nil && email.hasDeferredMail()
	if c.OpenAlerts == nil && c.expired == nil && !hasDeferredMail {
		return c.status(0)
	}
	if wait := time.Until(c.nextRepeat); wait > 0 {
		return c.status(wait)
	}

	if c.Concurrent {
		if !slices.ContainsFunc(c.deliveries, func(d *backgroundDelivery) bool { return d.events == nil }) {
			c.startDelivery(ctx, nil)
		}
		c.nextRepeat = time.Now().Add(repeatInterval)
		return c.status(repeatInterval)
	}

	if hasDeferredMail {
		email.retryDeferred(ctx)
	}
	var err error
	wait := repeatInterval
	if c.OpenAlerts != nil {
		err = c.resendAlerts(ctx, c.alertsToResend())
	}
	if err != nil {
		wait = MinInterval // otherwise a single failure would count as a minute of failures
	} else if c.expired != nil {
		err = c.Sender.Send(ctx, c.Composer.newRejectionNotice(c.expired))
	}

	if err == nil {
		c.clearProblem()
	} else {
		c.problem = err.Error()
	}
	c.nextRepeat = time.Now().Add(wait)
	return c.status(wait)
}

// status returns what the channel has pending. again is the delay until DoDueWork has work, or 0.
func (c *Channel) status(again time.Duration) sinks.PendingWork {
	status := sinks.PendingWork{NextDelay: again, Warning: cmp.Or(c.deliveryProblem(), c.problem)}
	if len(c.deliveries) > 0 {
		status.NextDelay = collectInterval
	}
	pending := c.pendingEvents()
	if email, ok := c.Sender.(*Email); ok {
		pending = append(pending, email.deferredEvents()...)
		status.Warning = cmp.Or(status.Warning, email.recipientProblem())
	}
	if len(pending) > 0 {
		status.OldestPendingSeq = slices.Min(pending)
	}
	return status
}

func (c *Channel) clearProblem() {
	c.expired = nil
	c.problem = ""
}

// alertsToResend returns the alerts that are open or were recently resolved.
func (c *Channel) alertsToResend() []Change {
	// Update the list of recently resolved alerts. The first call adds those from before this node became the leader.
	if c.nextRepeat.IsZero() {
		c.resolved = append(c.ResolvedAlerts(), c.resolved...)
	}
	// An instance that was down for longer has forgotten its alerts.
	c.resolved = slices.DeleteFunc(c.resolved, func(r sinks.Record) bool {
		return time.Since(time.UnixMilli(r.Millis)) >= alertTTL
	})
	if excess := len(c.resolved) - maxResolvedAlerts; excess > 0 {
		c.resolved = c.resolved[excess:]
	}

	events := slices.Concat(c.resolved, c.OpenAlerts())
	if len(events) == 0 {
		return nil
	}
	// Keep only the latest changes, because an alert that has reopened must not be sent as resolved.
	return latestChangePerJobOrAlert(c.Composer.compose(events).Changes)
}

// resendAlerts sends alerts again so that they don't expire at the receiver. It returns an error if the receiver
// accepted none of them.
func (c *Channel) resendAlerts(ctx context.Context, changes []Change) (err error) {
	if len(changes) == 0 {
		return nil
	}
	parts := [][]Change{changes}
	splits := 0
	anyAccepted := false
	for len(parts) > 0 {
		part := parts[0]
		parts = parts[1:]

		// Split a rejected message, so that one bad alert does not hold back the others.
		err = c.Sender.Send(ctx, c.Composer.newMessage(part))
		anyAccepted = anyAccepted || err == nil
		if isContentRejection(err) && len(part) > 1 && splits < maxSplits {
			half := len(part) / 2
			parts = slices.Insert(parts, 0, part[:half], part[half:])
			splits++
		}
	}
	if anyAccepted {
		return nil
	}
	return err
}
