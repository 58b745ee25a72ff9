package notify

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// serveText starts a server that sends text to its first client and waits for the client to hang up. It returns the
// server's address.
func serveText(t *testing.T, text string) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		if conn, err := ln.Accept(); err == nil {
			defer conn.Close()
			io.WriteString(conn, text)
			io.Copy(io.Discard, conn)
		}
	}()
	return ln.Addr().String()
}

func TestEmailLimitsReplies(t *testing.T) {
	line := strings.Repeat("x", 1000) + "\r\n"
	for want, greeting := range map[string]string{
		"too large (limit 1 MiB)": strings.Repeat("220-"+line, 2000),
		"554":                     strings.Repeat("554-"+line, 500) + "554 no\r\n",
	} {
		e := &Email{Server: serveText(t, greeting), From: "a@b", To: []string{"c@d"}}
		err := e.Send(t.Context(), newTestComposer("").TestMessage("sp-1", "ops"))
		if err == nil || len(err.Error()) > 700 || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q in a short error, got %.800v", want, err)
		}
	}
}

// Connections to port 465 start with TLS. The mail library sends a password only over a *tls.Conn.
func TestEmailDialsImplicitTLS(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	e := &Email{TLS: server.Client().Transport.(*http.Transport).TLSClientConfig}
	conn, err := e.dial(t.Context(), "tcp", server.Listener.Addr().String(), true)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if tlsConn, ok := conn.(*tls.Conn); !ok || len(tlsConn.ConnectionState().VerifiedChains) == 0 {
		t.Errorf("connection is a %T, want a verified *tls.Conn", conn)
	}
}

func TestWebhookShortensMalformedResponse(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			defer conn.Close()
			io.WriteString(conn, strings.Repeat("x", 50_000)+"\r\n")
			io.Copy(io.Discard, conn)
		}
	}))
	defer server.Close()
	err := newTestWebhook(server.URL).Send(t.Context(), newTestComposer("").TestMessage("sp-1", "ops"))
	if err == nil || len(err.Error()) > 400 || !strings.Contains(err.Error(), "malformed") {
		t.Errorf("err = %.500v, want a short error about a malformed response", err)
	}
}
