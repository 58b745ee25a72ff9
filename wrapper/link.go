package wrapper

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/sys/bounded"
	"github.com/syscollective/saltpeter/internal/sys/dnscache"
	"github.com/syscollective/saltpeter/internal/wire"
)

// Link is a connection to a gateway. One goroutine may send while another receives.
type Link interface {
	// Send sends a control message.
	Send(ctx context.Context, msg *wire.Message) error
	// SendFrame sends a frame of a command's output.
	SendFrame(ctx context.Context, f *wire.Frame) error
	// Recv returns the next control message.
	Recv(ctx context.Context) (*wire.Message, error)
	// ChannelBinding returns a value that is unique to this TLS connection (its exported keying material), or nil if
	// there is none. The machine signs the value, so that its proof of identity is valid on this connection only.
	ChannelBinding() []byte
	// Close closes the connection immediately.
	Close()
}

// Dialer opens connections to gateways.
type Dialer interface {
	Dial(ctx context.Context, url string) (Link, error)
}

// tlsExporterSize is the size in bytes of the value that is exported from a TLS connection to identify it.
const tlsExporterSize = 32

// webSocketDialer is a Dialer that opens WebSocket connections over TLS. It trusts only the certificate authority that
// the --pin flag identifies.
type webSocketDialer struct {
	tls  *tls.Config
	dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

// NewDialer returns the Dialer that sp_wrapper uses, without its cache of host names.
func NewDialer(pin keys.Pin) Dialer { return newDialer(pin) }

func newDialer(pin keys.Pin) *webSocketDialer {
	d := &net.Dialer{KeepAlive: 15 * time.Second}
	return &webSocketDialer{tls: keys.PinnedClientTLS(pin), dial: d.DialContext}
}

// withDNSCache makes d resolve host names through cache, and returns d.
func (d *webSocketDialer) withDNSCache(cache *dnscache.Cache) *webSocketDialer {
	d.dial = func(ctx context.Context, _, addr string) (net.Conn, error) { return cache.Dial(ctx, addr) }
	return d
}

// Dial implements Dialer.
func (d *webSocketDialer) Dial(ctx context.Context, url string) (Link, error) {
	// The TLS handshake is done by dialTLS, because net/http would not expose the connection's keying material.
	var exporter []byte
	transport := &http.Transport{
		DisableKeepAlives:      true,
		MaxResponseHeaderBytes: bounded.MaxHeaderBytes,
		// The context from net/http outlives the request, so an abandoned dial would stay open.
		DialTLSContext: func(_ context.Context, network, addr string) (net.Conn, error) {
			conn, keyingMaterial, err := d.dialTLS(ctx, network, addr)
			exporter = keyingMaterial
			return conn, err
		},
	}

	defer transport.CloseIdleConnections() // a handshake may end just after the request was canceled

	conn, _, err := websocket.Dial(ctx, url, &websocket.DialOptions{ //nolint:bodyclose // the library owns the body
		HTTPClient:      &http.Client{Transport: transport},
		CompressionMode: websocket.CompressionDisabled,
	})
	if err != nil {
		return nil, fmt.Errorf("dial gateway: %w", bounded.ShortenError(err))
	}
	conn.SetReadLimit(wire.MaxBytesToWrapper)
	return &webSocketLink{conn: conn, exporter: exporter}, nil
}

// dialTLS opens a TLS connection, and also returns its exported keying material. That value is unique to the
// connection, and the machine signs it to prove its identity.
func (d *webSocketDialer) dialTLS(ctx context.Context, network, addr string) (net.Conn, []byte, error) {
	raw, err := d.dial(ctx, network, addr)
	if err != nil {
		return nil, nil, err
	}
	conn := tls.Client(raw, d.tls)
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return nil, nil, err
	}

	state := conn.ConnectionState()
	exporter, err := state.ExportKeyingMaterial(wire.ExporterLabel, nil, tlsExporterSize)
	if err != nil {
		raw.Close()
		return nil, nil, fmt.Errorf("export keying material: %w", err)
	}
	return conn, exporter, nil
}

// webSocketLink is a Link over a WebSocket.
type webSocketLink struct {
	conn     *websocket.Conn
	exporter []byte
	frameBuf []byte // reused by SendFrame
}

// ChannelBinding implements Link.
func (l *webSocketLink) ChannelBinding() []byte { return l.exporter }

// Close implements Link. It ignores errors, because the connection is being abandoned.
func (l *webSocketLink) Close() { _ = l.conn.CloseNow() }

// Send implements Link.
func (l *webSocketLink) Send(ctx context.Context, msg *wire.Message) error {
	b, err := wire.Encode(msg)
	if err != nil {
		return err
	}
	return l.conn.Write(ctx, websocket.MessageText, b)
}

// SendFrame implements Link.
func (l *webSocketLink) SendFrame(ctx context.Context, f *wire.Frame) error {
	l.frameBuf = wire.AppendFrame(l.frameBuf[:0], f)
	return l.conn.Write(ctx, websocket.MessageBinary, l.frameBuf)
}

// Recv implements Link.
func (l *webSocketLink) Recv(ctx context.Context) (*wire.Message, error) {
	kind, b, err := l.conn.Read(ctx)
	if err != nil {
		return nil, err
	}
	if kind != websocket.MessageText {
		return nil, errors.New("receive: a gateway sent a binary frame")
	}
	return wire.Decode(b)
}
