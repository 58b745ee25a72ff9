package notify

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/wneessen/go-mail"

	"github.com/syscollective/saltpeter/internal/plain"
)

// Email is a Sender that uses SMTP. It sends a separate email to each recipient. Server, From and To are required.
type Email struct {
	Server string // host:port
	From   string
	To     []string
	User   string
	// Password is called for each message, so that a changed password file takes effect immediately.
	Password func() (string, error)
	TLS      *tls.Config // nil disables TLS
	Cluster  string      // used in the Message-ID header
	// Log receives a warning if some recipients were rejected while others got the message. It may be nil.
	Log *slog.Logger

	// done marks the recipients that have accepted or permanently rejected a message, so that a retry skips them. Each
	// key is the message's ID followed by the recipient's address.
	done          map[string]recipientOutcome
	currentID     string               // ID of the message that is being sent
	deferredSince map[string]time.Time // by address: time of the first temporary failure
}

// recipientOutcome is the final result of sending a message to one recipient.
type recipientOutcome int

const (
	recipientAccepted recipientOutcome = iota + 1
	recipientRejected
)

// deferredRecipientTimeout is how long to keep retrying one recipient after a temporary failure, such as a full
// mailbox. The limit applies only if other recipients already have the message.
const deferredRecipientTimeout = 15 * time.Minute

// Send implements Sender. If the server permanently rejects one recipient, the others still get the message. A retry
// skips the recipients that already have it.
func (e *Email) Send(ctx context.Context, m *Message) error {
	// A new message resets e.done. A "could not be delivered" notice does not: its ID starts with its message's ID.
	isNewMessage := e.currentID == "" || !strings.HasPrefix(m.ID, e.currentID)
	if isNewMessage {
		e.currentID = m.ID
		e.done = map[string]recipientOutcome{}
	}

	ctx, cancel := context.WithTimeout(ctx, 2*sendTimeout)
	defer cancel()
	client, err := e.newClient(ctx)
	if err != nil {
		return err
	}

	// Build one email for each recipient that still needs the message.
	var mails []*mail.Msg
	var recipients []string
	for _, address := range e.To {
		if _, isDone := e.done[m.ID+address]; isDone {
			continue
		}
		msg, err := e.newMail(m, address)
		if err != nil {
			return err
		}
		mails = append(mails, msg)
		recipients = append(recipients, address)
	}

	sendErr := client.DialAndSendWithContext(ctx, mails...)
	results := e.recordRecipientResults(m.ID, mails, recipients)
	if results.mustRetry || !results.delivered {
		return e.newRejectionError(results, sendErr)
	}

	// If only some recipients failed, a test message returns the error. A real message only logs it.
	err = undeliveredError(mails, recipients)
	if m.isTest() {
		return err
	}
	if err != nil && e.Log != nil {
		e.Log.Warn("a notification did not reach all recipients", "err", err)
	}
	return nil
}

func (e *Email) newMail(m *Message, to string) (*mail.Msg, error) {
	msg := mail.NewMsg()
	if err := errors.Join(msg.From(e.From), msg.To(to)); err != nil {
		return nil, err
	}
	subject := "[Saltpeter] "
	if m.Cluster != "" {
		subject = "[Saltpeter " + m.Cluster + "] "
	}
	msg.Subject(subject + m.Title)
	msg.SetMessageIDWithValue(m.ID + "@" + e.Cluster + ".saltpeter")
	msg.SetGenHeader("Auto-Submitted", "auto-generated")

	// An email has room for more text than a chat message, so render the changes again with a higher limit.
	text := m.Text
	if !m.shortened {
		text = formatChanges(m.Changes, maxMailTextBytes)
	}
	msg.SetBodyString(mail.TypeTextPlain, text+"\n")
	return msg, nil
}

// mailResults summarizes one attempt to send a message to its recipients.
type mailResults struct {
	delivered       bool // a recipient got the message, in this attempt or an earlier one
	mustRetry       bool // a recipient failed temporarily, and should be tried again
	contentFailed   bool // an error occurred while the message's content was being sent
	contentRejected bool // the server rejected the content permanently
}

// contentStages lists the steps of an SMTP session that transfer the content of a message.
var contentStages = []mail.SendErrReason{mail.ErrSMTPData, mail.ErrWriteContent, mail.ErrSMTPDataClose}

// recordRecipientResults records which recipients accepted or rejected the message with the given ID. mails[i] is the
// email that was sent to recipients[i].
func (e *Email) recordRecipientResults(id string, mails []*mail.Msg, recipients []string) mailResults {
	var results mailResults
	for i, msg := range mails {
		sendErr, _ := errors.AsType[*mail.SendError](msg.SendError())
		isContentErr := sendErr != nil && slices.Contains(contentStages, sendErr.Reason)
		if isContentErr {
			results.contentFailed = true
		}

		switch {
		case msg.IsDelivered(): // ignore errors that occurred after delivery
			e.done[id+recipients[i]] = recipientAccepted
			delete(e.deferredSince, recipients[i])
		case sendErr != nil && sendErr.ErrorCode() >= 500: // in SMTP, 5xx means a permanent failure
			e.done[id+recipients[i]] = recipientRejected
			if isContentErr {
				results.contentRejected = true
			}
		default:
			if e.recordTemporaryFailure(recipients[i]) {
				results.mustRetry = true
			}
		}
	}
	results.delivered = slices.ContainsFunc(e.To, func(to string) bool { return e.done[id+to] == recipientAccepted })

	// If every recipient has failed for good, the next attempt tries them all again. An operator may fix the problem,
	// or a shorter message may be accepted.
	if results.allFailed() {
		clear(e.done)
	}
	return results
}

// allFailed reports whether no recipient got the message, and none is left to retry.
func (r mailResults) allFailed() bool { return !r.delivered && !r.mustRetry }

// recordTemporaryFailure notes that sending to address failed temporarily. It reports whether that recipient should
// still be retried.
func (e *Email) recordTemporaryFailure(address string) bool {
	if e.deferredSince == nil {
		e.deferredSince = map[string]time.Time{}
	}
	if e.deferredSince[address].IsZero() {
		e.deferredSince[address] = time.Now()
	}
	return time.Since(e.deferredSince[address]) < deferredRecipientTimeout
}

// messageIDPattern matches the message ID in the mail library's errors, so that it can be removed from them.
var messageIDPattern = regexp.MustCompile(`, affected message ID: \S+`)

// newRejectionError returns the error for a failed attempt. sendErr is the mail library's error, and may be nil.
func (e *Email) newRejectionError(results mailResults, sendErr error) *RejectionError {
	sendErr = cmp.Or(sendErr, errors.New("the mail server did not accept it"))
	reason := messageIDPattern.ReplaceAllString(sendErr.Error(), "")
	reason = plain.SingleLine(strings.ReplaceAll(reason, "\n", "; "), 2*maxLineBytes)
	rejection := &RejectionError{
		Err:     fmt.Errorf("%s: %s%s", e.Server, reason, e.errorHint(sendErr)),
		Content: results.contentRejected && results.allFailed(),
	}

	// If the failure is unrelated to the content, request a delay. The message is then retried unchanged.
	if results.delivered || !results.contentFailed {
		rejection.Wait = minRetryDelay
	}
	return rejection
}

// undeliveredError returns an error that lists the recipients that did not get the message, or nil if there are none.
func undeliveredError(mails []*mail.Msg, recipients []string) error {
	var errs []error
	for i, msg := range mails {
		if err := msg.SendError(); err != nil && !msg.IsDelivered() {
			reason, _, _ := strings.Cut(err.Error(), ", affected ") // the rest repeats the address and message ID
			reason = plain.SingleLine(reason, maxLineBytes)
			errs = append(errs, fmt.Errorf("not delivered to %s: %s", recipients[i], reason))
		}
	}
	if errs == nil {
		return nil
	}
	return errors.New(strings.ReplaceAll(errors.Join(errs...).Error(), "\n", "; "))
}

// errorHint returns advice on how to fix err, or "" if there is none.
func (e *Email) errorHint(err error) string {
	text := err.Error()
	serverLacksTLS := strings.Contains(text, "does not support STARTTLS")
	loginFailedWithoutTLS := e.TLS == nil && strings.Contains(strings.ToUpper(text), "SMTP AUTH")
	switch {
	case serverLacksTLS && e.User == "":
		return " (tls: false sends without it)"
	case serverLacksTLS, loginFailedWithoutTLS:
		return " (a login needs TLS: leave out tls: false, or user if the server takes mail without a login)"
	}
	return certificateHint(err)
}
