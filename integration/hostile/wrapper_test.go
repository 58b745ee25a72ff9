//go:build system

package hostile

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/wire"
)

// hostileWrapper acts as the wrapper for one launch, and ignores the protocol's rules.
type hostileWrapper struct {
	machine, launchID, clusterID, token string
	urls                                []string
	tlsConfig                           *tls.Config
	key                                 ed25519.PrivateKey
	secret                              [32]byte

	run          wire.RunAssignment // set by acquireGrant
	messagesSent atomic.Int64
	bytesSent    atomic.Int64
	connections  atomic.Int64
}

// newHostileWrapper returns a hostileWrapper for the command-line arguments that the node passed to the wrapper.
func newHostileWrapper(line string) (*hostileWrapper, error) {
	flags := map[string]string{}
	args := strings.Fields(line)
	for i := 1; i+1 < len(args); i += 2 {
		flags[args[i]] = args[i+1]
	}
	text, err := os.ReadFile(flags["--key"])
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, errors.New("no key in " + flags["--key"])
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	pin, err := keys.ParsePin(flags["--pin"])
	if err != nil {
		return nil, err
	}
	w := &hostileWrapper{
		machine:   flags["--machine"],
		launchID:  flags["--id"],
		clusterID: flags["--cluster"],
		token:     flags["--token"],
		urls:      strings.Split(flags["--urls"], ","),
		tlsConfig: keys.PinnedClientTLS(pin),
		key:       key.(ed25519.PrivateKey),
	}
	_, _ = rand.Read(w.secret[:]) // never fails
	return w, nil
}

// gatewayConn is a connection to a gateway. Only one goroutine reads from it, while others may write.
type gatewayConn struct {
	*websocket.Conn
	wrapper   *hostileWrapper
	tlsConn   *tls.Conn
	challenge []byte
	nextSeq   atomic.Uint64 // latest sequence number that the gateway asked for, or 0 for none
}

func (w *hostileWrapper) dial(ctx context.Context, url string) (*gatewayConn, error) {
	c := &gatewayConn{wrapper: w}
	transport := &http.Transport{DialTLSContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
		netConn, err := (&tls.Dialer{Config: w.tlsConfig}).DialContext(ctx, network, addr)
		if err == nil {
			c.tlsConn = netConn.(*tls.Conn)
		}
		return netConn, err
	}}
	var err error
	c.Conn, _, err = websocket.Dial(ctx, url+wire.Path, &websocket.DialOptions{
		HTTPClient: &http.Client{Transport: transport},
	})
	if err != nil {
		return nil, err
	}
	w.connections.Add(1)
	c.SetReadLimit(wire.MaxBytesToWrapper)
	challenge, err := c.receive(ctx)
	if err != nil {
		return nil, errors.Join(err, c.CloseNow())
	}
	c.challenge = challenge.Challenge
	return c, nil
}

func (c *gatewayConn) receive(ctx context.Context) (*wire.Message, error) {
	_, b, err := c.Read(ctx)
	if err != nil {
		return nil, err
	}
	return wire.Decode(b)
}

func (c *gatewayConn) send(ctx context.Context, msg *wire.Message) error {
	b, err := wire.Encode(msg)
	if err != nil {
		return err
	}
	c.wrapper.messagesSent.Add(1)
	c.wrapper.bytesSent.Add(int64(len(b)))
	return c.Write(ctx, websocket.MessageText, b)
}

func (c *gatewayConn) sendFrame(ctx context.Context, f *wire.Frame) error {
	b := wire.AppendFrame(nil, f)
	c.wrapper.messagesSent.Add(1)
	c.wrapper.bytesSent.Add(int64(len(b)))
	return c.Write(ctx, websocket.MessageBinary, b)
}

// request sends msg and returns the response if its type is in want. It resends msg after a retry response, and returns
// an error for any other type.
func (c *gatewayConn) request(ctx context.Context, msg *wire.Message, want ...wire.Type) (*wire.Message, error) {
	for {
		if err := c.send(ctx, msg); err != nil {
			return nil, err
		}
		resp, err := c.receive(ctx)
		if err != nil {
			return nil, err
		}
		for _, kind := range want {
			if resp.Type == kind {
				return resp, nil
			}
		}
		if resp.Type != wire.TypeRetry {
			return nil, fmt.Errorf("%s was answered by %+v", msg.Type, resp)
		}
		time.Sleep(time.Duration(resp.AfterMS) * time.Millisecond)
		if msg.Type == wire.TypeStart {
			msg.RequestNum++
		}
	}
}

func (c *gatewayConn) newHello() (*wire.Message, error) {
	state, nonce := c.tlsConn.ConnectionState(), sha256.Sum256(c.wrapper.secret[:])
	exporter, err := state.ExportKeyingMaterial(wire.ExporterLabel, nil, 32)
	if err != nil {
		return nil, err
	}
	w := c.wrapper
	return &wire.Message{
		Type:    wire.TypeHello,
		Version: wire.Version,
		Launch:  w.launchID,
		Machine: w.machine,
		BootID:  "b",
		Host:    w.machine,
		Nonce:   nonce[:],
		Token:   w.token,
		Text:    strings.Repeat("r", 4000),
		Proof: wire.SignWithFileKey(w.key,
			wire.HandshakeTranscript(w.clusterID, w.launchID, w.machine, nonce[:], c.challenge, exporter)),
	}, nil
}

// acquireGrant requests the grant for the launch, following the protocol like any other wrapper.
func (w *hostileWrapper) acquireGrant(ctx context.Context) error {
	c, err := w.dial(ctx, w.urls[0])
	if err != nil {
		return err
	}
	defer c.CloseNow() //nolint:errcheck // the connection is no longer needed
	hello, err := c.newHello()
	if err != nil {
		return err
	}
	runs, err := c.request(ctx, hello, wire.TypeRuns)
	if err != nil {
		return err
	}
	w.run = runs.Runs[0]
	_, err = c.request(ctx, &wire.Message{Type: wire.TypeStart, RequestNum: 1}, wire.TypeGrant)
	return err
}

// flood sends as much as it can to all gateways until ctx is done.
func (w *hostileWrapper) flood(ctx context.Context) {
	var group sync.WaitGroup
	for _, url := range w.urls {
		floods := []func(context.Context, *gatewayConn) error{
			w.floodOutput, w.floodRepeatedMessages, w.floodInvalidMessages,
		}
		for _, sendTraffic := range floods {
			group.Go(func() {
				for ctx.Err() == nil {
					c, err := w.dial(ctx, url)
					if err != nil {
						continue
					}
					_ = sendTraffic(ctx, c) // errors are expected, because the gateway keeps disconnecting
					_ = c.CloseNow()
				}
			})
		}
	}
	group.Wait()
}

func (w *hostileWrapper) newResume(secret []byte) *wire.Message {
	return &wire.Message{Type: wire.TypeResume, RunNum: w.run.RunNum, Target: w.run.Target, Secret: secret}
}

// floodOutput sends all kinds of output chunks, as fast as the gateway reads them.
func (w *hostileWrapper) floodOutput(ctx context.Context, c *gatewayConn) error {
	resumed, err := c.request(ctx, w.newResume(w.secret[:]), wire.TypeResumed, wire.TypeGrant)
	if err != nil {
		return err
	}
	c.nextSeq.Store(max(resumed.NextSeq, 1))
	go func() {
		for {
			msg, err := c.receive(ctx)
			if err != nil {
				return
			}
			if msg.Type == wire.TypeExpect || msg.Type == wire.TypeAck {
				c.nextSeq.Store(msg.NextSeq)
			}
		}
	}()
	large := make([]byte, wire.MaxOutput)
	seq := c.nextSeq.Load()
	for i := 0; ; i++ {
		if next := c.nextSeq.Swap(0); next != 0 && i%64 == 0 {
			seq = next
		}
		frame := &wire.Frame{Kind: wire.FrameSkip, Seq: seq, AtMillis: 1 << 62, SeqSpan: 1, SkippedBytes: 1 << 40}
		switch i % 8 {
		case 1, 2:
			frame = &wire.Frame{Kind: wire.FrameOutput, Seq: seq, Data: large[:1]}
		case 3:
			frame = &wire.Frame{Kind: wire.FrameOutput, Seq: seq}
		case 4:
			if i%64 == 4 {
				frame = &wire.Frame{Kind: wire.FrameOutput, Seq: seq, Data: large}
			}
		}
		seq++
		if err := c.sendFrame(ctx, frame); err != nil {
			return err
		}
		if i%64 == 0 {
			if err := c.send(ctx, &wire.Message{Type: wire.TypeBeat, BeatNum: uint64(i)}); err != nil {
				return err
			}
		}
	}
}

// floodRepeatedMessages keeps repeating messages that a real wrapper sends only once.
func (w *hostileWrapper) floodRepeatedMessages(ctx context.Context, c *gatewayConn) error {
	hello, err := c.newHello()
	if err != nil {
		return err
	}
	if _, err := c.request(ctx, hello, wire.TypeRuns); err != nil {
		return err
	}
	go discardMessages(ctx, c)
	for i := uint32(2); ; i++ {
		text := strings.Repeat(string(rune('a'+i%26)), 4000)
		for _, msg := range []*wire.Message{
			{Type: wire.TypeStart, RequestNum: i},
			{Type: wire.TypeStarted, PID: 1},
			{Type: wire.TypeRemark, Text: text},
			{Type: wire.TypeSoftTimeout, Text: text},
		} {
			if err := c.send(ctx, msg); err != nil {
				return err
			}
		}
	}
}

// floodInvalidMessages tries to resume with a wrong secret and sends a hello with an invalid proof. It then keeps
// reporting that the job's lock is held.
func (w *hostileWrapper) floodInvalidMessages(ctx context.Context, c *gatewayConn) error {
	for i := range 20 {
		if _, err := c.request(ctx, w.newResume(make([]byte, 32)), wire.TypeRefused, wire.TypeResumed); err != nil {
			return fmt.Errorf("resume %d: %w", i, err)
		}
	}
	hello, err := c.newHello()
	if err != nil {
		return err
	}
	nonce := sha256.Sum256(nil)
	hello.Nonce = nonce[:] // not the nonce that the proof signed
	_ = c.send(ctx, hello)
	go discardMessages(ctx, c)
	for {
		if err := c.send(ctx, &wire.Message{Type: wire.TypeLocked, Text: strings.Repeat("l", 4000)}); err != nil {
			return err
		}
	}
}

func discardMessages(ctx context.Context, c *gatewayConn) {
	for {
		if _, err := c.receive(ctx); err != nil {
			return
		}
	}
}
