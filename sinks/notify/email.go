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
	"sync"
	"time"

	"github.com/wneessen/go-mail"

	"github.com/syscollective/saltpeter/internal/text/plain"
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

	retrying sync.Mutex // held by retryDeferred, which alone removes mails from deferred
	mu       sync.Mutex // guards deferred and rejected, and is not held while sending
	// deferred holds the mails that other recipients already have, and that the server has deferred, oldest first.
	deferred map[string][]recipientMail // by address
	// rejected holds the server's answer for each recipient whose last mail it rejected.
	rejected map[string]string
}

// recipientMail is the copy of a message for one recipient. After sending, msg also holds the result.
type recipientMail struct {
	address string
	msg     *mail.Msg
	created time.Time
	event   uint64 // see Message.firstEvent
}

// Send implements Sender. It succeeds if any recipient gets the message. The copies for recipients that the server
// defers, as for a full mailbox, wait for retryDeferred.
func (e *Email) Send(ctx context.Context, m *Message) error {
	// A recipient that has deferred mails gets this one after them.
	var mails, held []recipientMail
	for _, address := range e.To {
		msg, err := e.newMail(m, address)
		if err != nil {
			return err
		}
		if next := (recipientMail{address, msg, time.Now(), m.firstEvent}); len(e.deferredMails(address)) > 0 {
			held = append(held, next)
		} else {
			mails = append(mails, next)
		}
	}

	sendErr := e.sendMails(ctx, mails)
	if !slices.ContainsFunc(mails, recipientMail.isDelivered) {
		e.retryDeferred(ctx) // so that the next attempt may include the held recipients
		return e.newRejectionError(mails, sendErr)
	}

	// If only some recipients failed, a test message returns the error. A real message only logs it.
	err := undeliveredError(mails)
	if !mails[len(mails)-1].isDelivered() {
		err = cmp.Or(err, sendErr) // its session may not have begun
	}
	if m.isTest() {
		return err
	}
	e.logUndelivered(err)
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, pending := range slices.Concat(mails, held) {
		e.recordResult(pending)
		if !pending.isDelivered() && !pending.isRejected() {
			e.deferMail(pending)
		}
	}
	return nil
}

// maxMailsPerSession keeps a session within what servers allow. By default, Exim delays further mails until its next
// queue run.
const maxMailsPerSession = 10

// sendMails sends the mails in as many SMTP sessions as it takes. It stops if a session can't be opened.
func (e *Email) sendMails(ctx context.Context, mails []recipientMail) (err error) {
	for part := range slices.Chunk(mails, maxMailsPerSession) {
		err = errors.Join(err, e.sendInOneSession(ctx, part))
		if first := part[0].msg; !first.IsDelivered() && !first.HasSendError() {
			break
		}
	}
	return err
}

func (e *Email) sendInOneSession(ctx context.Context, mails []recipientMail) error {
	ctx, cancel := context.WithCancel(ctx) // closes the connection
	defer cancel()
	client, err := e.newClient(ctx)
	if err != nil {
		return err
	}

	var msgs []*mail.Msg
	for _, m := range mails {
		msgs = append(msgs, m.msg)
	}
	return client.DialAndSendWithContext(ctx, msgs...)
}

func (e *Email) logUndelivered(err error) {
	if err != nil && e.Log != nil {
		e.Log.Warn("a notification did not reach all recipients", "err", err)
	}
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

func (m recipientMail) isDelivered() bool { return m.msg.IsDelivered() }

// isRejected reports whether the server has rejected the mail permanently, which SMTP says with a 5xx code.
func (m recipientMail) isRejected() bool {
	sendErr, ok := errors.AsType[*mail.SendError](m.msg.SendError())
	return ok && sendErr.ErrorCode() >= 500
}

// contentStages lists the steps of an SMTP session that transfer the content of a message.
var contentStages = []mail.SendErrReason{mail.ErrSMTPData, mail.ErrWriteContent, mail.ErrSMTPDataClose}

// hasContentError reports whether an error occurred while the mail's content was being sent.
func (m recipientMail) hasContentError() bool {
	sendErr, ok := errors.AsType[*mail.SendError](m.msg.SendError())
	return ok && slices.Contains(contentStages, sendErr.Reason)
}

// messageIDPattern matches the message ID in the mail library's errors, so that it can be removed from them.
var messageIDPattern = regexp.MustCompile(`, affected message ID: \S+`)

// newRejectionError returns the error for an attempt that reached nobody. sendErr may be nil.
func (e *Email) newRejectionError(mails []recipientMail, sendErr error) *RejectionError {
	sendErr = cmp.Or(sendErr, errors.New("the mail server did not accept it"))
	reason := messageIDPattern.ReplaceAllString(sendErr.Error(), "")
	reason = plain.SingleLine(strings.ReplaceAll(reason, "\n", "; "), 2*maxLineBytes)
	rejection := &RejectionError{
		Err: fmt.Errorf("%s: %s%s", e.Server, reason, e.errorHint(sendErr)),
		// Content means that a shorter message may work.
		IsAboutContent: slices.ContainsFunc(mails, func(m recipientMail) bool {
			return m.hasContentError() && m.isRejected()
		}),
	}

	// If the failure is unrelated to the content, request a delay. The message is then retried unchanged.
	if !slices.ContainsFunc(mails, recipientMail.hasContentError) {
		rejection.RetryAfter = minRetryDelay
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
	// The mail library reports these causes only as text.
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
