package notify

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/wneessen/go-mail"

	"github.com/syscollective/saltpeter/internal/bounded"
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
	Cluster  string
	// Log receives a warning if some recipients were rejected while others got the message. It may be nil.
	Log *slog.Logger

	// done has a key, the message ID followed by the address, for each recipient that has accepted or permanently
	// rejected a message.
	done          map[string]bool
	currentID     string
	deferredSince map[string]time.Time // by address: time of the first temporary failure
}

// deferredRecipientTimeout is how long to keep retrying one recipient after a temporary failure, such as a full
// mailbox. The limit applies only if other recipients already have the message.
const deferredRecipientTimeout = 15 * time.Minute

// maxReplyBytes limits how much is read from the server on one connection.
const maxReplyBytes = 1 << 20

// implicitTLSPort is the port on which connections start with TLS. Other ports use STARTTLS.
const implicitTLSPort = 465

// Send implements Sender. A permanently rejected recipient does not block the others, and a retry skips recipients that
// already have the message.
func (e *Email) Send(ctx context.Context, m *Message) error {
	if e.currentID == "" || !strings.HasPrefix(m.ID, e.currentID) { // the ID of a notice starts with its message's ID
		e.currentID = m.ID
		e.done = map[string]bool{}
	}
	ctx, cancel := context.WithTimeout(ctx, 2*sendTimeout)
	defer cancel()
	client, err := e.newClient(ctx)
	if err != nil {
		return err
	}
	var mails []*mail.Msg
	var recipients []string
	for _, address := range e.To {
		if e.done[m.ID+address] {
			continue
		}
		msg, err := e.newMail(m, address)
		if err != nil {
			return err
		}
		mails = append(mails, msg)
		recipients = append(recipients, address)
	}
	err = client.DialAndSendWithContext(ctx, mails...)
	if err := e.recordRecipientResults(m.ID, mails, recipients, err); err != nil {
		return err
	}
	err = undeliveredError(mails, recipients)
	if m.isTest() {
		return err
	}
	if err != nil && e.Log != nil {
		e.Log.Warn("a notification did not reach all recipients", "err", err)
	}
	return nil
}

// undeliveredError returns an error that lists the recipients that did not get the message, or nil if there are none.
func undeliveredError(mails []*mail.Msg, recipients []string) error {
	var errs []error
	for i, msg := range mails {
		if err := msg.SendError(); err != nil && !msg.IsDelivered() {
			reason, _, _ := strings.Cut(err.Error(), ", affected ") // the rest repeats the address and message ID
			errs = append(errs,
				fmt.Errorf("not delivered to %s: %s", recipients[i], plain.SingleLine(reason, maxLineBytes)))
		}
	}
	if errs == nil {
		return nil
	}
	return errors.New(strings.ReplaceAll(errors.Join(errs...).Error(), "\n", "; "))
}

var messageIDPattern = regexp.MustCompile(`, affected message ID: \S+`)

// recordRecipientResults records which recipients accepted or rejected the message. It returns an error if sending must
// be retried, or if nobody has received the message.
func (e *Email) recordRecipientResults(id string, mails []*mail.Msg, recipients []string, err error) error {
	delivered := len(mails) < len(e.To)
	mustRetry := false
	contentRejected := false
	sentContent := false
	for i, msg := range mails {
		sendErr, _ := errors.AsType[*mail.SendError](msg.SendError())
		contentStages := []mail.SendErrReason{mail.ErrSMTPData, mail.ErrWriteContent, mail.ErrSMTPDataClose}
		isContentErr := sendErr != nil && slices.Contains(contentStages, sendErr.Reason)
		sentContent = sentContent || isContentErr
		switch {
		case msg.IsDelivered(): // ignore errors that occurred after delivery
			e.done[id+recipients[i]] = true
			delivered = true
			delete(e.deferredSince, recipients[i])
		case sendErr != nil && sendErr.ErrorCode() >= 500:
			e.done[id+recipients[i]] = true
			contentRejected = contentRejected || isContentErr
		default:
			if e.recordTemporaryFailure(recipients[i]) {
				mustRetry = true
			}
		}
	}
	if delivered && !mustRetry {
		return nil
	}
	// Try all recipients again, because an operator may fix the problem, or a shorter message may be accepted.
	if !delivered && !mustRetry {
		clear(e.done)
	}
	err = cmp.Or(err, errors.New("the mail server did not accept it"))
	reason := strings.ReplaceAll(messageIDPattern.ReplaceAllString(err.Error(), ""), "\n", "; ")
	rejection := &RejectionError{
		Err:     fmt.Errorf("%s: %s%s", e.Server, plain.SingleLine(reason, 2*maxLineBytes), e.errorHint(err)),
		Content: contentRejected && !delivered && !mustRetry,
	}
	if delivered || !sentContent { // the failure is unrelated to the message's content
		rejection.Wait = minRetryDelay
	}
	return rejection
}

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

// errorHint returns advice on how to fix err, or "" if there is none.
func (e *Email) errorHint(err error) string {
	text := err.Error()
	noTLS := strings.Contains(text, "does not support STARTTLS")
	switch {
	case noTLS && e.User == "":
		return " (tls: false sends without it)"
	case noTLS, e.TLS == nil && strings.Contains(strings.ToUpper(text), "SMTP AUTH"):
		return " (a login needs TLS: leave out tls: false, or user if the server takes mail without a login)"
	}
	return certificateHint(err)
}

func (e *Email) newClient(ctx context.Context) (*mail.Client, error) {
	host, portText, err := net.SplitHostPort(e.Server)
	if err != nil {
		return nil, err
	}
	port, err := strconv.Atoi(portText)
	if err != nil {
		return nil, err
	}
	policy := mail.NoTLS
	switch {
	case e.TLS != nil && port == implicitTLSPort:
		policy = mail.TLSOpportunistic // the connection already uses TLS
	case e.TLS != nil:
		policy = mail.TLSMandatory
	}
	options := []mail.Option{
		mail.WithPort(port), mail.WithTimeout(sendTimeout), mail.WithTLSPolicy(policy),
		mail.WithDialContextFunc(func(_ context.Context, network, address string) (net.Conn, error) {
			return e.dial(ctx, network, address, port == implicitTLSPort)
		}),
	}
	if e.TLS != nil {
		config := e.TLS.Clone()
		config.ServerName = host
		options = append(options, mail.WithTLSConfig(config))
	}
	if e.User != "" {
		password, err := e.Password()
		if err != nil {
			return nil, err
		}
		// Without TLS, only use mechanisms that keep the password secret.
		login := mail.WithSMTPAuth(mail.SMTPAuthAutoDiscover)
		if e.TLS != nil {
			// Prefer these mechanisms to others, such as NTLM, that a server may offer although they don't work.
			login = mail.WithOpportunisticSMTPAuth(mail.SMTPAuthPlain, mail.SMTPAuthLogin)
		}
		options = append(options, login, mail.WithUsername(e.User), mail.WithPassword(password))
	}
	return mail.NewClient(host, options...)
}

// dial opens a connection that is closed when ctx is done. The mail library's own deadlines only cover single steps.
func (e *Email) dial(ctx context.Context, network, address string, implicitTLS bool) (net.Conn, error) {
	raw, err := (&net.Dialer{}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = raw.Close() })
	// Apply the limit below TLS, because the library detects encryption by the type *tls.Conn.
	conn := bounded.LimitConn(raw, maxReplyBytes)
	if !implicitTLS || e.TLS == nil {
		return conn, nil
	}
	config := e.TLS.Clone()
	if config.ServerName, _, err = net.SplitHostPort(address); err != nil {
		return nil, err
	}
	tlsConn := tls.Client(conn, config)
	if err := tlsConn.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return tlsConn, nil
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
	text := m.Text
	if !m.shortened {
		text = formatChanges(m.Changes, maxMailTextBytes)
	}
	msg.SetBodyString(mail.TypeTextPlain, text+"\n")
	return msg, nil
}
