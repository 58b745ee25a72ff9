package notify

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/sinks"
)

// A receiver may reject a message, for example for its length or a forbidden word. Delivery then tries these steps:
//   - Shorten the message, as long as the text still names every change (each event becomes one Change).
//   - Split the message in half.
//   - If even a single change is rejected at every length, send a "notice": a short "could not be delivered" message.
//
// An accepted notice proves that the receiver works, so the rejected change is dropped. After a rejected notice,
// nothing is dropped, and all remaining events are retried as one message.
//
// The forms of a message are, in ascending order: formFull, formBrief, formNoOutput, formTitleOnly and formNotice. Each
// is shorter than the one before.

const (
	// maxSplits limits how many times the messages of one delivery are split in half. Without a limit, thousands of
	// failing jobs could flood the receiver with short messages.
	maxSplits = 63
	// maxSmallMessageChanges decides how to shrink a message that a receiver keeps rejecting. A message with up to this
	// many changes is split, which preserves the command output. For a message with more changes, the sender first
	// tries removing the output.
	maxSmallMessageChanges = 5
)

// messageDelivery is the state of sending one batch of events to a channel, in order and with retries.
type messageDelivery struct {
	channel  *Channel
	reporter sinks.StatusReporter

	parts         [][]sinks.Record // the events still to send; each part is one message
	splits        int              // how often a message has been split in half
	receiverWorks bool             // the receiver has accepted a notice about any of the messages
	attempts      int              // starts at 1, and grows with each backoff and each test of the receiver
	retryDelay    time.Duration    // the next backoff
	// outageGraceEnd is the time until which a message is retried unchanged while the receiver seems to be down.
	outageGraceEnd time.Time

	// The remaining fields describe the message for parts[0].
	message *Message
	form    messageForm // the form to send next
	// formAfterNotice is the form to continue with if the receiver accepts a notice. It is formFull if the notice only
	// tests the receiver. It is formNotice if the notice is the last resort, and sendAll then drops the message.
	formAfterNotice messageForm
	noticeDelivered bool  // the receiver has accepted a notice about this message
	rejectionErr    error // the error with which the message last failed
}

// sendAll sends messages until every event has been delivered or dropped. It returns an error only if ctx is done.
func (d *messageDelivery) sendAll(ctx context.Context) error {
	for len(d.parts) > 0 {
		// Don't send a notice if it is already clear that the message must be dropped.
		if d.form == formNotice && d.isMessageAtFault() {
			d.dropRejectedMessage()
			continue
		}

		err := d.channel.Sender.Send(ctx, d.channel.Composer.shortenMessage(d.message, d.form))
		if ctx.Err() != nil {
			return ctx.Err()
		}
		d.channel.isReceiverBusy.Store(requestedRetryDelay(err) > 0)
		if err == nil {
			d.handleSuccess()
			continue
		}
		if retryNow := d.handleFailure(ctx, err); retryNow {
			continue
		}

		// Report the error, and back off before the next attempt.
		d.reporter.OnBlocked(err.Error())
		d.dropExpiredEvents(err)
		delay := max(d.retryDelay, requestedRetryDelay(err))
		if len(d.parts) > 0 && !sleep.For(ctx, delay) {
			return ctx.Err()
		}
		d.attempts++
		d.retryDelay = min(2*d.retryDelay, maxRetryDelay)
	}
	return nil
}

// handleSuccess chooses what to send next, after the receiver has accepted a message or a notice.
func (d *messageDelivery) handleSuccess() {
	d.channel.clearProblem()
	switch {
	case d.form == formNotice:
		if !d.receiverWorks { // the receiver is up, so a later outage gets a new grace period
			d.outageGraceEnd = time.Now().Add(outageGracePeriod)
		}
		d.receiverWorks = true
		d.noticeDelivered = true
		d.form = d.formAfterNotice
	case d.form == formTitleOnly && len(d.parts[0]) > 1:
		// The title only counted the changes without naming them, so they don't count as delivered.
		d.dropRejectedMessage()
	default:
		d.setPendingMessages(d.parts[1:])
	}
}

// handleFailure chooses what to send next, after an attempt has failed with err. It reports whether the next attempt
// can be made immediately.
func (d *messageDelivery) handleFailure(ctx context.Context, err error) (retryNow bool) {
	switch {
	case requestedRetryDelay(err) > 0:
		// The receiver is busy, regardless of the message.
		return false
	case d.form == formNotice:
		// Even the notice failed, so the receiver is at fault.
		d.recombineSplitMessages()
		return false
	case d.suggestsOutage(err) && time.Now().Before(d.outageGraceEnd):
		// Wait for the receiver to come back, and shorten nothing. Now and then, check that it is really down.
		return d.attempts%probeAfterFailures == 0 && d.sendEitherHalf(ctx)
	case d.receiverWorks || isContentRejection(err):
		// The message is at fault.
		d.rejectionErr = err
		d.shortenOrSplitMessage()
		return true
	case d.attempts%probeAfterFailures == 0:
		// The cause is still unclear. Send a notice to test the receiver, and then try the full message again.
		d.rejectionErr = err
		d.form = formNotice
		d.formAfterNotice = formFull
		d.attempts++ // so that the next failure doesn't cause another test
		return true
	default:
		return false
	}
}

// sendEitherHalf tries to send half of the current message's jobs and alerts on their own, and else the other half. If
// that works, it reports true, and the rest becomes the current message.
func (d *messageDelivery) sendEitherHalf(ctx context.Context) bool {
	events := d.parts[0]
	isInFirstHalf := map[subject]bool{}
	for i := range events {
		key := subjectOfEvent(&events[i])
		if _, isAssigned := isInFirstHalf[key]; !isAssigned {
			isInFirstHalf[key] = len(isInFirstHalf)%2 == 0
		}
	}
	if len(isInFirstHalf) < 2 {
		return false
	}

	half, rest := partitionBySubject(events, isInFirstHalf)
	for range 2 {
		if m := d.channel.Composer.compose(half); m == nil || d.channel.Sender.Send(ctx, m) == nil {
			d.setPendingMessages(slices.Replace(d.parts, 0, 1, rest))
			return true
		}
		half, rest = rest, half
	}
	return false
}

// suggestsOutage reports whether err suggests that the receiver is temporarily down. If so, the message should be
// retried unchanged.
func (d *messageDelivery) suggestsOutage(err error) bool {
	// When in doubt, keep retrying command output: it is less urgent than alerts, and loses more by being shortened.
	// For alerts, the receiver must have responded that it is unavailable.
	if d.channel.OutputOnly {
		return !isContentRejection(err)
	}
	rejection, ok := errors.AsType[*RejectionError](err)
	return ok && rejection.unavailable
}

// shortenOrSplitMessage makes a rejected message smaller for the next attempt. It either leaves out some detail, or
// splits the message in half.
func (d *messageDelivery) shortenOrSplitMessage() {
	needsEveryAlert := d.channel.OpenAlerts != nil // set only for a receiver such as Alertmanager
	if needsEveryAlert {
		d.form = formNotice // skip the shortened forms
	} else {
		d.form++
	}
	d.formAfterNotice = formNotice

	part := d.parts[0]
	cannotSplit := len(part) == 1 || d.splits == maxSplits
	if cannotSplit || d.canShortenWithoutSplitting() {
		return
	}

	// Split the message instead. Each half starts again at formFull.
	d.splits++
	half := len(part) / 2
	d.setPendingMessages(slices.Replace(d.parts, 0, 1, part[:half], part[half:]))
}

// canShortenWithoutSplitting reports whether the current message should be shortened instead of split in two. d.form
// selects the shorter version. That version is acceptable only if it still mentions every change.
func (d *messageDelivery) canShortenWithoutSplitting() bool {
	changes := d.message.Changes
	if d.form > formNoOutput { // the shorter forms don't list the changes
		return false
	}
	if d.form == formNoOutput && len(changes) <= maxSmallMessageChanges { // better to split it and keep the output
		return false
	}

	short := d.channel.Composer.shortenMessage(d.message, d.form)
	isOmitted := func(c Change) bool { return !strings.Contains(short.Text, c.Title) }
	return short.OmittedChanges == 0 && !slices.ContainsFunc(changes, isOmitted)
}

// isMessageAtFault reports whether delivery fails because of the current message, and not because of the receiver.
func (d *messageDelivery) isMessageAtFault() bool {
	// A notice about this message is enough. After a notice about an earlier message, the error must also show that
	// this message's content was rejected.
	return d.noticeDelivered || (d.receiverWorks && isContentRejection(d.rejectionErr))
}

// dropRejectedMessage reports the events of the current message as rejected, and moves on to the next message.
func (d *messageDelivery) dropRejectedMessage() {
	for i := range d.parts[0] {
		d.reporter.OnRejected(d.parts[0][i].Seq, fmt.Sprintf("%q was refused: %v", d.message.Title, d.rejectionErr))
	}
	d.setPendingMessages(d.parts[1:])
}

// dropExpiredEvents drops the events that are older than maxEventAge. It reports each as undelivered, giving err as the
// reason.
func (d *messageDelivery) dropExpiredEvents(err error) {
	events := slices.Concat(d.parts...)
	count := len(events)
	events = slices.DeleteFunc(events, func(r sinks.Record) bool {
		expired := time.Since(time.UnixMilli(r.Millis)) >= maxEventAge
		if expired {
			d.reporter.OnRejected(r.Seq, "not delivered within a day: "+err.Error())
		}
		return expired
	})
	if len(events) < count {
		d.channel.expired = d.message
		d.channel.problem = err.Error()
		d.restartAsOneMessage(events)
	}
}

// recombineSplitMessages undoes all splitting and shortening, so that the next attempt sends the remaining events as
// one message.
func (d *messageDelivery) recombineSplitMessages() {
	if d.splits > 0 {
		d.restartAsOneMessage(slices.Concat(d.parts...))
		return
	}

	// Nothing was split. Reuse the message, because composing it again is expensive.
	d.form = formFull
	d.receiverWorks = false
	d.noticeDelivered = false
}

// restartAsOneMessage starts the delivery over, with all of the given events in one message. It forgets how often
// earlier messages were split, and whether the receiver was known to work.
func (d *messageDelivery) restartAsOneMessage(events []sinks.Record) {
	d.splits, d.receiverWorks = 0, false
	if len(events) == 0 {
		d.setPendingMessages(nil)
		return
	}
	d.setPendingMessages([][]sinks.Record{events})
}

// setPendingMessages replaces the queue of unsent messages. Each element of parts holds the events for one message. The
// next attempt sends the first message in full, without shortening it.
func (d *messageDelivery) setPendingMessages(parts [][]sinks.Record) {
	d.parts = parts
	d.form, d.noticeDelivered = formFull, false
	// Compose the first message now, skipping any messages that have nothing to report.
	for ; len(d.parts) > 0; d.parts = d.parts[1:] {
		d.message = d.channel.Composer.compose(d.parts[0])
		if d.message != nil {
			return
		}
	}
}

// isContentRejection reports whether the receiver rejected this message, but may accept another.
func isContentRejection(err error) bool {
	rejection, ok := errors.AsType[*RejectionError](err)
	return ok && rejection.IsAboutContent
}

// requestedRetryDelay returns the retry delay that the receiver requested, capped at maxRequestedDelay, or 0 if there
// is none.
func requestedRetryDelay(err error) time.Duration {
	if rejection, ok := errors.AsType[*RejectionError](err); ok {
		return min(rejection.RetryAfter, maxRequestedDelay)
	}
	return 0
}
