package notify

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/sinks"
)

// mailbox is a real SMTP server with STARTTLS and login.
type mailbox struct {
	mu     sync.Mutex
	got    map[string][]string // texts by address
	refuse map[string]error
	user   string
	logins []string // mechanisms that are offered; only PLAIN and LOGIN work
}

func (m *mailbox) NewSession(*smtp.Conn) (smtp.Session, error) { return &session{box: m}, nil }

type session struct {
	box *mailbox
	to  string
}

func (*session) Reset()                               {}
func (*session) Logout() error                        { return nil }
func (s *session) AuthMechanisms() []string           { return s.box.logins }
func (*session) Mail(string, *smtp.MailOptions) error { return nil }
func (s *session) Auth(mechanism string) (sasl.Server, error) {
	switch mechanism {
	case sasl.Login:
		return &loginServer{box: s.box}, nil
	case sasl.Plain:
	default:
		return nil, smtp.ErrAuthFailed
	}
	return sasl.NewPlainServer(func(_, user, password string) error {
		if password != "hunter2" {
			return errors.New("who?")
		}
		s.box.user = user
		return nil
	}), nil
}

// loginServer speaks LOGIN, which the library only knows as a client.
type loginServer struct {
	box  *mailbox
	said []string
}

func (l *loginServer) Next(response []byte) (challenge []byte, done bool, err error) {
	if response != nil {
		l.said = append(l.said, string(response))
	}
	switch {
	case len(l.said) == 0:
		return []byte("Username:"), false, nil
	case len(l.said) == 1:
		return []byte("Password:"), false, nil
	case l.said[1] != "hunter2":
		return nil, true, smtp.ErrAuthFailed
	}
	l.box.user = l.said[0]
	return nil, true, nil
}

func (s *session) Rcpt(to string, _ *smtp.RcptOptions) error {
	s.to = to
	s.box.mu.Lock()
	defer s.box.mu.Unlock()
	return s.box.refuse[to]
}

func (s *session) Data(r io.Reader) error {
	text, err := io.ReadAll(r)
	s.box.mu.Lock()
	defer s.box.mu.Unlock()
	if strings.Contains(string(text), "EICAR") {
		return &smtp.SMTPError{Code: 554, EnhancedCode: smtp.EnhancedCode{5, 7, 1}, Message: "message content rejected"}
	}
	s.box.got[s.to] = append(s.box.got[s.to], string(text))
	return err
}

func serveMail(t *testing.T, box *mailbox) (address string, roots *x509.CertPool) {
	t.Helper()
	certs := httptest.NewTLSServer(nil) // has one for 127.0.0.1
	certs.Close()
	roots = x509.NewCertPool()
	roots.AddCert(certs.Certificate())
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := smtp.NewServer(box)
	s.TLSConfig = &tls.Config{Certificates: certs.TLS.Certificates, MinVersion: tls.VersionTLS12}
	go func() { _ = s.Serve(ln) }()
	t.Cleanup(func() { _ = s.Close() })
	return ln.Addr().String(), roots
}

func TestEmailLogsRejectedRecipient(t *testing.T) {
	rejected := &smtp.SMTPError{Code: 550, Message: "no such user"}
	box := &mailbox{got: map[string][]string{}, refuse: map[string]error{"gone@example.org": rejected}}
	address, _ := serveMail(t, box)
	var log strings.Builder
	e := &Email{
		Server: address, From: "saltpeter@sp-1", To: []string{"gone@example.org", "ops@example.org"},
		Log: slog.New(slog.NewTextHandler(&log, nil)),
	}
	err := e.Send(t.Context(), composer("").message([]sinks.Record{event(1, saltpeter.AlertFailed, false)}))
	if err != nil || !strings.Contains(log.String(), "not delivered to gone@example.org") {
		t.Errorf("error %v, log %q", err, &log)
	}
}

func TestEmailGoesByTLSWithALogin(t *testing.T) {
	box := &mailbox{logins: []string{sasl.Plain}, got: map[string][]string{}, refuse: map[string]error{"gone@example.org": &smtp.SMTPError{Code: 550, Message: "no such user"}}}
	address, roots := serveMail(t, box)
	e := &Email{
		Server: address, From: "saltpeter@sp-1", To: []string{"gone@example.org", "ops@example.org", "slow@example.org"}, User: "sp", Cluster: "c",
		Password: func() (string, error) { return "hunter2", nil }, TLS: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
	}
	m := composer("disk full\n.\nQUIT\n").message([]sinks.Record{event(1, saltpeter.AlertFailed, false)})
	box.refuse["slow@example.org"] = &smtp.SMTPError{Code: 451, Message: "later"}
	if err := e.Send(t.Context(), m); err == nil {
		t.Error("one address has nothing, and that is no error")
	}
	delete(box.refuse, "slow@example.org")
	if err := e.Send(t.Context(), m); err != nil { // only what is missing
		t.Fatal(err)
	}
	if len(box.got) != 2 || len(box.got["ops@example.org"]) != 1 || len(box.got["slow@example.org"]) != 1 || box.user != "sp" {
		t.Fatalf("%+v", box.got)
	}
	text := box.got["ops@example.org"][0]
	for _, want := range []string{"Subject: [Saltpeter prod] back up failed on 2 of 12 machines", "Message-ID: <" + m.ID + "@c.saltpeter>", "Auto-Submitted: auto-generated", "\r\n  disk full\r\n  .\r\n  QUIT\r\n", "spctl why 'back up'"} {
		if !strings.Contains(strings.ReplaceAll(text, "\r\n ", " "), strings.ReplaceAll(want, "\r\n ", " ")) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
	if err := e.Send(t.Context(), composer("").Test("sp-1", "ops")); err == nil || !strings.HasPrefix(err.Error(), "not delivered to gone@example.org: ") || len(box.got["ops@example.org"]) != 2 {
		t.Errorf("a test tells of a refused address: %v", err)
	}
	for what, spoil := range map[string]func(*Email){
		"a wrong password":       func(e *Email) { e.Password = func() (string, error) { return "x", nil } },
		"an unknown certificate": func(e *Email) { e.TLS = &tls.Config{MinVersion: tls.VersionTLS12} },
		"no TLS for a login":     func(e *Email) { e.TLS = nil },
	} {
		bad := *e
		bad.id = ""
		spoil(&bad)
		if err := bad.Send(t.Context(), m); err == nil || strings.Contains(err.Error(), "ca_file") != (what == "an unknown certificate") {
			t.Errorf("with %s: %v", what, err)
		}
	}
}

// Over TLS a login is by PLAIN or LOGIN, whatever else a server offers. Without it, the error says what is missing.
func TestLogins(t *testing.T) {
	for _, test := range []struct {
		offered []string
		tls     bool
		want    string // of the error
	}{
		{[]string{"NTLM", sasl.Login}, true, ""},
		{[]string{"CRAM-MD5", "SCRAM-SHA-256", "XOAUTH2", sasl.Plain}, true, ""},
		{[]string{sasl.Plain, sasl.Login}, false, "a login needs TLS"},
		{[]string{"CRAM-MD5"}, false, "a login needs TLS"},
		{nil, false, "a login needs TLS"},
		{[]string{"XOAUTH2"}, true, "supported authentication mechanism"},
	} {
		box := &mailbox{logins: test.offered, got: map[string][]string{}}
		address, roots := serveMail(t, box)
		e := &Email{Server: address, From: "a@b", To: []string{"ops@example.org"}, User: `CORP\sp`, Password: func() (string, error) { return "hunter2", nil }}
		if test.tls {
			e.TLS = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
		}
		err := e.Send(t.Context(), composer("").Test("sp-1", "ops"))
		if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) || err == nil && box.user != `CORP\sp` {
			t.Errorf("%v offered, TLS %t: %v, user %q", test.offered, test.tls, err, box.user)
		}
	}
}

// A mail server that refuses what a machine said gets the message without it. An address that takes nothing for now keeps the others waiting
// for a while, not for a day.
func TestMailServersRefuseAMessage(t *testing.T) {
	box := &mailbox{got: map[string][]string{}, refuse: map[string]error{"full@example.org": &smtp.SMTPError{Code: 452, Message: "mailbox full"}}}
	address, _ := serveMail(t, box)
	e := &Email{Server: address, From: "a@b", To: []string{"ops@example.org"}}
	var refused []string
	tell := sinks.StatusReporter{Problem: func(text string) { t.Error(text) }, Refused: func(_ uint64, text string) { refused = append(refused, text) }}
	c := &Channel{Name: "ops", Sender: e, Composer: composer("EICAR")}
	bring := func(job string) {
		r := event(uint64(len(job)), saltpeter.AlertFailed, false)
		r.Job = job
		if err := c.Bring(t.Context(), []sinks.Record{r}, tell); err != nil {
			t.Fatal(err)
		}
	}
	bring("backup")
	if got := box.got["ops@example.org"]; len(got) != 1 || !strings.Contains(got[0], "backup failed") || len(refused) > 0 {
		t.Errorf("%q, refused %q", got, refused)
	}
	bring("EICAR")
	if got := box.got["ops@example.org"]; len(got) != 2 || !strings.Contains(got[1], "Saltpeter could not deliver a message here") || len(refused) != 1 || !strings.Contains(refused[0], "message content rejected") || strings.Contains(refused[0], "message ID") {
		t.Errorf("%q, refused %q", got, refused)
	}
	e.To = append(e.To, "full@example.org")
	if err := e.Send(t.Context(), composer("x").message([]sinks.Record{event(3, saltpeter.AlertFailed, false)})); err == nil {
		t.Error("nobody waits for a full mailbox")
	}
	e.slow["full@example.org"] = time.Now().Add(-waitForOne)
	bring("next")
	if got := box.got["ops@example.org"]; len(got) != 4 {
		t.Errorf("%q", got)
	}
}

// A server that says nothing holds up a leader that ends for no time.
func TestEmailEndsWithItsContext(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	began := time.Now()
	m := composer("").message([]sinks.Record{event(1, saltpeter.AlertFailed, false)})
	if err := (&Email{Server: ln.Addr().String(), From: "a@b", To: []string{"c@d"}}).Send(ctx, m); err == nil || time.Since(began) > 10*time.Second {
		t.Errorf("%v after %s", err, time.Since(began))
	}
}
