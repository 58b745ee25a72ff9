package notify

import (
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/sinks"
)

// Times of a Channel.
const (
	// Every is the least time between two messages of a channel.
	Every = 10 * time.Second

	repeatEvery = time.Minute

	retryFirst = time.Second
	retryMost  = time.Minute
	waitMost   = 15 * time.Minute // that a receiver may ask for
	giveUp     = 24 * time.Hour

	maxOver = 10_000 // alerts that have ended and are repeated

	doubtAfter = 5 // failures after which it may be the message that the receiver can't take
)

// Sender brings a message to where people read it.
type Sender interface {
	Send(ctx context.Context, m *Message) error
}

// Refusal is the error of a receiver that understood, and took the message not.
type Refusal struct {
	Err     error
	Content bool          // it may take another one
	Wait    time.Duration // for which it asks
}

func (r *Refusal) Error() string { return r.Err.Error() }

// Unwrap gives the error itself.
func (r *Refusal) Unwrap() error { return r.Err }

// Channel is a sinks.Destination that tells people. All fields are required.
type Channel struct {
	Name     string
	Sender   Sender
	Composer *Composer
	// Active gives what is not over, for a Sender that wants to hear of it again and again; nil for others. Ended gives what was over last when
	// this node began to lead.
	Active, Ended func() []sinks.Record

	repeated time.Time
	over     []sinks.Record // the last alerts that have ended
}

// Keep implements sinks.BackgroundWorker.
func (c *Channel) Keep(ctx context.Context, _ sinks.StatusReporter) sinks.Kept {
	if c.Active == nil {
		return sinks.Kept{}
	}
	if wait := repeatEvery - time.Since(c.repeated); wait > 0 {
		return sinks.Kept{Again: wait}
	}
	if c.repeated.IsZero() {
		c.over = append(c.Ended(), c.over...)
	}
	c.over = slices.DeleteFunc(c.over, func(r sinks.Record) bool { return time.Since(time.UnixMilli(r.Millis)) >= alertLife })
	c.over = c.over[max(len(c.over)-maxOver, 0):]
	if events := slices.Concat(c.over, c.Active()); len(events) > 0 {
		c.repeat(ctx, latest(c.Composer.message(events).Changes)) // what is wrong again is not over
	}
	c.repeated = time.Now()
	return sinks.Kept{Again: repeatEvery}
}

// repeat sends changes again, and splits them if the receiver refuses their content, so that one refused alert doesn't
// let the others expire. It ignores other errors: Bring reports them, and the next repetition follows in a minute.
func (c *Channel) repeat(ctx context.Context, changes []Change) {
	parts := [][]Change{changes}
	for splits := 0; len(parts) > 0; {
		part := parts[0]
		parts = parts[1:]
		err := c.Sender.Send(ctx, c.Composer.of(part))
		if isContentRefusal(err) && len(part) > 1 && splits < maxSplits {
			parts = slices.Insert(parts, 0, part[:len(part)/2], part[len(part)/2:])
			splits++
		}
	}
}

// Wants implements sinks.Destination.
func (c *Channel) Wants(e *saltpeter.Event) bool { return slices.Contains(e.Channels, c.Name) }

// Bring implements sinks.Destination. It sends one message for all events, and retries with growing pauses until the message
// has arrived or its events are a day old. See delivery for messages that the receiver refuses.
func (c *Channel) Bring(ctx context.Context, events []sinks.Record, tell sinks.StatusReporter) error {
	for i := range events {
		if c.Active != nil && events[i].Type == saltpeter.EventAlertEnded {
			c.over = append(c.over, events[i])
		}
	}
	d := &delivery{channel: c, report: tell, tries: 1, pause: retryFirst}
	d.restart(events)
	return d.run(ctx)
}
