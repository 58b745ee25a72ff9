package notify

import (
	"context"
	"crypto/tls"
	"net"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/wneessen/go-mail"

	"github.com/syscollective/saltpeter/internal/sys/bounded"
)

// maxReplyBytes limits how much is read from the mail server on one connection.
const maxReplyBytes = 1 << 20

// replyTimeout is how long a mail server may take for each reply. RFC 5321, section 4.5.3.2, asks for ten minutes after
// a message's content, and forbids one limit for the whole session.
const replyTimeout = 10 * time.Minute

// smtpConn starts replyTimeout anew with each command. The mail library does so only once for each message.
type smtpConn struct{ net.Conn }

func (c smtpConn) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(replyTimeout)) // if the connection is closed, Write says so
	return c.Conn.Write(p)
}

// implicitTLSPort is the port on which connections start with TLS. Other ports use STARTTLS.
const implicitTLSPort = 465

// newClient returns an SMTP client whose connections are closed when ctx is done. A nil e.TLS disables TLS.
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
	var client *mail.Client
	options := []mail.Option{
		mail.WithPort(port), mail.WithTimeout(replyTimeout), mail.WithTLSPolicy(policy),
		mail.WithoutNoop(), // servers limit the commands that send no mail
		mail.WithDialContextFunc(func(_ context.Context, network, address string) (net.Conn, error) {
			// Use the outer ctx, which covers the whole session and not only the dial.
			conn, err := e.dial(ctx, network, address, port == implicitTLSPort)
			if err != nil {
				return nil, err
			}
			hostname, _ := os.Hostname() // greetingName replaces an empty name
			return conn, mail.WithHELO(greetingName(hostname, e.From, conn.LocalAddr()))(client)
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
	client, err = mail.NewClient(host, options...)
	return client, err
}

var fullDomainPattern = regexp.MustCompile(`(?i)^([a-z0-9-]+\.)+[a-z][a-z0-9-]*$`)

// greetingName returns the name for the EHLO command, where RFC 5321 allows only a full domain name or an address
// literal. The name is the host's, or else the domain of the sender, or else the connection's local address.
func greetingName(hostname, from string, local net.Addr) string {
	fromDomain := strings.TrimRight(from[strings.LastIndexByte(from, '@')+1:], "> ")
	for _, name := range []string{hostname, fromDomain} {
		if fullDomainPattern.MatchString(name) {
			return name
		}
	}

	ip := local.(*net.TCPAddr).IP
	if ip.To4() == nil {
		return "[IPv6:" + ip.String() + "]"
	}
	return "[" + ip.String() + "]"
}

// dial opens a connection to the mail server, and closes it when ctx is done.
func (e *Email) dial(ctx context.Context, network, address string, implicitTLS bool) (net.Conn, error) {
	dialCtx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	raw, err := (&net.Dialer{}).DialContext(dialCtx, network, address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = raw.Close() })

	// Limit the raw connection, not the TLS one. The library detects encryption by checking for the type *tls.Conn.
	conn := bounded.LimitConn(smtpConn{raw}, maxReplyBytes)
	if !implicitTLS || e.TLS == nil {
		return conn, nil
	}

	config := e.TLS.Clone()
	if config.ServerName, _, err = net.SplitHostPort(address); err != nil {
		return nil, err
	}
	tlsConn := tls.Client(conn, config)
	if err := tlsConn.HandshakeContext(dialCtx); err != nil {
		return nil, err
	}
	return tlsConn, nil
}
