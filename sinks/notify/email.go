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

	// outcomes records which recipients have accepted or permanently rejected a message, so that a retry skips them.
	// Its keys come from outcomeKey.
	outcomes      map[string]recipientOutcome
	currentID     string               // ID of the message that is being sent
	deferredSince map[string]time.Time // by address: time of the first temporary failure
}

// recipientOutcome is the final result of sending a message to one recipient.
type recipientOutcome int

const (
	recipientAccepted recipientOutcome = iota + 1
	recipientRejected
)

func outcomeKey(messageID, address string) string { return messageID + address }

// recipientMail is the copy of a message for one recipient. After sending, msg also holds the result.
type recipientMail struct {
	address string
	msg     *mail.Msg
}

// deferredRecipientTimeout is how long to keep retrying one recipient after a temporary failure, such as a full
// mailbox. The limit applies only if other recipients already have the message.
const deferredRecipientTimeout = 15 * time.Minute

// Send implements Sender. If the server permanently rejects one recipient, the others still get the message. A retry
// skips the recipients that already have it.
func (e *Email) Send(ctx context.Context, m *Message) error {
	// Between retries of a message, the caller may send a "could not be delivered" notice, whose ID is the message's ID
	// plus a suffix. Such a notice must not reset the outcomes.
	isNewMessage := e.currentID == "" || !strings.HasPrefix(m.ID, e.currentID)
	if isNewMessage {
		e.currentID = m.ID
		e.outcomes = map[string]recipientOutcome{}
	}

	ctx, cancel := context.WithTimeout(ctx, 2*sendTimeout)
	defer cancel()
	client, err := e.newClient(ctx)
	if err != nil {
		return err
	}

	mails, err := e.buildMails(m)
	if err != nil {
		return err
	}
	sendErr := sendMails(ctx, client, mails)
	results := e.recordRecipientResults(m.ID, mails)
	if results.allFailed() {
		// Let the next attempt try all recipients again. An operator may fix the problem, or a shorter message may be
		// accepted.
		clear(e.outcomes)
	}
	if results.mustRetry || !results.delivered {
		return e.newRejectionError(results, sendErr)
	}

	// If only some recipients failed, a test message returns the error. A real message only logs it.
	err = undeliveredError(mails)
	if m.isTest() {
		return err
	}
	if err != nil && e.Log != nil {
		e.Log.Warn("a notification did not reach all recipients", "err", err)
	}
	return nil
}

// buildMails returns one email for each recipient that still needs m.
func (e *Email) buildMails(m *Message) ([]recipientMail, error) {
	var mails []recipientMail
	for _, address := range e.To {
		if _, hasOutcome := e.outcomes[outcomeKey(m.ID, address)]; hasOutcome {
			continue
		}
		msg, err := e.newMail(m, address)
		if err != nil {
			return nil, err
		}
		mails = append(mails, recipientMail{address: address, msg: msg})
	}
	return mails, nil
}

// sendMails sends all mails in one SMTP session.
func sendMails(ctx context.Context, client *mail.Client, mails []recipientMail) error {
	var msgs []*mail.Msg
	for _, m := range mails {
		msgs = append(msgs, m.msg)
	}
	return client.DialAndSendWithContext(ctx, msgs...)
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

	// An email has room for more text than a chat message, so render the changes again with a higher limit. Don't
	// do that if the text was shortened because the server rejected it.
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

// recordRecipientResults records which recipients accepted or rejected the message with the given ID.
func (e *Email) recordRecipientResults(id string, mails []recipientMail) mailResults {
	var results mailResults
	for _, sent := range mails {
		sendErr, _ := errors.AsType[*mail.SendError](sent.msg.SendError())
		isContentErr := sendErr != nil && slices.Contains(contentStages, sendErr.Reason)
		if isContentErr {
			results.contentFailed = true
		}

		switch {
		case sent.msg.IsDelivered(): // ignore errors that occurred after delivery
			e.outcomes[outcomeKey(id, sent.address)] = recipientAccepted
			delete(e.deferredSince, sent.address)
		case sendErr != nil && sendErr.ErrorCode() >= 500: // in SMTP, 5xx means a permanent failure
			e.outcomes[outcomeKey(id, sent.address)] = recipientRejected
			if isContentErr {
				results.contentRejected = true
			}
		default:
			if e.recordTemporaryFailure(sent.address) {
				results.mustRetry = true
			}
		}
	}
	results.delivered = slices.ContainsFunc(e.To, func(address string) bool {
		return e.outcomes[outcomeKey(id, address)] == recipientAccepted
	})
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
		Content: results.contentRejected && results.allFailed(), // tells the caller that a shorter message may work
	}

	// If the failure is unrelated to the content, request a delay. The message is then retried unchanged.
	if results.delivered || !results.contentFailed {
		rejection.Wait = minRetryDelay
	}
	return rejection
}

// undeliveredError returns an error that lists the recipients that did not get the message, or nil if there are none.
func undeliveredError(mails []recipientMail) error {
	var errs []error
	for _, sent := range mails {
		if err := sent.msg.SendError(); err != nil && !sent.msg.IsDelivered() {
			reason, _, _ := strings.Cut(err.Error(), ", affected ") // the rest repeats the address and message ID
			reason = plain.SingleLine(reason, maxLineBytes)
			errs = append(errs, fmt.Errorf("not delivered to %s: %s", sent.address, reason))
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
