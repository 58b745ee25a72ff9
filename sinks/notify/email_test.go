package notify

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/sinks"
)

// smtpBackend is the backend of a real SMTP server that supports STARTTLS and authentication.
type smtpBackend struct {
	mu             sync.Mutex
	received       map[string][]string // message texts, by recipient
	recipientErrs  map[string]error
	user           string
	authMechanisms []string          // offered to clients; only PLAIN and LOGIN work
	scan           func(text string) // if set, it is called before a message is accepted
}

func (b *smtpBackend) NewSession(conn *smtp.Conn) (smtp.Session, error) {
	if !strings.Contains(conn.Hostname(), ".") {
		return nil, &smtp.SMTPError{Code: 504, Message: "the greeting needs a full host name"}
	}
	return &smtpSession{backend: b}, nil
}

type smtpSession struct {
	backend *smtpBackend
	to      string
	mails   int
}

func (*smtpSession) Reset()                               {}
func (*smtpSession) Logout() error                        { return nil }
func (s *smtpSession) AuthMechanisms() []string           { return s.backend.authMechanisms }
func (*smtpSession) Mail(string, *smtp.MailOptions) error { return nil }
func (s *smtpSession) Auth(mechanism string) (sasl.Server, error) {
	switch mechanism {
	case sasl.Login:
		return &loginServer{backend: s.backend}, nil
	case sasl.Plain:
	default:
		return nil, smtp.ErrAuthFailed
	}
	return sasl.NewPlainServer(func(_, user, password string) error {
		if password != "hunter2" {
			return errors.New("who?")
		}
		s.backend.user = user
		return nil
	}), nil
}

// loginServer implements the server side of the LOGIN mechanism, for which the SASL library only has a client.
type loginServer struct {
	backend   *smtpBackend
	responses []string
}

func (l *loginServer) Next(response []byte) (challenge []byte, done bool, err error) {
	if response != nil {
		l.responses = append(l.responses, string(response))
	}
	switch {
	case len(l.responses) == 0:
		return []byte("Username:"), false, nil
	case len(l.responses) == 1:
		return []byte("Password:"), false, nil
	case l.responses[1] != "hunter2":
		return nil, true, smtp.ErrAuthFailed
	}
	l.backend.user = l.responses[0]
	return nil, true, nil
}

func (s *smtpSession) Rcpt(to string, _ *smtp.RcptOptions) error {
	s.to = to
	s.mails++
	if s.mails > 10 {
		return &smtp.SMTPError{Code: 421, Message: "too many messages in this connection"}
	}
	s.backend.mu.Lock()
	defer s.backend.mu.Unlock()
	return s.backend.recipientErrs[to]
}

func (s *smtpSession) Data(r io.Reader) error {
	text, err := io.ReadAll(r)
	if s.backend.scan != nil {
		s.backend.scan(string(text))
	}
	s.backend.mu.Lock()
	defer s.backend.mu.Unlock()
	if strings.Contains(string(text), "EICAR") {
		return &smtp.SMTPError{Code: 554, EnhancedCode: smtp.EnhancedCode{5, 7, 1}, Message: "message content rejected"}
	}
	s.backend.received[s.to] = append(s.backend.received[s.to], string(text))
	return err
}

func startSMTPServer(t *testing.T, backend *smtpBackend) (address string, roots *x509.CertPool) {
	t.Helper()
	certs := httptest.NewTLSServer(nil) // provides a certificate for 127.0.0.1
	certs.Close()
	roots = x509.NewCertPool()
	roots.AddCert(certs.Certificate())
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := smtp.NewServer(backend)
	s.TLSConfig = &tls.Config{Certificates: certs.TLS.Certificates, MinVersion: tls.VersionTLS12}
	go func() { _ = s.Serve(ln) }()
	t.Cleanup(func() { _ = s.Close() })
	return ln.Addr().String(), roots
}

func TestEmailReportsRejectedRecipient(t *testing.T) {
	rejected := &smtp.SMTPError{Code: 550, Message: "no such user"}
	backend := &smtpBackend{
		received: map[string][]string{}, recipientErrs: map[string]error{"gone@example.org": rejected},
	}
	address, _ := startSMTPServer(t, backend)
	var log strings.Builder
	e := &Email{
		Server: address, From: "saltpeter@sp-1", To: []string{"gone@example.org", "ops@example.org"},
		Log: slog.New(slog.NewTextHandler(&log, nil)),
	}
	err := e.Send(t.Context(), newTestComposer("").compose([]sinks.Record{alertEvent(1, model.AlertFailed, false)}))
	if err != nil || !strings.Contains(log.String(), "not delivered to gone@example.org") {
		t.Errorf("err = %v, log = %q, want nil and the rejected recipient logged", err, &log)
	}
	status := (&Channel{Sender: e}).DoDueWork(t.Context(), sinks.StatusReporter{})
	if !strings.Contains(status.Warning, "not delivered to gone@example.org") {
		t.Errorf("the channel's problem is %q, want the rejected recipient", status.Warning)
	}
}

func TestEmailFailsIfRetryReachesNoRecipient(t *testing.T) {
	rejected := &smtp.SMTPError{Code: 550, Message: "no such user"}
	backend := &smtpBackend{
		received: map[string][]string{},
		recipientErrs: map[string]error{
			"gone@example.org": rejected,
			"slow@example.org": &smtp.SMTPError{Code: 451, Message: "later"},
		},
	}
	address, _ := startSMTPServer(t, backend)
	e := &Email{Server: address, From: "a@b", To: []string{"gone@example.org", "slow@example.org"}}
	m := newTestComposer("").compose([]sinks.Record{alertEvent(1, model.AlertFailed, false)})
	if err := e.Send(t.Context(), m); err == nil {
		t.Fatal("Send succeeded although a recipient was deferred")
	}

	backend.mu.Lock()
	backend.recipientErrs["slow@example.org"] = rejected
	backend.mu.Unlock()
	if err := e.Send(t.Context(), m); err == nil {
		t.Error("Send succeeded although no recipient got the message")
	}
}

func TestEmailSendsWithTLSAndAuth(t *testing.T) {
	backend := &smtpBackend{
		authMechanisms: []string{sasl.Plain},
		received:       map[string][]string{},
		recipientErrs:  map[string]error{"gone@example.org": &smtp.SMTPError{Code: 550, Message: "no such user"}},
	}
	address, roots := startSMTPServer(t, backend)
	e := &Email{
		Server:   address,
		From:     "saltpeter@sp-1",
		To:       []string{"gone@example.org", "ops@example.org", "slow@example.org"},
		User:     "sp",
		Cluster:  "c",
		Password: func() (string, error) { return "hunter2", nil },
		TLS: &tls.Config{
			RootCAs: roots, MinVersion: tls.VersionTLS12,
		},
	}
	m := newTestComposer("disk full\n.\nQUIT\n").compose([]sinks.Record{alertEvent(1, model.AlertFailed, false)})
	backend.recipientErrs["slow@example.org"] = &smtp.SMTPError{Code: 451, Message: "later"}
	if err := e.Send(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	delete(backend.recipientErrs, "slow@example.org")
	e.retryDeferred(t.Context())
	if len(backend.received) != 2 || len(backend.received["ops@example.org"]) != 1 ||
		len(backend.received["slow@example.org"]) != 1 || backend.user != "sp" {
		t.Fatalf("received = %+v, want one message each for ops and slow, sent as user sp", backend.received)
	}
	text := backend.received["ops@example.org"][0]
	for _, want := range []string{
		"Subject: [Saltpeter prod] back up failed on 2 of 12 machines", "Message-ID: <" + m.ID + "@c.saltpeter>",
		"Auto-Submitted: auto-generated", "\r\n  disk full\r\n  .\r\n  QUIT\r\n", "spctl why 'back up'",
	} {
		if !strings.Contains(strings.ReplaceAll(text, "\r\n ", " "), strings.ReplaceAll(want, "\r\n ", " ")) {
			t.Errorf("the message does not contain %q:\n%s", want, text)
		}
	}
	if err := e.Send(t.Context(), newTestComposer("").TestMessage("sp-1", "ops")); err == nil ||
		!strings.HasPrefix(err.Error(), "not delivered to gone@example.org: ") ||
		len(backend.received["ops@example.org"]) != 2 {
		t.Errorf("test message: err = %v, want the rejected address named and delivery to ops", err)
	}
	for name, misconfigure := range map[string]func(*Email){
		"a wrong password":       func(e *Email) { e.Password = func() (string, error) { return "x", nil } },
		"an unknown certificate": func(e *Email) { e.TLS = &tls.Config{MinVersion: tls.VersionTLS12} },
		"no TLS for a login":     func(e *Email) { e.TLS = nil },
	} {
		bad := Email{Server: e.Server, From: e.From, To: e.To, User: e.User, Password: e.Password, TLS: e.TLS}
		misconfigure(&bad)
		if err := bad.Send(t.Context(), m); err == nil ||
			strings.Contains(err.Error(), "ca_file") != (name == "an unknown certificate") {
			t.Errorf("with %s: err = %v, want an error that names ca_file only for a certificate", name, err)
		}
	}
}

func TestEmailWithTLSRefusesServerWithoutIt(t *testing.T) {
	backend := &smtpBackend{received: map[string][]string{}}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := smtp.NewServer(backend)
	go func() { _ = server.Serve(ln) }()
	defer server.Close()
	e := &Email{
		Server: ln.Addr().String(), From: "saltpeter@sp-1", To: []string{"ops@example.org"},
		TLS: &tls.Config{MinVersion: tls.VersionTLS12},
	}

	err = e.Send(t.Context(), newTestComposer("").TestMessage("sp-1", "ops"))

	if err == nil || !strings.Contains(err.Error(), "STARTTLS") {
		t.Errorf("Send = %v, want an error about STARTTLS", err)
	}
}

// With TLS, the client authenticates with PLAIN or LOGIN even if the server offers other mechanisms. Without TLS, the
// error explains that TLS is required.
func TestEmailAuthMechanisms(t *testing.T) {
	for _, test := range []struct {
		offered []string
		tls     bool
		wantErr string // substring of the error, or "" for success
	}{
		{[]string{"NTLM", sasl.Login}, true, ""},
		{[]string{"CRAM-MD5", "SCRAM-SHA-256", "XOAUTH2", sasl.Plain}, true, ""},
		{[]string{sasl.Plain, sasl.Login}, false, "a login needs TLS"},
		{[]string{"CRAM-MD5"}, false, "a login needs TLS"},
		{nil, false, "a login needs TLS"},
		{[]string{"XOAUTH2"}, true, "supported authentication mechanism"},
	} {
		backend := &smtpBackend{authMechanisms: test.offered, received: map[string][]string{}}
		address, roots := startSMTPServer(t, backend)
		e := &Email{
			Server:   address,
			From:     "a@b",
			To:       []string{"ops@example.org"},
			User:     `CORP\sp`,
			Password: func() (string, error) { return "hunter2", nil },
		}
		if test.tls {
			e.TLS = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
		}
		err := e.Send(t.Context(), newTestComposer("").TestMessage("sp-1", "ops"))
		if (err == nil) != (test.wantErr == "") || (err != nil && !strings.Contains(err.Error(), test.wantErr)) ||
			(err == nil && backend.user != `CORP\sp`) {
			t.Errorf("offered %v, TLS %t: err = %v, user = %q, want the case's error or a login",
				test.offered, test.tls, err, backend.user)
		}
	}
}

// If a mail server rejects a command's output, the message is resent without it, even if it defers another recipient.
func TestEmailHandlesRejectedContent(t *testing.T) {
	backend := &smtpBackend{
		received:      map[string][]string{},
		recipientErrs: map[string]error{"full@example.org": &smtp.SMTPError{Code: 452, Message: "mailbox full"}},
	}
	address, _ := startSMTPServer(t, backend)
	e := &Email{Server: address, From: "a@b", To: []string{"ops@example.org", "full@example.org"}}
	var rejected []string
	reporter := sinks.StatusReporter{
		OnBlocked:  func(text string) { t.Error(text) },
		OnRejected: func(_ uint64, text string) { rejected = append(rejected, text) },
	}
	c := &Channel{Name: "ops", Sender: e, Composer: newTestComposer("EICAR")}
	mustDeliver := func(job string) {
		r := alertEvent(uint64(len(job)), model.AlertFailed, false)
		r.Job = job
		if err := c.Deliver(t.Context(), []sinks.Record{r}, reporter); err != nil {
			t.Fatal(err)
		}
	}
	mustDeliver("backup")
	if got := backend.received["ops@example.org"]; len(got) != 1 || !strings.Contains(got[0], "backup failed") ||
		len(rejected) > 0 {
		t.Errorf("received %q, rejected %q, want one message and no rejection", got, rejected)
	}
	mustDeliver("EICAR")
	if got := backend.received["ops@example.org"]; len(got) != 2 ||
		!strings.Contains(got[1], "Saltpeter could not deliver a message here") || len(rejected) != 1 ||
		!strings.Contains(rejected[0], "message content rejected") || strings.Contains(rejected[0], "message ID") {
		t.Errorf("received %q, rejected %q, want a notice and one content rejection", got, rejected)
	}
}

// newChannelWithFullMailbox returns a channel to full@ and ops@, on a server that defers the first.
func newChannelWithFullMailbox(t *testing.T) (*Channel, *smtpBackend) {
	backend := &smtpBackend{
		received:      map[string][]string{},
		recipientErrs: map[string]error{"full@example.org": &smtp.SMTPError{Code: 452, Message: "mailbox full"}},
	}
	address, _ := startSMTPServer(t, backend)
	e := &Email{Server: address, From: "a@b", To: []string{"full@example.org", "ops@example.org"}}
	return &Channel{Name: "ops", Sender: e, Composer: newTestComposer("x")}, backend
}

func mustSendAlert(t *testing.T, c *Channel, resolved bool) {
	t.Helper()
	m := c.Composer.compose([]sinks.Record{alertEvent(1, model.AlertFailed, resolved)})
	if err := c.Sender.Send(t.Context(), m); err != nil {
		t.Fatal(err)
	}
}

func TestDeferredRecipientDelaysNobodyAndGetsMailsInOrder(t *testing.T) {
	c, backend := newChannelWithFullMailbox(t)

	mustSendAlert(t, c, false)
	waiting := c.DoDueWork(t.Context(), sinks.StatusReporter{})
	backend.mu.Lock()
	clear(backend.recipientErrs)
	backend.mu.Unlock()
	mustSendAlert(t, c, true)
	receivedAtOnce := len(backend.received["ops@example.org"])
	c.nextRepeat = time.Now()
	done := c.DoDueWork(t.Context(), sinks.StatusReporter{})

	if receivedAtOnce != 2 {
		t.Errorf("ops got %d mails at once, want 2", receivedAtOnce)
	}
	if waiting.NextDelay != repeatInterval || !strings.Contains(waiting.Warning, "full@example.org") ||
		done.Warning != "" {
		t.Errorf("status = %+v and then %+v, want a problem with the recipient until it has its mails", waiting, done)
	}
	if waiting.OldestPendingSeq != 1 || done.OldestPendingSeq != 0 {
		t.Errorf("a new leader resumes at %d and then at %d, want 1 and 0", waiting.OldestPendingSeq,
			done.OldestPendingSeq)
	}
	for address, got := range backend.received {
		if len(got) != 2 || !strings.Contains(got[0], "back up failed") || !strings.Contains(got[1], "is ok again") {
			t.Errorf("%s received %q, want the failure and then the recovery", address, got)
		}
	}
	if len(backend.received) != 2 {
		t.Errorf("%d recipients got mail, want 2", len(backend.received))
	}
}

func TestDeferredMailsAreLimitedInNumberAndAge(t *testing.T) {
	c, _ := newChannelWithFullMailbox(t)
	e := c.Sender.(*Email)

	for range maxDeferredMails + 2 {
		mustSendAlert(t, c, false)
	}
	e.deferred["full@example.org"][2].created = time.Now().Add(-maxEventAge)
	e.retryDeferred(t.Context())

	if got := len(e.deferred["full@example.org"]); got != maxDeferredMails-1 {
		t.Errorf("%d mails wait, want %d", got, maxDeferredMails-1)
	}
}

func TestSlowMailHoldsUpNoMailAboutAnotherJob(t *testing.T) {
	t.Parallel() // it waits for maxHoldUp
	scanned := make(chan struct{})
	backend := &smtpBackend{received: map[string][]string{}, scan: func(text string) {
		if strings.Contains(text, "job-0") {
			<-scanned
		}
	}}
	address, _ := startSMTPServer(t, backend)
	e := &Email{Server: address, From: "a@b", To: []string{"ops@example.org"}}
	c := &Channel{Sender: e, Composer: newTestComposer("x"), Concurrent: true}
	events := failureEvents(2)

	mustDeliver(t, c, events[:1])
	mustDeliver(t, c, events[1:])
	close(scanned)
	c.Wait()

	if got := backend.received["ops@example.org"]; len(got) != 2 {
		t.Errorf("received %q, want each mail once", got)
	}
}

func TestMailServerHasTenMinutesForEachReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		defer server.Close()
		go func() {
			for line := make([]byte, 10); ; time.Sleep(9 * time.Minute) {
				if n, err := server.Read(line); err != nil || string(line[:n]) == "QUIT" {
					return
				}
			}
		}()
		conn := smtpConn{client}

		for _, command := range []string{"MAIL", "RCPT", "QUIT"} {
			if _, err := io.WriteString(conn, command); err != nil {
				t.Fatalf("%s: %v", command, err)
			}
		}
		start := time.Now()
		_, err := conn.Read(make([]byte, 1))

		if waited := time.Since(start); err == nil || waited < time.Minute || waited > 10*time.Minute {
			t.Errorf("Read = %v after %s, want a timeout ten minutes after the last command", err, waited)
		}
	})
}

func TestGreetingName(t *testing.T) {
	tests := []struct{ name, hostname, from, local, want string }{
		{"full host name", "sp-1.example.net", "sp@example.org", "192.0.2.1", "sp-1.example.net"},
		{"sender's domain", "sp-1", "sp@example.org", "192.0.2.1", "example.org"},
		{"sender with a name", "sp_1.lan", "Cron <sp@example.org>", "192.0.2.1", "example.org"},
		{"default sender", "sp-1", "saltpeter@sp-1", "192.0.2.1", "[192.0.2.1]"},
		{"address as name", "192.0.2.9", "saltpeter@192.0.2.9", "192.0.2.1", "[192.0.2.1]"},
		{"IPv6", "", "saltpeter@sp-1", "2001:db8::1", "[IPv6:2001:db8::1]"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			got := greetingName(test.hostname, test.from, &net.TCPAddr{IP: net.ParseIP(test.local)})

			if got != test.want {
				t.Errorf("greeting = %q, want %q", got, test.want)
			}
		})
	}
}

// An unresponsive server must not delay a leader that is stepping down.
func TestEmailStopsWhenContextIsDone(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	ctx, cancel := context.WithCancel(t.Context())
	m := newTestComposer("").compose([]sinks.Record{alertEvent(1, model.AlertFailed, false)})
	e := &Email{Server: ln.Addr().String(), From: "a@b", To: []string{"c@d"}}
	sent := make(chan error, 1)
	go func() { sent <- e.Send(ctx, m) }()
	conn, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, _ = io.WriteString(conn, "220 ready\r\n")
	if _, err := conn.Read(make([]byte, 100)); err != nil { // the client's first command, which gets no reply
		t.Fatal(err)
	}

	cancel()

	// The connection's own deadline also ends the wait, but with a timeout. The SMTP library passes on only the text.
	err = await.Receive(t, "the end of Send", sent)
	if !strings.Contains(fmt.Sprint(err), net.ErrClosed.Error()) {
		t.Errorf("Send = %v, want an error about the closed connection", err)
	}
}

func TestEmailReachesManyRecipients(t *testing.T) {
	backend := &smtpBackend{received: map[string][]string{}}
	address, _ := startSMTPServer(t, backend)
	e := &Email{Server: address, From: "saltpeter@sp-1"}
	for i := range 25 {
		e.To = append(e.To, fmt.Sprintf("user%d@example.org", i))
	}

	err := e.Send(t.Context(), newTestComposer("").TestMessage("n", "ops"))

	if err != nil || len(backend.received) != len(e.To) {
		t.Errorf("%d of %d recipients got the mail: %v", len(backend.received), len(e.To), err)
	}
}
