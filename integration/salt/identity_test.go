//go:build system

package salt

import (
	"context"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/wire"
)

// pendingLaunch is a launch for a paused minion. The launch is on the event bus, but no wrapper has responded to it.
type pendingLaunch struct {
	*testEnv
	publishedLaunch
	runID        string
	executionLog string // file to which the job's command appends a line
}

// newPendingLaunch pauses the minion m1 and publishes a launch for it. The minion stays paused until resumeAndVerify.
func newPendingLaunch(t *testing.T) *pendingLaunch {
	t.Helper()
	env := newTestEnv(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1}}, func(o *saltrig.Options) {
		o.Minions = 2
		o.IDs = o.IDs[:2]
	})
	pending := &pendingLaunch{testEnv: env, executionLog: filepath.Join(env.cluster.Dir, "ran")}
	env.writeJobs("coveted", map[string]map[string]any{
		"coveted": {
			"command":     "echo $PPID >> " + pending.executionLog,
			"targets":     "m1",
			"target_type": "list",
			"cwd":         "/",
			"user":        "root",
		},
	})
	bus := recordBus(t, env.salt, env.salt.Masters[0])
	secondBus := recordBus(t, env.salt, env.salt.Masters[1])
	env.must(env.salt.Pause("mn01"))
	pending.runID = env.startRun("coveted")
	env.waitForState(pending.runID, "m1", "launched")
	// Which master publishes the launch depends on which node is the leader.
	if leader := env.leader(); leader == env.cluster.Nodes[1] {
		bus = secondBus
	}
	pending.publishedLaunch = bus.waitForLaunch(env, pending.runID, "m1")
	return pending
}

// resumeAndVerify resumes the minion. It checks that the minion's own wrapper runs the command exactly once, and that
// earlier attempts by other clients left no trace in the replicated state.
func (p *pendingLaunch) resumeAndVerify() {
	p.t.Helper()
	if target := p.getTarget(p.runID, "m1"); target.State != "launched" || target.TwoHosts || target.Text != "" {
		p.t.Errorf("target before the minion resumed = %+v, want launched with no text or second host", target)
	}
	if _, err := os.Stat(p.executionLog); err == nil {
		p.t.Error("the command ran for an unauthorized wrapper")
	}
	p.must(p.salt.Resume("mn01"))
	target := p.waitForState(p.runID, "m1", "ok", "failed", "not-started", "unreachable", "lost")
	if target.State != "ok" || target.Text != "" || target.TwoHosts {
		p.t.Errorf("target after the minion resumed = %+v, want ok with no text or second host", target)
	}
	if text, err := os.ReadFile(p.executionLog); err != nil || strings.Count(string(text), "\n") != 1 {
		p.t.Errorf("execution log = %q, %v, want exactly one execution", text, err)
	}
}

// Every Salt user can read a launch on the event bus, so the launch alone must not be enough to start the command. The
// test uses it as another minion, under the right name with another minion's key, and without a key. The real minion's
// wrapper must still work afterwards.
func TestTokenFromTheBusIsRejected(t *testing.T) {
	t.Parallel()
	pending := newPendingLaunch(t)
	keyFile := func(i int) string { return filepath.Join(pending.salt.Minions[i].PKI, "minion.pem") }
	for _, tc := range []struct {
		name, machine string
		identity      []string
		wantReason    string
	}{
		{"another minion, with its own key", "m2", []string{"salt-key", "--key", keyFile(1)}, ""},
		{"this minion's name, another's key", "m1", []string{"salt-key", "--key", keyFile(1)}, "identity refused"},
		{"no key", "m1", []string{"token"}, "identity refused"},
	} {
		pending.assertWrapperRejected(tc.name, tc.machine, tc.identity, tc.wantReason)
	}
	pending.resumeAndVerify()
}

// assertWrapperRejected starts a wrapper with the launch from the event bus and the given identity. It checks that the
// wrapper logs a rejection with wantReason, exits, and leaves no journal.
func (p *pendingLaunch) assertWrapperRejected(name, machine string, identity []string, wantReason string) {
	p.t.Helper()
	stateDir := filepath.Join(p.cluster.Dir, "thief-"+strings.Map(func(r rune) rune {
		if r == ' ' || r == ',' || r == '\'' {
			return '-'
		}
		return r
	}, name))
	args := []string{"launch", "--state", stateDir, "--machine", machine}
	for _, flag := range []string{"--id", "--cluster", "--urls", "--token", "--pin", "--window"} {
		args = append(args, flag, p.flagValue(p.t, flag))
	}
	args = append(append(args, "--identity"), identity...)
	out, err := exec.CommandContext(p.ctx, p.cluster.Bin.Wrapper, args...).CombinedOutput()
	if err != nil {
		p.t.Fatalf("%s: %v: %s", name, err, out)
	}
	logFile := filepath.Join(stateDir, "wrapper.log")
	p.must(rig.Await(p.ctx, name+" to be refused", func() error {
		text, err := os.ReadFile(logFile)
		if err == nil && (!strings.Contains(string(text), "refused") || !strings.Contains(string(text), wantReason)) {
			err = fmt.Errorf("its log is %q", text)
		}
		return err
	}))
	p.must(rig.Await(p.ctx, name+" to end", func() error {
		if out, err := exec.CommandContext(p.ctx, "pgrep", "-f", stateDir).Output(); err == nil {
			return fmt.Errorf("process %s", out)
		}
		return nil
	}))
	text, _ := os.ReadFile(logFile)
	p.t.Logf("%s: %s", name, text)
	if entries, err := os.ReadDir(filepath.Join(stateDir, "journal")); err == nil && len(entries) > 0 {
		p.t.Errorf("%s: the rejected wrapper wrote a journal", name)
	}
}

// A hello with the minion's real proof is valid only on the connection that it was made for. If it is recorded and
// replayed on another connection, both the same node and another node reject it.
func TestReplayedHelloIsRejected(t *testing.T) {
	t.Parallel()
	pending := newPendingLaunch(t)
	urls := strings.Split(pending.flagValue(t, "--urls"), ",")
	originalConn := pending.connect(urls[0])
	hello := pending.newHello(originalConn)
	for _, url := range []string{urls[0], urls[len(urls)-1]} {
		conn := pending.connect(url)
		conn.mustSend(hello)
		if resp := conn.mustReceive(); resp.Type != wire.TypeRefused || !resp.Final || resp.Text != "identity refused" {
			t.Errorf("response to the replayed hello at %s = %+v, want a final \"identity refused\"", url, resp)
		}
		conn.mustSend(&wire.Message{Type: wire.TypeStart, RequestNum: 1})
		if resp, err := conn.receive(); err == nil || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("start after the replay at %s = %+v, %v, want the connection closed", url, resp, err)
		}
	}
	originalConn.mustSend(hello)
	if resp := originalConn.mustReceive(); resp.Type != wire.TypeRuns || len(resp.Runs) != 1 {
		t.Errorf("response to the hello on its original connection = %+v, want 1 run", resp)
	}
	originalConn.ws.CloseNow() //nolint:errcheck // the connection is open
	pending.resumeAndVerify()
}

// wrapperConn is a connection to a gateway, set up the way a wrapper does it.
type wrapperConn struct {
	env       *testEnv
	ws        *websocket.Conn
	exporter  []byte
	challenge *wire.Message
}

func (p *pendingLaunch) connect(url string) *wrapperConn {
	p.t.Helper()
	pin, err := keys.ParsePin(p.flagValue(p.t, "--pin"))
	p.must(err)
	c := &wrapperConn{env: p.testEnv}
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := (&tls.Dialer{Config: keys.PinnedClientTLS(pin)}).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		state := conn.(*tls.Conn).ConnectionState()
		c.exporter, err = state.ExportKeyingMaterial(wire.ExporterLabel, nil, 32)
		return conn, err
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialTLSContext: dial}}
	options := &websocket.DialOptions{HTTPClient: client}
	c.ws, _, err = websocket.Dial(p.ctx, url+wire.Path, options) //nolint:bodyclose // the library closes the body
	p.must(err)
	p.t.Cleanup(func() { c.ws.CloseNow() }) //nolint:errcheck // it may already be closed
	c.ws.SetReadLimit(wire.MaxBytesToWrapper)
	c.challenge = c.mustReceive()
	return c
}

// newHello returns the hello that m1's real wrapper would send on c.
func (p *pendingLaunch) newHello(c *wrapperConn) *wire.Message {
	p.t.Helper()
	text, err := os.ReadFile(filepath.Join(p.salt.Minions[0].PKI, "minion.pem"))
	p.must(err)
	block, _ := pem.Decode(text)
	if block == nil {
		p.t.Fatal("the minion's key is not PEM")
	}
	key, err := x509.ParsePKCS1PrivateKey(block.Bytes)
	p.must(err)
	bootID, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	p.must(err)
	nonce := sha256.Sum256([]byte("a secret"))
	hello := &wire.Message{
		Type:    wire.TypeHello,
		Version: wire.Version,
		Launch:  p.ID,
		Machine: "m1",
		BootID:  strings.TrimSpace(string(bootID)),
		Token:   p.flagValue(p.t, "--token"),
		Nonce:   nonce[:],
	}
	clusterID := p.flagValue(p.t, "--cluster")
	transcript := wire.HandshakeTranscript(clusterID, hello.Launch, hello.Machine, hello.Nonce,
		c.challenge.Challenge, c.exporter)
	hello.Proof = p.mustProve(key, transcript)
	return hello
}

func (p *pendingLaunch) mustProve(key *rsa.PrivateKey, transcript []byte) *wire.IdentityProof {
	p.t.Helper()
	proof, err := wire.SignWithSaltKey(key, transcript)
	p.must(err)
	return proof
}

func (c *wrapperConn) mustSend(m *wire.Message) {
	c.env.t.Helper()
	b, err := wire.Encode(m)
	c.env.must(errors.Join(err, c.ws.Write(c.env.ctx, websocket.MessageText, b)))
}

func (c *wrapperConn) mustReceive() *wire.Message {
	c.env.t.Helper()
	m, err := c.receive()
	c.env.must(err)
	return m
}

// receive returns the next message, or an error if the node has closed the connection.
func (c *wrapperConn) receive() (*wire.Message, error) {
	ctx, cancel := context.WithTimeout(c.env.ctx, await.Limit)
	defer cancel()
	_, b, err := c.ws.Read(ctx)
	if err != nil {
		return nil, err
	}
	return wire.Decode(b)
}
