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

// machine is one launch on a machine whose wrapper keeps to no rule.
type machine struct {
	name, launch, cluster, token string
	urls                         []string
	tls                          *tls.Config
	key                          ed25519.PrivateKey
	secret                       [32]byte

	run    wire.RunEntry // once it has won
	sent   atomic.Int64  // messages
	bytes  atomic.Int64
	dialed atomic.Int64
}

// fromArgs reads what the node gave the wrapper.
func fromArgs(line string) (*machine, error) {
	flags := map[string]string{}
	words := strings.Fields(line)
	for i := 1; i+1 < len(words); i += 2 {
		flags[words[i]] = words[i+1]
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
	m := &machine{name: flags["--machine"], launch: flags["--id"], cluster: flags["--cluster"], token: flags["--token"],
		urls: strings.Split(flags["--urls"], ","), tls: keys.PinnedClientTLS(pin), key: key.(ed25519.PrivateKey)}
	_, _ = rand.Read(m.secret[:]) // never fails
	return m, nil
}

// conn is a connection to a gateway. One goroutine reads it, others write.
type conn struct {
	*websocket.Conn
	m         *machine
	tls       *tls.Conn
	challenge []byte
	next      atomic.Uint64 // the number that the gateway asked for last, 0 = none
}

func (m *machine) dial(ctx context.Context, url string) (*conn, error) {
	c := &conn{m: m}
	transport := &http.Transport{DialTLSContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
		nc, err := (&tls.Dialer{Config: m.tls}).DialContext(ctx, network, addr)
		if err == nil {
			c.tls = nc.(*tls.Conn)
		}
		return nc, err
	}}
	var err error
	c.Conn, _, err = websocket.Dial(ctx, url+wire.Path, &websocket.DialOptions{HTTPClient: &http.Client{Transport: transport}})
	if err != nil {
		return nil, err
	}
	m.dialed.Add(1)
	c.SetReadLimit(wire.MaxToWrapper)
	got, err := c.read(ctx)
	if err != nil {
		return nil, errors.Join(err, c.CloseNow())
	}
	c.challenge = got.Challenge
	return c, nil
}

func (c *conn) read(ctx context.Context) (*wire.Message, error) {
	_, b, err := c.Read(ctx)
	if err != nil {
		return nil, err
	}
	return wire.Decode(b)
}

func (c *conn) say(ctx context.Context, m *wire.Message) error {
	b, err := wire.Encode(m)
	if err != nil {
		return err
	}
	c.m.sent.Add(1)
	c.m.bytes.Add(int64(len(b)))
	return c.Write(ctx, websocket.MessageText, b)
}

func (c *conn) frame(ctx context.Context, f *wire.Frame) error {
	b := wire.AppendFrame(nil, f)
	c.m.sent.Add(1)
	c.m.bytes.Add(int64(len(b)))
	return c.Write(ctx, websocket.MessageBinary, b)
}

// ask sends until the answer is one that is wanted.
func (c *conn) ask(ctx context.Context, m *wire.Message, want ...wire.Type) (*wire.Message, error) {
	for {
		if err := c.say(ctx, m); err != nil {
			return nil, err
		}
		got, err := c.read(ctx)
		if err != nil {
			return nil, err
		}
		for _, kind := range want {
			if got.Type == kind {
				return got, nil
			}
		}
		if got.Type != wire.TypeRetry {
			return nil, fmt.Errorf("%s was answered by %+v", m.Type, got)
		}
		time.Sleep(time.Duration(got.AfterMS) * time.Millisecond)
		if m.Type == wire.TypeStart {
			m.Ask++
		}
	}
}

func (c *conn) hello() (*wire.Message, error) {
	state, nonce := c.tls.ConnectionState(), sha256.Sum256(c.m.secret[:])
	exporter, err := state.ExportKeyingMaterial(wire.ExporterLabel, nil, 32)
	if err != nil {
		return nil, err
	}
	m := c.m
	return &wire.Message{Type: wire.TypeHello, Version: wire.Version, Launch: m.launch, Machine: m.name, BootID: "b", Host: m.name, Nonce: nonce[:], Token: m.token,
		Text:  strings.Repeat("r", 4000),
		Proof: wire.ProveByFile(m.key, wire.Transcript(m.cluster, m.launch, m.name, nonce[:], c.challenge, exporter))}, nil
}

// win gets the start granted, as every machine can.
func (m *machine) win(ctx context.Context) error {
	c, err := m.dial(ctx, m.urls[0])
	if err != nil {
		return err
	}
	defer c.CloseNow() //nolint:errcheck // it has served its turn
	hello, err := c.hello()
	if err != nil {
		return err
	}
	runs, err := c.ask(ctx, hello, wire.TypeRuns)
	if err != nil {
		return err
	}
	m.run = runs.Runs[0]
	_, err = c.ask(ctx, &wire.Message{Type: wire.TypeStart, Ask: 1}, wire.TypeGrant)
	return err
}

// rage sends all it can to all gateways until ctx ends.
func (m *machine) rage(ctx context.Context) {
	var group sync.WaitGroup
	for _, url := range m.urls {
		for _, work := range []func(context.Context, *conn) error{m.pour, m.pester, m.lie} {
			group.Go(func() {
				for ctx.Err() == nil {
					c, err := m.dial(ctx, url)
					if err != nil {
						continue
					}
					_ = work(ctx, c) // it is thrown out again and again
					_ = c.CloseNow()
				}
			})
		}
	}
	group.Wait()
}

func (m *machine) resume(secret []byte) *wire.Message {
	return &wire.Message{Type: wire.TypeResume, RunNum: m.run.RunNum, Target: m.run.Target, Secret: secret}
}

// pour sends pieces of output of all kinds, as fast as the gateway reads.
func (m *machine) pour(ctx context.Context, c *conn) error {
	got, err := c.ask(ctx, m.resume(m.secret[:]), wire.TypeResumed, wire.TypeGrant)
	if err != nil {
		return err
	}
	c.next.Store(max(got.Next, 1))
	go func() {
		for {
			got, err := c.read(ctx)
			if err != nil {
				return
			}
			if got.Type == wire.TypeExpect || got.Type == wire.TypeAck {
				c.next.Store(got.Next)
			}
		}
	}()
	large := make([]byte, wire.MaxOutput)
	seq := c.next.Load()
	for i := 0; ; i++ {
		if next := c.next.Swap(0); next != 0 && i%64 == 0 {
			seq = next
		}
		f := &wire.Frame{Kind: wire.FrameSkip, Seq: seq, AtMillis: 1 << 62, Covers: 1, Skipped: 1 << 40}
		switch i % 8 {
		case 1, 2:
			f = &wire.Frame{Kind: wire.FrameOutput, Seq: seq, Data: large[:1]}
		case 3:
			f = &wire.Frame{Kind: wire.FrameOutput, Seq: seq}
		case 4:
			if i%64 == 4 {
				f = &wire.Frame{Kind: wire.FrameOutput, Seq: seq, Data: large}
			}
		}
		seq++
		if err := c.frame(ctx, f); err != nil {
			return err
		}
		if i%64 == 0 {
			if err := c.say(ctx, &wire.Message{Type: wire.TypeBeat, N: uint64(i)}); err != nil {
				return err
			}
		}
	}
}

// pester says again and again what is said once.
func (m *machine) pester(ctx context.Context, c *conn) error {
	hello, err := c.hello()
	if err != nil {
		return err
	}
	if _, err := c.ask(ctx, hello, wire.TypeRuns); err != nil {
		return err
	}
	go drain(ctx, c)
	for i := uint32(2); ; i++ {
		text := strings.Repeat(string(rune('a'+i%26)), 4000)
		for _, said := range []*wire.Message{
			{Type: wire.TypeStart, Ask: i}, {Type: wire.TypeStarted, PID: 1}, {Type: wire.TypeRemark, Text: text}, {Type: wire.TypeSoft, Text: text},
		} {
			if err := c.say(ctx, said); err != nil {
				return err
			}
		}
	}
}

// lie presents secrets that are none, says that locks are held, and declines what it did not win.
func (m *machine) lie(ctx context.Context, c *conn) error {
	for i := range 20 {
		if _, err := c.ask(ctx, m.resume(make([]byte, 32)), wire.TypeRefused, wire.TypeResumed); err != nil {
			return fmt.Errorf("resume %d: %w", i, err)
		}
	}
	hello, err := c.hello()
	if err != nil {
		return err
	}
	nonce := sha256.Sum256(nil)
	hello.Nonce = nonce[:] // not what was signed
	_ = c.say(ctx, hello)
	go drain(ctx, c)
	for {
		if err := c.say(ctx, &wire.Message{Type: wire.TypeLocked, Text: strings.Repeat("l", 4000)}); err != nil {
			return err
		}
	}
}

func drain(ctx context.Context, c *conn) {
	for {
		if _, err := c.read(ctx); err != nil {
			return
		}
	}
}
