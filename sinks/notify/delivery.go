package notify

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/sinks"
)

const (
	// maxSplits limits how often one message is halved, so that a receiver that only accepts short messages is not
	// flooded when thousands of jobs fail.
	maxSplits = 63
	// fewChanges is the size up to which a refused message is split before the machines' output is removed from it.
	fewChanges = 5
)

// delivery sends the events of one call of Channel.Bring, in order.
//
// A receiver may refuse a message for its length or for a word in it. The message is then shortened as long as it
// still names every change, and otherwise split in halves. If a single change is refused in every form, a notice is
// sent in its place. A notice that arrives proves that the receiver works, so the change is dropped. If the notice is
// refused too, nothing is dropped, and the remaining events are retried as one message.
type delivery struct {
	channel *Channel
	report  sinks.StatusReporter

	parts         [][]sinks.Record // the events still to send; each part is one message
	splits        int
	receiverWorks bool // a notice has arrived
	tries         int
	pause         time.Duration // before the next retry

	// The state of parts[0].
	message         *Message
	form            int
	formAfterNotice int
	noticeArrived   bool
	refusalErr      error
}

// run returns when every event is delivered or dropped. Its only error is that of ctx.
func (d *delivery) run(ctx context.Context) error {
	for len(d.parts) > 0 {
		if d.form == notice && d.isRefusalConfirmed() {
			d.dropPart()
			continue
		}
		err := d.channel.Sender.Send(ctx, d.channel.Composer.in(d.message, d.form))
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if d.advance(err) {
			continue
		}
		d.report.Problem(err.Error())
		d.dropExpired(err)
		if len(d.parts) > 0 && !sleep.For(ctx, max(d.pause, requestedWait(err))) {
			return ctx.Err()
		}
		d.tries++
		d.pause = min(2*d.pause, retryMost)
	}
	return nil
}

// advance chooses what to send after an attempt that returned err. It reports whether that can be sent at once.
func (d *delivery) advance(err error) bool {
	switch {
	case err == nil && d.form == notice:
		d.receiverWorks, d.noticeArrived = true, true
		d.form = d.formAfterNotice
	case err == nil && d.form == title && len(d.parts[0]) > 1: // it only counted the changes
		d.dropPart()
	case err == nil:
		d.setParts(d.parts[1:])
	case requestedWait(err) > 0: // the receiver is busy, whatever it is sent
		return false
	case d.form == notice:
		d.rejoin()
		return false
	case d.receiverWorks || isContentRefusal(err):
		d.refusalErr = err
		d.reduce()
	case d.tries%doubtAfter == 0:
		d.refusalErr = err
		d.form, d.formAfterNotice = notice, whole
		d.tries++
	default:
		return false
	}
	return true
}

// reduce replaces the refused message with a shorter form, its two halves, or the notice.
func (d *delivery) reduce() {
	d.form++
	d.formAfterNotice = notice
	if d.channel.Active != nil { // a shorter message would lack alerts
		d.form = notice
	}
	part := d.parts[0]
	if len(part) == 1 || d.splits == maxSplits || d.isFormSufficient() {
		return
	}
	d.splits++
	half := len(part) / 2
	d.setParts(slices.Replace(d.parts, 0, 1, part[:half], part[half:]))
}

// isFormSufficient reports whether the current form of a message with several changes is better than splitting it.
func (d *delivery) isFormSufficient() bool {
	changes := d.message.Changes
	if d.form > titles || (d.form == titles && len(changes) <= fewChanges) {
		return false
	}
	short := d.channel.Composer.in(d.message, d.form)
	isOmitted := func(c Change) bool { return !strings.Contains(short.Text, c.Title) }
	return short.LeftOut == 0 && !slices.ContainsFunc(changes, isOmitted)
}

// isRefusalConfirmed reports whether the current part can be dropped without a further notice. An earlier part's notice
// is not enough after an error that may also mean that the receiver went down.
func (d *delivery) isRefusalConfirmed() bool {
	return d.noticeArrived || (d.receiverWorks && isContentRefusal(d.refusalErr))
}

// dropPart reports the events of the current part as refused, and continues with the next part.
func (d *delivery) dropPart() {
	for i := range d.parts[0] {
		d.report.Refused(d.parts[0][i].Seq, fmt.Sprintf("%q was refused: %v", d.message.Title, d.refusalErr))
	}
	d.setParts(d.parts[1:])
}

// dropExpired drops the events that are a day old. err is the last attempt's error.
func (d *delivery) dropExpired(err error) {
	events := slices.Concat(d.parts...)
	count := len(events)
	events = slices.DeleteFunc(events, func(r sinks.Record) bool {
		expired := time.Since(time.UnixMilli(r.Millis)) >= giveUp
		if expired {
			d.report.Refused(r.Seq, "not delivered within a day: "+err.Error())
		}
		return expired
	})
	if len(events) < count {
		d.restart(events)
	}
}

// rejoin starts over with one message for all remaining events.
func (d *delivery) rejoin() {
	if d.splits > 0 {
		d.restart(slices.Concat(d.parts...))
		return
	}
	d.form, d.receiverWorks, d.noticeArrived = whole, false, false // composing the same message again is costly
}

// restart makes one message of events, and forgets what was learned about the receiver.
func (d *delivery) restart(events []sinks.Record) {
	d.splits, d.receiverWorks = 0, false
	if len(events) == 0 {
		d.setParts(nil)
		return
	}
	d.setParts([][]sinks.Record{events})
}

// setParts replaces the parts still to send, and composes the first one's message.
func (d *delivery) setParts(parts [][]sinks.Record) {
	d.parts = parts
	d.form, d.noticeArrived = whole, false
	if len(parts) > 0 {
		d.message = d.channel.Composer.message(parts[0])
	}
}

// isContentRefusal reports whether the receiver refused this message, but may accept another.
func isContentRefusal(err error) bool {
	refusal, ok := errors.AsType[*Refusal](err)
	return ok && refusal.Content
}

// requestedWait returns the pause that the receiver asked for, at most waitMost, or 0.
func requestedWait(err error) time.Duration {
	if refusal, ok := errors.AsType[*Refusal](err); ok {
		return min(refusal.Wait, waitMost)
	}
	return 0
}
