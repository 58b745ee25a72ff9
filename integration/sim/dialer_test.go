package sim

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wrapper"
)

// dialer connects a wrapper to gateways over the in-memory network, with or without TLS.
type dialer struct{ wrapper *wrapperProcess }

// Dial implements wrapper.Dialer.
func (d dialer) Dial(ctx context.Context, url string) (wrapper.Link, error) {
	m := d.wrapper.machine
	m.gate.wait()
	if d.wrapper.isKilled() {
		return nil, errProcessDead
	}
	var exporter []byte
	transport := &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			return m.w.net.Host(m.name).Dial(ctx, addr)
		},
	}
	if m.w.plan.useTLS {
		transport.DialTLSContext = func(ctx context.Context, _, addr string) (conn net.Conn, err error) {
			conn, exporter, err = d.handshake(ctx, addr)
			return conn, err
		}
	} else {
		url = strings.Replace(url, "wss://", "ws://", 1)
	}
	conn, _, err := websocket.Dial(ctx, url, &websocket.DialOptions{
		HTTPClient: &http.Client{Transport: transport}, CompressionMode: websocket.CompressionDisabled,
	})
	if err != nil {
		return nil, fmt.Errorf("dial gateway: %w", err)
	}
	m.w.connections.Add(1)
	conn.SetReadLimit(wire.MaxBytesToWrapper)
	l := &link{wrapper: d.wrapper, conn: conn, exporter: exporter, targets: map[int]model.TargetRef{}}
	d.wrapper.mu.Lock()
	d.wrapper.links = append(d.wrapper.links, l)
	d.wrapper.mu.Unlock()
	if d.wrapper.isKilled() {
		conn.CloseNow()
		return nil, errProcessDead
	}
	return l, nil
}

func (d dialer) handshake(ctx context.Context, addr string) (net.Conn, []byte, error) {
	w := d.wrapper.machine.w
	raw, err := w.net.Host(d.wrapper.machine.name).Dial(ctx, addr)
	if err != nil {
		return nil, nil, err
	}
	conn := tls.Client(raw, keys.PinnedClientTLS(w.keyring.GatewayCAPin()))
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return nil, nil, err
	}
	state := conn.ConnectionState()
	exporter, err := state.ExportKeyingMaterial(wire.ExporterLabel, nil, 32)
	return conn, exporter, err
}

// link is a wrapper's connection to a gateway. It checks every ack and grant that it receives against the committed
// log.
type link struct {
	wrapper  *wrapperProcess
	conn     *websocket.Conn
	exporter []byte

	mu      sync.Mutex // guards targets
	targets map[int]model.TargetRef
}

// ChannelBinding implements wrapper.Link.
func (l *link) ChannelBinding() []byte { return l.exporter }

// Close implements wrapper.Link.
func (l *link) Close() { l.conn.CloseNow() }

// Send implements wrapper.Link.
func (l *link) Send(ctx context.Context, msg *wire.Message) error {
	l.wrapper.machine.gate.wait()
	if l.wrapper.isKilled() {
		return errProcessDead
	}
	if msg.RunNum != 0 {
		l.setTarget(msg.Run, model.TargetRef{Run: msg.RunNum, Target: msg.Target})
	}
	if msg.Type == wire.TypeStart || msg.Type == wire.TypeResult {
		l.recordSent(msg.Run, msg.Seq)
	}
	data, err := wire.Encode(msg)
	if err != nil {
		return err
	}
	return l.conn.Write(ctx, websocket.MessageText, data)
}

// SendFrame implements wrapper.Link.
func (l *link) SendFrame(ctx context.Context, f *wire.Frame) error {
	l.wrapper.machine.gate.wait()
	if l.wrapper.isKilled() {
		return errProcessDead
	}
	l.recordSent(f.Run, f.Seq)
	return l.conn.Write(ctx, websocket.MessageBinary, wire.AppendFrame(nil, f))
}

// Recv implements wrapper.Link.
func (l *link) Recv(ctx context.Context) (*wire.Message, error) {
	kind, data, err := l.conn.Read(ctx)
	l.wrapper.machine.gate.wait()
	switch {
	case err != nil:
		return nil, err
	case l.wrapper.isKilled():
		return nil, errProcessDead
	case kind != websocket.MessageText:
		return nil, fmt.Errorf("a gateway sent a binary frame")
	}
	msg, err := wire.Decode(data)
	if err == nil {
		l.checkMessage(msg)
		l.wrapper.machine.gate.wait()
	}
	return msg, err
}

func (l *link) recordSent(run int, seq uint64) {
	l.mu.Lock()
	ref := l.targets[run]
	l.mu.Unlock()
	l.wrapper.machine.w.commits.recordSent(sentUpdate{ref, seq})
}

func (l *link) setTarget(run int, ref model.TargetRef) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.targets[run] = ref
}

// checkMessage checks a received ack or grant against the committed log. For a grant, it also calls the world's onGrant
// hook.
func (l *link) checkMessage(msg *wire.Message) {
	if msg.Type == wire.TypeRuns {
		for i, r := range msg.Runs {
			l.setTarget(i, model.TargetRef{Run: r.RunNum, Target: r.Target})
		}
	}
	l.mu.Lock()
	ref := l.targets[msg.Run]
	l.mu.Unlock()
	switch msg.Type {
	case wire.TypeAck:
		l.wrapper.machine.w.commits.checkAck(ref, msg)
	case wire.TypeGrant:
		l.wrapper.machine.w.commits.checkGrant(ref, l.wrapper)
		if onGrant := l.wrapper.machine.w.onGrant.Load(); onGrant != nil {
			(*onGrant)(l.wrapper)
		}
	}
}
