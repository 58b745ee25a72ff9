package gossip

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/vnet"
)

var (
	keyA = bytes.Repeat([]byte{1}, 32)
	keyB = bytes.Repeat([]byte{2}, 32)
)

// testCluster is a set of gossip nodes on loopback addresses that share one member list.
type testCluster struct {
	t       *testing.T
	mu      sync.Mutex // guards members
	members map[string]string
	subnet  string
	port    int
}

func newTestCluster(t *testing.T, names ...string) *testCluster {
	ln, err := net.Listen("tcp", "127.0.0.1:0") // find a free port
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	tc := &testCluster{
		t: t, members: map[string]string{}, subnet: vnet.ReserveLoopbackSubnet(), port: ln.Addr().(*net.TCPAddr).Port,
	}
	for i, name := range names {
		tc.members[name] = tc.host(i + 1)
	}
	return tc
}

func (tc *testCluster) host(i int) string { return fmt.Sprintf("%s.%d", tc.subnet, i) }

func (tc *testCluster) memberHosts() map[string]string {
	tc.mu.Lock()
	defer tc.mu.Unlock()
	return maps.Clone(tc.members)
}

// start opens and runs a node on host. If stop is called with graceful set, the node announces that it is leaving.
func (tc *testCluster) start(id, host string, configure func(*Config)) (g *Gossip, stop func(graceful bool)) {
	tc.t.Helper()
	return tc.run(tc.open(id, host, configure))
}

func (tc *testCluster) open(id, host string, configure func(*Config)) *Gossip {
	tc.t.Helper()
	cfg := Config{
		ID:        id,
		ClusterID: "c-1",
		Keys:      [][]byte{keyA},
		Listen:    fmt.Sprintf("%s:%d", host, tc.port),
		Advertise: host + ":8890",
		Lookup:    net.DefaultResolver.LookupHost,
		Metadata: func() NodeMetadata {
			return NodeMetadata{Name: "name of " + id, NodeAddr: host + ":8890", Version: "1.0", FilesDigest: "f"}
		},
		Members: tc.memberHosts,
		Wall:    time.Now,
	}
	if configure != nil {
		configure(&cfg)
	}
	g, err := Open(cfg)
	if err != nil {
		tc.t.Fatal(err)
	}
	return g
}

func (tc *testCluster) run(g *Gossip) (_ *Gossip, stop func(graceful bool)) {
	ctx, cancel := context.WithCancel(tc.t.Context())
	done := make(chan error, 1)
	go func() { done <- g.Run(ctx) }()
	var once sync.Once
	stop = func(graceful bool) {
		once.Do(func() {
			if !graceful {
				if err := g.Close(); err != nil {
					tc.t.Error(err)
				}
			}
			cancel()
			if err := <-done; err != nil {
				tc.t.Error(err)
			}
			if err := g.Close(); err != nil {
				tc.t.Error(err)
			}
		})
	}
	tc.t.Cleanup(func() { stop(true) })
	return g, stop
}

// waitForPeer waits until ok accepts g's view of peer id. ok receives nil if g does not know the peer.
func (tc *testCluster) waitForPeer(desc string, g *Gossip, id string, ok func(*Peer) bool) {
	tc.t.Helper()
	await.NoError(tc.t, desc, func() error {
		peers := g.Peers()
		var peer *Peer
		if i := slices.IndexFunc(peers, func(p Peer) bool { return p.ID == id }); i >= 0 {
			peer = &peers[i]
		}
		if !ok(peer) {
			return fmt.Errorf("last seen: %+v", peers)
		}
		return nil
	})
}

func isAlive(p *Peer) bool { return p != nil && p.State == Alive }
func isGone(p *Peer) bool  { return p != nil && p.State == Gone }

func TestNodesSeeEachOther(t *testing.T) {
	t.Parallel()
	tc := newTestCluster(t, "a", "b", "c")
	a, _ := tc.start("a", tc.host(1), nil)
	b, stopB := tc.start("b", tc.host(2), func(c *Config) {
		c.Wall = func() time.Time { return time.Now().Add(7 * time.Second) }
	})
	_, stopC := tc.start("c", tc.host(3), nil)
	tc.waitForPeer("b is seen with what it says, and its clock", a, "b", func(p *Peer) bool {
		return isAlive(p) &&
			p.Metadata == NodeMetadata{
				Name: "name of b", NodeAddr: tc.host(2) + ":8890", Version: "1.0", FilesDigest: "f",
			} &&
			p.GossipAddr == fmt.Sprintf("%s:%d", tc.host(2), tc.port) && p.ClockAheadKnown &&
			p.ClockAhead > 6*time.Second &&
			p.ClockAhead < 8*time.Second
	})
	tc.waitForPeer("c", b, "c", isAlive)
	stopC(true)
	tc.waitForPeer("c said goodbye", a, "c", isGone)
	stopB(false)
	tc.waitForPeer("b does not answer", a, "b", isGone)
	tc.start("b", tc.host(4), nil)
	tc.waitForPeer("b is back under another address",
		a, "b", func(p *Peer) bool { return isAlive(p) && p.Metadata.NodeAddr == tc.host(4)+":8890" })
}

func TestKilledPeerIsGoneAfterOneProbe(t *testing.T) {
	t.Parallel()
	tc := newTestCluster(t, "a", "b")
	a, _ := tc.start("a", tc.host(1), nil)
	_, stopB := tc.start("b", tc.host(2), nil)
	tc.waitForPeer("b joins", a, "b", isAlive)

	// A host that stalls can miss the seconds between the probe and the suspicion timeout, so try again then.
	await.True(t, "b to count as gone before memberlist's suspicion timeout", func() bool {
		stopB(false)
		tc.waitForPeer("b is killed", a, "b", func(p *Peer) bool { return isGone(p) && !p.LeftAt.IsZero() })
		isOnlySuspected := a.list.NumMembers() == 2

		_, stopB = tc.start("b", tc.host(2), nil)
		tc.waitForPeer("b is restarted", a, "b", func(p *Peer) bool { return isAlive(p) && p.LeftAt.IsZero() })
		return isOnlySuspected
	})
}

func TestAboutChangesPropagate(t *testing.T) {
	t.Parallel()
	tc := newTestCluster(t, "a", "b")
	var mu sync.Mutex // guards files
	files := "old"
	change := func(to string) { mu.Lock(); defer mu.Unlock(); files = to }
	a, _ := tc.start("a", tc.host(1), nil)
	b := tc.open("b", tc.host(2), func(c *Config) {
		c.Metadata = func() NodeMetadata { mu.Lock(); defer mu.Unlock(); return NodeMetadata{FilesDigest: files} }
	})
	tc.waitForPeer("b", a, "b", func(p *Peer) bool { return isAlive(p) && p.Metadata.FilesDigest == "old" })
	change("new")
	tc.run(b)
	for _, text := range []string{"new", "newer"} {
		change(text)
		tc.waitForPeer("b's files are "+text, a, "b", func(p *Peer) bool {
			return isAlive(p) && p.Metadata.FilesDigest == text
		})
	}
}

// Nodes with a different key or cluster are ignored. Nodes that list the same two keys in different orders can
// communicate.
func TestOtherKeyOrClusterIsIgnored(t *testing.T) {
	t.Parallel()
	tc := newTestCluster(t, "a", "b", "other key", "other cluster")
	tc.members["other key"], tc.members["other cluster"] = tc.host(3), tc.host(4)
	a, _ := tc.start("a", tc.host(1), func(c *Config) { c.Keys = [][]byte{keyA, keyB} })
	otherKey, _ := tc.start("other key", tc.host(3), func(c *Config) { c.Keys = [][]byte{bytes.Repeat([]byte{9}, 32)} })
	otherCluster, _ := tc.start("other cluster", tc.host(4), func(c *Config) { c.ClusterID = "c-2" })
	b, _ := tc.start("b", tc.host(2), func(c *Config) { c.Keys = [][]byte{keyB, keyA} })
	tc.waitForPeer("b, which has turned to the next key", a, "b", isAlive)
	tc.waitForPeer("a, which has not", b, "a", isAlive)
	time.Sleep(3 * time.Second) // allow several join attempts
	for _, id := range []string{"other key", "other cluster"} {
		for _, p := range append(a.Peers(), b.Peers()...) {
			if p.ID == id {
				t.Errorf("outsider %s is listed as a peer: %+v", id, p)
			}
		}
	}
	if seen := append(otherKey.Peers(), otherCluster.Peers()...); len(seen) != 0 {
		t.Errorf("nodes with another key or cluster see peers %+v, want none", seen)
	}
}

// A non-member is not recorded even if it has the key, and a removed member is forgotten.
func TestPeersListsOnlyMembers(t *testing.T) {
	t.Parallel()
	tc := newTestCluster(t, "a", "b")
	a, _ := tc.start("a", tc.host(1), nil)
	b, _ := tc.start("b", tc.host(2), nil)
	tc.waitForPeer("b", a, "b", isAlive)
	forgedMembers := map[string]string{"a": tc.host(1), "b": tc.host(2), "x": tc.host(3)}
	x, _ := tc.start("x", tc.host(3), func(c *Config) { c.Members = func() map[string]string { return forgedMembers } })
	tc.waitForPeer("a hears nobody else", x, "b", isAlive) // x has contacted a and b
	for range 100 {
		for _, p := range append(a.Peers(), b.Peers()...) {
			if p.ID == "x" {
				t.Fatalf("non-member x is listed as a peer: %+v", p)
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
	tc.mu.Lock()
	delete(tc.members, "b")
	tc.mu.Unlock()
	tc.waitForPeer("b is forgotten", a, "b", func(p *Peer) bool { return p == nil })
}

// Unauthenticated peers are limited in both the number of connections and the bytes per connection.
func TestTransportLimitsConnectionsAndBytes(t *testing.T) {
	// Without memberlist, nothing closes a silent connection after a timeout.
	transport, err := newConnLimitingTransport("127.0.0.1", 0, log.New(io.Discard, "", 0), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer transport.Shutdown()
	dial := func() net.Conn {
		conn, err := net.Dial("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(transport.GetAutoBindPort())))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	for range maxStreams {
		dial()
		accepted := await.Receive(t, "a connection within the limit", transport.StreamCh())
		defer accepted.Close()
	}

	excess := dial()

	_ = excess.SetReadDeadline(time.Now().Add(await.Limit))
	if _, err := excess.Read(make([]byte, 1)); err == nil || os.IsTimeout(err) {
		t.Errorf("read from a connection above the limit = %v, want it closed", err)
	}
	s := &readLimitedConn{Conn: endlessConn{}, remaining: maxStreamBytes, release: func() {}}
	if n, err := io.Copy(io.Discard, s); n != maxStreamBytes || err == nil {
		t.Errorf("read %d bytes, error %v, want maxStreamBytes and an error", n, err)
	}
}

// endlessConn is a connection that always has more data to read.
type endlessConn struct{ net.Conn }

func (endlessConn) Read(p []byte) (int, error) { return len(p), nil }

func TestAboutFitsInMetadata(t *testing.T) {
	long := strings.Repeat("x", 1000)
	a := NodeMetadata{long, long, long, long}
	b := a.encode()
	if len(b) > memberlist.MetaMaxSize {
		t.Fatalf("metadata has %d bytes, want at most MetaMaxSize", len(b))
	}
	if got := decodeNodeMetadata(b); got != a.truncated() {
		t.Errorf("decoded metadata = %+v, want the truncated original", got)
	}
}

func FuzzAbout(f *testing.F) {
	f.Add(NodeMetadata{"n", "a:1", "1.0", "d"}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		a := decodeNodeMetadata(b)
		if got := decodeNodeMetadata(a.encode()); got != a {
			t.Errorf("round trip of %+v = %+v", a, got)
		}
	})
}
