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

// Email sends messages by SMTP, one to each address. Server, From and To are required.
type Email struct {
	Server string // host:port
	From   string
	To     []string
	User   string
	// Password is asked for each message, so that a changed file counts at once.
	Password func() (string, error)
	TLS      *tls.Config // nil = without
	Cluster  string
	Log      *slog.Logger // gets the addresses that were rejected while others had the message; may be nil

	done map[string]bool // by id and address: who has a message, or never takes it
	id   string
	slow map[string]time.Time // by address: since when it was told to come later
}

// waitForOne is how long a message waits for an address that is told to come later, such as a full mailbox, while others have it.
const waitForOne = 15 * time.Minute

// maxReplies limits what is read from the server on one connection, in bytes.
const maxReplies = 1 << 20

// smtps is the port on which TLS begins at once; elsewhere the server is asked for it.
const smtps = 465

// Send implements Sender. An address that is refused for good keeps the others from nothing, and one that has a message gets it once.
func (e *Email) Send(ctx context.Context, m *Message) error {
	if e.id == "" || !strings.HasPrefix(m.ID, e.id) { // a notice about the message has its id, and more
		e.id, e.done = m.ID, map[string]bool{}
	}
	ctx, cancel := context.WithTimeout(ctx, 2*sendTimeout)
	defer cancel()
	client, err := e.client(ctx)
	if err != nil {
		return err
	}
	var list []*mail.Msg
	var to []string
	for _, address := range e.To {
		if e.done[m.ID+address] {
			continue
		}
		msg, err := e.message(m, address)
		if err != nil {
			return err
		}
		list, to = append(list, msg), append(to, address)
	}
	err = client.DialAndSendWithContext(ctx, list...)
	if err := e.judge(m.ID, list, to, err); err != nil {
		return err
	}
	err = refused(list, to)
	if m.test() {
		return err
	}
	if err != nil && e.Log != nil {
		e.Log.Warn("a notification did not reach all recipients", "err", err)
	}
	return nil
}

// refused names the addresses that were refused for good.
func refused(list []*mail.Msg, to []string) error {
	var errs []error
	for i, msg := range list {
		if err := msg.SendError(); err != nil && !msg.IsDelivered() {
			why, _, _ := strings.Cut(err.Error(), ", affected ") // the address again, and an id
			errs = append(errs, fmt.Errorf("not delivered to %s: %s", to[i], plain.Line(why, maxLine)))
		}
	}
	if errs == nil {
		return nil
	}
	return errors.New(strings.ReplaceAll(errors.Join(errs...).Error(), "\n", "; "))
}

var messageID = regexp.MustCompile(`, affected message ID: \S+`)

// judge says what became of the messages: an error if one has to be sent again, or nobody got any.
func (e *Email) judge(id string, list []*mail.Msg, to []string, err error) error {
	arrived, later, content, read := len(list) < len(e.To), false, false, false
	for i, msg := range list {
		refusal, _ := errors.AsType[*mail.SendError](msg.SendError())
		ofContent := refusal != nil && slices.Contains([]mail.SendErrReason{mail.ErrSMTPData, mail.ErrWriteContent, mail.ErrSMTPDataClose}, refusal.Reason)
		read = read || ofContent
		switch {
		case msg.IsDelivered(): // whatever was wrong after that
			e.done[id+to[i]], arrived = true, true
			delete(e.slow, to[i])
		case refusal != nil && refusal.ErrorCode() >= 500:
			e.done[id+to[i]], content = true, content || ofContent
		default:
			later = e.waitFor(to[i]) || later
		}
	}
	if arrived && !later {
		return nil
	}
	if !arrived && !later { // somebody may mend that, or a shorter message is taken
		clear(e.done)
	}
	err = cmp.Or(err, errors.New("the mail server did not accept it"))
	reason := strings.ReplaceAll(messageID.ReplaceAllString(err.Error(), ""), "\n", "; ")
	out := &Refusal{
		Err:     fmt.Errorf("%s: %s%s", e.Server, plain.Line(reason, 2*maxLine), e.hint(err)),
		Content: content && !arrived && !later,
	}
	if arrived || !read { // it has nothing to do with the message
		out.Wait = retryFirst
	}
	return out
}

// waitFor reports whether a message is to wait for an address that takes it later.
func (e *Email) waitFor(address string) bool {
	if e.slow == nil {
		e.slow = map[string]time.Time{}
	}
	if e.slow[address].IsZero() {
		e.slow[address] = time.Now()
	}
	return time.Since(e.slow[address]) < waitForOne
}

// hint says what to do about an error; empty where that is not known.
func (e *Email) hint(err error) string {
	text := err.Error()
	switch noTLS := strings.Contains(text, "does not support STARTTLS"); {
	case noTLS && e.User == "":
		return " (tls: false sends without it)"
	case noTLS, e.TLS == nil && strings.Contains(strings.ToUpper(text), "SMTP AUTH"):
		return " (a login needs TLS: leave out tls: false, or user if the server takes mail without a login)"
	}
	return certificateHint(err)
}

func (e *Email) client(ctx context.Context) (*mail.Client, error) {
	host, text, err := net.SplitHostPort(e.Server)
	if err != nil {
		return nil, err
	}
	port, err := strconv.Atoi(text)
	if err != nil {
		return nil, err
	}
	policy := mail.NoTLS
	switch {
	case e.TLS != nil && port == smtps:
		policy = mail.TLSOpportunistic // it has begun
	case e.TLS != nil:
		policy = mail.TLSMandatory
	}
	options := []mail.Option{
		mail.WithPort(port), mail.WithTimeout(sendTimeout), mail.WithTLSPolicy(policy),
		mail.WithDialContextFunc(func(_ context.Context, network, address string) (net.Conn, error) {
			return e.dial(ctx, network, address, port == smtps)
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
		login := mail.WithSMTPAuth(mail.SMTPAuthAutoDiscover) // without TLS: what keeps the password secret
		if e.TLS != nil {
			login = mail.WithOpportunisticSMTPAuth(mail.SMTPAuthPlain, mail.SMTPAuthLogin) // before others, such as an NTLM that is only offered
		}
		options = append(options, login, mail.WithUsername(e.User), mail.WithPassword(password))
	}
	return mail.NewClient(host, options...)
}

// dial connects for as long as ctx lives: the library's own deadlines are for single steps.
func (e *Email) dial(ctx context.Context, network, address string, encrypted bool) (net.Conn, error) {
	raw, err := (&net.Dialer{}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = raw.Close() })
	conn := bounded.Conn(raw, maxReplies) // below TLS, because the library recognizes encryption by the type *tls.Conn
	if !encrypted || e.TLS == nil {
		return conn, nil
	}
	config := e.TLS.Clone()
	if config.ServerName, _, err = net.SplitHostPort(address); err != nil {
		return nil, err
	}
	secure := tls.Client(conn, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return secure, nil
}

func (e *Email) message(m *Message, to string) (*mail.Msg, error) {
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
	if !m.short {
		text = textOf(m.Changes, mailText)
	}
	msg.SetBodyString(mail.TypeTextPlain, text+"\n")
	return msg, nil
}
