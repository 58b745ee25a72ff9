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
	// maxSmallMessageChanges is the size up to which a rejected message is split before command output is removed from
	// it.
	maxSmallMessageChanges = 5
)

// delivery sends the events of one call of Channel.Bring, in order.
//
// A receiver may reject a message because of its length or a word in it. The message is then shortened as long as it
// still names every change, and otherwise split in half. If a single change is rejected in every form, a notice is sent
// instead. A delivered notice proves that the receiver works, so the change is dropped. If the notice is rejected too,
// nothing is dropped, and the remaining events are retried as one message.
type delivery struct {
	channel  *Channel
	reporter sinks.StatusReporter

	parts         [][]sinks.Record // the events still to send; each part is one message
	splits        int
	receiverWorks bool // a notice has been delivered
	attempts      int
	retryDelay    time.Duration

	// The remaining fields describe the message for parts[0].
	message         *Message
	form            int
	formAfterNotice int
	noticeDelivered bool
	rejectionErr    error
}

// run returns when every event has been delivered or dropped. It returns an error only if ctx is done.
func (d *delivery) run(ctx context.Context) error {
	for len(d.parts) > 0 {
		if d.form == formNotice && d.isRejectionConfirmed() {
			d.dropPart()
			continue
		}
		err := d.channel.Sender.Send(ctx, d.channel.Composer.inForm(d.message, d.form))
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if d.advance(err) {
			continue
		}
		d.reporter.Problem(err.Error())
		d.dropExpired(err)
		if len(d.parts) > 0 && !sleep.For(ctx, max(d.retryDelay, requestedDelay(err))) {
			return ctx.Err()
		}
		d.attempts++
		d.retryDelay = min(2*d.retryDelay, maxRetryDelay)
	}
	return nil
}

// advance chooses what to send after an attempt that returned err. It reports whether the next attempt can be made
// immediately.
func (d *delivery) advance(err error) bool {
	switch {
	case err == nil && d.form == formNotice:
		d.receiverWorks = true
		d.noticeDelivered = true
		d.form = d.formAfterNotice
	case err == nil && d.form == formTitleOnly && len(d.parts[0]) > 1:
		// The title only counted the changes, without naming them.
		d.dropPart()
	case err == nil:
		d.setParts(d.parts[1:])
	case requestedDelay(err) > 0: // the receiver is busy, regardless of the message
		return false
	case d.form == formNotice:
		d.mergeParts()
		return false
	case d.receiverWorks || isContentRejection(err):
		d.rejectionErr = err
		d.shrinkMessage()
	case d.attempts%probeAfterFailures == 0:
		d.rejectionErr = err
		d.form = formNotice
		d.formAfterNotice = formFull
		d.attempts++
	default:
		return false
	}
	return true
}

// shrinkMessage replaces the rejected message with a shorter form, its two halves, or the notice.
func (d *delivery) shrinkMessage() {
	d.form++
	d.formAfterNotice = formNotice
	if d.channel.Active != nil { // a shorter message would lack alerts
		d.form = formNotice
	}
	part := d.parts[0]
	if len(part) == 1 || d.splits == maxSplits || d.isFormSufficient() {
		return
	}
	d.splits++
	half := len(part) / 2
	d.setParts(slices.Replace(d.parts, 0, 1, part[:half], part[half:]))
}

// isFormSufficient reports whether a message with several changes should be sent in its current form instead of being
// split. That requires the form to name every change.
func (d *delivery) isFormSufficient() bool {
	changes := d.message.Changes
	if d.form > formNoOutput || (d.form == formNoOutput && len(changes) <= maxSmallMessageChanges) {
		return false
	}
	short := d.channel.Composer.inForm(d.message, d.form)
	isOmitted := func(c Change) bool { return !strings.Contains(short.Text, c.Title) }
	return short.LeftOut == 0 && !slices.ContainsFunc(changes, isOmitted)
}

// isRejectionConfirmed reports whether the current part can be dropped without sending another notice. The notice for
// an earlier part is not enough if the last error could also mean that the receiver went down.
func (d *delivery) isRejectionConfirmed() bool {
	return d.noticeDelivered || (d.receiverWorks && isContentRejection(d.rejectionErr))
}

// dropPart reports the events of the current part as rejected, and continues with the next part.
func (d *delivery) dropPart() {
	for i := range d.parts[0] {
		d.reporter.Refused(d.parts[0][i].Seq, fmt.Sprintf("%q was refused: %v", d.message.Title, d.rejectionErr))
	}
	d.setParts(d.parts[1:])
}

// dropExpired drops the events that are older than maxEventAge, and reports them with err, the last attempt's error.
func (d *delivery) dropExpired(err error) {
	events := slices.Concat(d.parts...)
	count := len(events)
	events = slices.DeleteFunc(events, func(r sinks.Record) bool {
		expired := time.Since(time.UnixMilli(r.Millis)) >= maxEventAge
		if expired {
			d.reporter.Refused(r.Seq, "not delivered within a day: "+err.Error())
		}
		return expired
	})
	if len(events) < count {
		d.restart(events)
	}
}

// mergeParts starts over with one message for all remaining events.
func (d *delivery) mergeParts() {
	if d.splits > 0 {
		d.restart(slices.Concat(d.parts...))
		return
	}
	// Reuse the message, because composing it again is expensive.
	d.form = formFull
	d.receiverWorks = false
	d.noticeDelivered = false
}

// restart starts over with one message for events, and forgets what was learned about the receiver.
func (d *delivery) restart(events []sinks.Record) {
	d.splits, d.receiverWorks = 0, false
	if len(events) == 0 {
		d.setParts(nil)
		return
	}
	d.setParts([][]sinks.Record{events})
}

// setParts replaces the parts still to send, and composes the message for the first part.
func (d *delivery) setParts(parts [][]sinks.Record) {
	d.parts = parts
	d.form, d.noticeDelivered = formFull, false
	if len(parts) > 0 {
		d.message = d.channel.Composer.compose(parts[0])
	}
}

// isContentRejection reports whether the receiver rejected this message, but may accept another.
func isContentRejection(err error) bool {
	rejection, ok := errors.AsType[*RejectionError](err)
	return ok && rejection.Content
}

// requestedDelay returns the retry delay that the receiver requested, capped at maxRequestedDelay, or 0 if there is
// none.
func requestedDelay(err error) time.Duration {
	if rejection, ok := errors.AsType[*RejectionError](err); ok {
		return min(rejection.Wait, maxRequestedDelay)
	}
	return 0
}
