package notify

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/sinks"
)

// With Channel.Concurrent, each message is delivered by a goroutine of its own. A message that is slow, or keeps
// failing, then holds up only the later events about its own jobs and alerts. Until it is done, the next leader would
// resume at its first event.

const (
	// maxHoldUp is how long a delivery may take before the next message starts beside it.
	maxHoldUp = 5 * time.Second
	// maxDeliveries and maxPendingEvents limit a channel's connections and memory. Beyond them, later events wait in
	// the change feed.
	maxDeliveries    = 8
	maxPendingEvents = 10_000
	// collectInterval is how often the results of the deliveries are collected.
	collectInterval = 500 * time.Millisecond
)

// backgroundDelivery is a goroutine that delivers one message, or does the work of Channel.DoDueWork.
type backgroundDelivery struct {
	events  []sinks.Record // nil for the work of Channel.DoDueWork
	started time.Time
	problem atomic.Pointer[string] // why the last attempt failed, or nil

	// The goroutine owns these fields until it closes done, except for channel.isReceiverBusy.
	done     chan struct{}
	channel  *Channel // a copy that is not Concurrent
	refusals map[uint64]string
}

// sendInBackground queues a message. It returns when the message is delivered, or else after maxHoldUp, as soon as
// another one could start.
func (c *Channel) sendInBackground(ctx context.Context, events []sinks.Record, reporter sinks.StatusReporter) error {
	if last := len(c.waiting) - 1; last >= 0 && (!c.OutputOnly || last >= maxOutputMessages) {
		c.waiting[last] = slices.Concat(c.waiting[last], events)
	} else {
		c.waiting = append(c.waiting, events)
	}

	for ctx.Err() == nil {
		c.advanceDeliveries(ctx, reporter)
		if len(c.deliveries) == 0 {
			return nil
		}
		newest := c.deliveries[len(c.deliveries)-1]
		isOverdue := newest.events == nil || time.Since(newest.started) >= maxHoldUp
		if isOverdue && c.canStartDelivery() && len(c.pendingEvents()) < maxPendingEvents {
			return nil
		}
		if problem := c.deliveryProblem(); problem != "" {
			reporter.OnBlocked(problem)
		}
		select {
		case <-ctx.Done():
		case <-newest.done:
		case <-time.After(collectInterval):
		}
	}
	return ctx.Err()
}

// advanceDeliveries collects the results of the deliveries that are done, and starts those of the waiting events that
// no longer have to follow another message.
func (c *Channel) advanceDeliveries(ctx context.Context, reporter sinks.StatusReporter) {
	if ctx.Err() != nil {
		return // a canceled delivery is still pending
	}
	blocked := map[subject]bool{}
	block := func(events []sinks.Record) {
		for i := range events {
			blocked[subjectOfEvent(&events[i])] = true
		}
	}
	c.deliveries = slices.DeleteFunc(c.deliveries, func(d *backgroundDelivery) bool {
		select {
		case <-d.done:
		default:
			block(d.events)
			return false
		}
		for seq, text := range d.refusals {
			reporter.OnRejected(seq, text)
		}
		c.expired = d.channel.expired
		c.problem = d.channel.problem
		c.hasEndedDelivery = true
		return ctx.Err() == nil
	})

	var waiting [][]sinks.Record
	for _, events := range c.waiting {
		held, free := partitionBySubject(events, blocked)
		block(events)
		if len(free) == 0 || !c.canStartDelivery() {
			waiting = append(waiting, events)
			continue
		}
		c.startDelivery(ctx, free)
		if len(held) > 0 {
			waiting = append(waiting, held)
		}
	}
	c.waiting = waiting
}

func (c *Channel) canStartDelivery() bool {
	isBusy := func(d *backgroundDelivery) bool { return d.channel.isReceiverBusy.Load() }
	return len(c.deliveries) < maxDeliveries && !slices.ContainsFunc(c.deliveries, isBusy)
}

// startDelivery starts a goroutine that sends the events as one message. Without events, it calls DoDueWork.
func (c *Channel) startDelivery(ctx context.Context, events []sinks.Record) {
	d := &backgroundDelivery{
		events: events, started: time.Now(), done: make(chan struct{}), refusals: map[uint64]string{},
		channel: &Channel{
			Sender: c.Sender, Composer: c.Composer, OutputOnly: c.OutputOnly, expired: c.expired, problem: c.problem,
		},
	}
	reporter := sinks.StatusReporter{
		OnBlocked:  func(text string) { d.problem.Store(&text) },
		OnRejected: func(seq uint64, text string) { d.refusals[seq] = text },
	}
	c.deliveries = append(c.deliveries, d)
	go func() {
		defer close(d.done)
		if events == nil {
			d.channel.DoDueWork(ctx, reporter)
		} else {
			_ = d.channel.sendAsOneMessage(ctx, events, reporter) // fails only if ctx is done
		}
	}()
}

// Wait waits for the goroutines of a Concurrent channel. They end when the context of Deliver and DoDueWork does.
func (c *Channel) Wait() {
	for _, d := range c.deliveries {
		<-d.done
	}
}

// deliveryProblem describes the oldest delivery that has failed or hangs, or returns "".
func (c *Channel) deliveryProblem() string {
	patience := maxHoldUp // until a delivery has ended, nothing shows that an earlier leader's problem is over
	if c.hasEndedDelivery {
		patience = sendTimeout
	}
	for _, d := range c.deliveries {
		if problem := d.problem.Load(); problem != nil {
			return *problem
		}
	}
	if len(c.deliveries) > 0 && time.Since(c.deliveries[0].started) >= patience {
		return "the receiver has not answered yet"
	}
	return ""
}

// pendingEvents returns the sequence numbers of the events that are waiting or being delivered.
func (c *Channel) pendingEvents() (seqs []uint64) {
	messages := slices.Clone(c.waiting)
	for _, d := range c.deliveries {
		messages = append(messages, d.events)
	}
	for _, events := range messages {
		for i := range events {
			seqs = append(seqs, events[i].Seq)
		}
	}
	return seqs
}

// subject is the job or the cluster alert that an event is about. Events with the same subject keep their order.
type subject struct{ job, kind, name string }

func subjectOfEvent(r *sinks.Record) subject {
	if r.Job != "" {
		return subject{job: r.Job}
	}
	return subject{kind: r.State, name: r.Name}
}

// partitionBySubject separates the events about the given subjects from the others.
func partitionBySubject(events []sinks.Record, subjects map[subject]bool) (matching, others []sinks.Record) {
	for i := range events {
		if subjects[subjectOfEvent(&events[i])] {
			matching = append(matching, events[i])
		} else {
			others = append(others, events[i])
		}
	}
	return matching, others
}
