package rig

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"time"

	"github.com/gobwas/ws"

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/wire"
)

// A simulated wrapper speaks the same protocol as sp_wrapper, but runs no commands.

// dialTimeout limits a dial, including its handshakes. It is long because a host is slow when all its cores are busy.
const dialTimeout = time.Minute

var errProtocol = errors.New("unexpected answer")

// wrapperConn is the connection of one simulated wrapper. Only one goroutine may use it at a time. It is as lightweight
// as possible because, unlike a real wrapper, it shares its cores with the nodes being measured.
type wrapperConn struct {
	conn        net.Conn
	reader      *bufio.Reader
	tls         *tls.Conn // nil without TLS
	lastSent    uint64    // sequence number of the last update that was sent
	nextUnacked uint64    // next sequence number according to the latest ack; initially 1
	heartbeats  uint64
}

// dial connects to a gateway as a wrapper does. If conf is nil, it does not use TLS.
func dial(ctx context.Context, addr string, conf *tls.Config) (*wrapperConn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	c := &wrapperConn{conn: conn, nextUnacked: 1}
	if err := c.handshake(ctx, addr, conf); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return c, nil
}

func (c *wrapperConn) handshake(ctx context.Context, addr string, conf *tls.Config) error {
	if conf != nil {
		c.tls = tls.Client(c.conn, conf)
		c.conn = c.tls
	}
	defer context.AfterFunc(ctx, func() { _ = c.conn.SetDeadline(time.Unix(1, 0)) })()
	dialer := ws.Dialer{ReadBufferSize: 1024, WriteBufferSize: 1024}
	reader, _, err := dialer.Upgrade(c.conn, &url.URL{Scheme: "ws", Host: addr, Path: wire.Path})
	if reader == nil { // no data followed the handshake
		reader = bufio.NewReaderSize(c.conn, 1024)
	}
	c.reader = reader
	return err
}

func (c *wrapperConn) send(m *wire.Message) error {
	b, err := wire.Encode(m)
	if err != nil {
		return err
	}
	return c.writeFrame(ws.NewTextFrame(b))
}

// writeFrame sends a WebSocket frame. It masks the frame's payload in place.
func (c *wrapperConn) writeFrame(f ws.Frame) error {
	b, err := ws.CompileFrame(ws.MaskFrameInPlace(f))
	if err != nil {
		return err
	}
	_, err = c.conn.Write(b)
	return err
}

func (c *wrapperConn) read() (*wire.Message, error) {
	header, err := ws.ReadHeader(c.reader)
	if err != nil {
		return nil, err
	}
	if header.Length > wire.MaxBytesToWrapper {
		return nil, fmt.Errorf("%w: a frame of %d bytes", errProtocol, header.Length)
	}
	payload := make([]byte, header.Length)
	if _, err := io.ReadFull(c.reader, payload); err != nil {
		return nil, err
	}
	switch header.OpCode {
	case ws.OpText:
	case ws.OpPing:
		if err := c.writeFrame(ws.NewPongFrame(payload)); err != nil {
			return nil, err
		}
		return c.read()
	case ws.OpClose:
		code, reason := ws.ParseCloseFrameData(payload)
		return nil, fmt.Errorf("%w: closed with %d %s", errProtocol, code, reason)
	default:
		return nil, fmt.Errorf("%w: a frame with opcode %d", errProtocol, header.OpCode)
	}
	m, err := wire.Decode(payload)
	if err == nil && m.Type == wire.TypeAck {
		c.nextUnacked = max(c.nextUnacked, m.Next)
	}
	return m, err
}

func (c *wrapperConn) expect(kind wire.Type) (*wire.Message, error) {
	m, err := c.read()
	if err != nil {
		return nil, err
	}
	if m.Type != kind {
		return nil, fmt.Errorf("%w: want %s, got %+v", errProtocol, kind, m)
	}
	return m, nil
}

// credentials holds the values with which a wrapper identifies itself and its launch.
type credentials struct {
	cluster, launch, token, machine string
	key                             ed25519.PrivateKey
}

// obtainGrant responds to the gateway's challenge and then requests the grant.
func (c *wrapperConn) obtainGrant(creds *credentials) error {
	challenge, err := c.expect(wire.TypeChallenge)
	if err != nil {
		return err
	}
	var secret [32]byte
	_, _ = rand.Read(secret[:]) // never fails
	nonce := sha256.Sum256(secret[:])
	var exporter []byte
	if c.tls != nil {
		state := c.tls.ConnectionState()
		if exporter, err = state.ExportKeyingMaterial(wire.ExporterLabel, nil, 32); err != nil {
			return err
		}
	}
	hello := &wire.Message{
		Type:    wire.TypeHello,
		Version: wire.Version,
		Launch:  creds.launch,
		Machine: creds.machine,
		BootID:  "boot-" + creds.machine,
		Host:    creds.machine,
		Build:   "bench",
		Nonce:   nonce[:],
		Token:   creds.token,
		Proof: &wire.IdentityProof{
			Kind: "ed25519-file",
			Key:  wire.Base64Bytes(creds.key.Public().(ed25519.PublicKey)),
			Signature: ed25519.Sign(creds.key,
				wire.HandshakeTranscript(creds.cluster, creds.launch, creds.machine, nonce[:],
					challenge.Challenge, exporter)),
		},
	}
	if err := c.roundTrip(hello, wire.TypeRuns); err != nil {
		return err
	}
	return c.roundTrip(&wire.Message{Type: wire.TypeStart, Ask: 1}, wire.TypeGrant)
}

// roundTrip sends m and expects a response of type want. It sends m again for as long as a busy node responds with
// "retry".
func (c *wrapperConn) roundTrip(m *wire.Message, want wire.Type) error {
	for {
		if err := c.send(m); err != nil {
			return err
		}
		got, err := c.read()
		switch {
		case err != nil:
			return err
		case got.Type == want:
			return nil
		case got.Type != wire.TypeRetry:
			return fmt.Errorf("%w: want %s, got %+v", errProtocol, want, got)
		}
		time.Sleep(time.Duration(got.AfterMS) * time.Millisecond)
		if m.Type == wire.TypeStart {
			m.Ask++
		}
	}
}

// runToCompletion does everything that a wrapper does for a command that exits immediately: it obtains the grant,
// reports the result, and waits for the final ack.
func (c *wrapperConn) runToCompletion(creds *credentials) error {
	if err := c.obtainGrant(creds); err != nil {
		return err
	}
	for _, m := range []*wire.Message{
		{Type: wire.TypeStarted, PID: 1}, {Type: wire.TypeResult, Seq: 1, Cause: "exit"},
	} {
		if err := c.send(m); err != nil {
			return err
		}
	}
	for {
		m, err := c.expect(wire.TypeAck)
		if err != nil || m.Ended {
			return err
		}
	}
}

// heartbeat keeps an idle session open.
func (c *wrapperConn) heartbeat() error {
	c.heartbeats++
	if err := c.send(&wire.Message{Type: wire.TypeBeat, N: c.heartbeats}); err != nil {
		return err
	}
	for {
		m, err := c.read()
		if err != nil || m.Type == wire.TypeBeat {
			return err
		}
	}
}

// sendChunk sends data as the next chunk of output. It encodes the frame in buf, and returns the buffer for reuse.
func (c *wrapperConn) sendChunk(buf, data []byte) ([]byte, error) {
	c.lastSent++
	buf = wire.AppendFrame(buf[:0], &wire.Frame{
		Kind: wire.FrameOutput, Seq: c.lastSent, AtMillis: c.lastSent, Data: data,
	})
	return buf, c.writeFrame(ws.NewBinaryFrame(buf))
}

// push sends output in chunks of size bytes until the deadline, and then waits for the remaining acks. The window
// parameter limits how many chunks may be unacknowledged at a time. It returns the number of chunks acknowledged before
// the deadline and a sample of the ack latencies.
func (c *wrapperConn) push(deadline time.Time, size, window int) (acked uint64, sample []time.Duration, err error) {
	data := make([]byte, size)
	sentAt := make([]time.Time, window)
	_, _ = rand.Read(data) // never fails
	var buf []byte
	firstSeq := c.nextUnacked
	for {
		sending := time.Now().Before(deadline)
		for sending && c.lastSent+1 < c.nextUnacked+uint64(window) {
			if buf, err = c.sendChunk(buf, data); err != nil {
				return 0, nil, err
			}
			sentAt[c.lastSent%uint64(window)] = time.Now()
		}
		if c.lastSent+1 == c.nextUnacked && !sending {
			return acked, sample, nil
		}
		oldestUnacked := c.nextUnacked
		if _, err := c.read(); err != nil {
			return 0, nil, err
		}
		if c.nextUnacked == oldestUnacked {
			continue
		}
		now := time.Now()
		if now.Before(deadline) {
			acked = c.nextUnacked - firstSeq
		}
		// Sample only the oldest chunk that this ack covers.
		sample = append(sample, now.Sub(sentAt[oldestUnacked%uint64(window)]))
	}
}

func pinnedTLSConfig(pin string) (*tls.Config, error) {
	parsed, err := keys.ParsePin(pin)
	if err != nil {
		return nil, err
	}
	return keys.PinnedClientTLS(parsed), nil
}
