package cluster

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/vnet"
)

// This test runs three nodes as in production: with real disks and sockets, mutual TLS and the default timings.
func TestThreeNodesOnDisksAndSockets(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds of real time")
	}
	ring, err := keys.NewKeyring(keys.Generate())
	if err != nil {
		t.Fatal(err)
	}
	var dialer net.Dialer
	base := Config{ClusterID: "test",
		Dial: func(ctx context.Context, addr string) (net.Conn, error) { return dialer.DialContext(ctx, "tcp", addr) }}
	host := vnet.ReserveLoopbackSubnet() + ".1" // no other process takes a port here while its node is stopped
	var configs []Config
	for _, id := range []string{"a", "b", "c"} {
		cfg := base
		cfg.ID = id
		cfg.Dir = t.TempDir()
		cfg.Logger = testLogger(id)
		if cfg.Listener, err = net.Listen("tcp", host+":0"); err != nil {
			t.Fatal(err)
		}
		cfg.Advertise = cfg.Listener.Addr().String()
		if cfg.TLS, err = ring.NodeTLS(id); err != nil {
			t.Fatal(err)
		}
		base.Peers = append(base.Peers, Peer{ID: id, Addr: cfg.Advertise})
		configs = append(configs, cfg)
	}
	var nodes []*testNode
	start := func(cfg Config) *testNode {
		fsm := &testFSM{}
		cfg.Peers, cfg.FSM = base.Peers, fsm
		cfg.Handler = func(_ context.Context, _ byte, req any) (any, error) { return req, nil }
		node, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		n := &testNode{Node: node, fsm: fsm, done: make(chan struct{}), cancel: cancel}
		go func() { n.err = node.Run(ctx); close(n.done) }()
		return n
	}
	stop := func(n *testNode) {
		n.cancel()
		<-n.done
		// On a busy host, the handover may time out. Run then says so, and the other nodes hold an election.
		hasFailed := n.err != nil && !strings.Contains(n.err.Error(), "leadership transfer timeout") // Raft's text
		if err := n.Close(); hasFailed || err != nil {
			t.Errorf("run: %v, close: %v", n.err, err)
		}
	}
	for _, cfg := range configs {
		nodes = append(nodes, start(cfg))
	}
	commit := func(cmd string) (leader int) {
		await.True(t, "the commit of "+cmd, func() bool {
			leader = slices.IndexFunc(nodes, func(n *testNode) bool {
				_, err := n.Propose(await.Context(t), Normal, []byte(cmd))
				return err == nil
			})
			return leader >= 0
		})
		return leader
	}
	leader := commit("first")
	for _, n := range nodes {
		var resp []byte
		await.NoError(t, "a call from "+n.cfg.ID, func() (err error) { // an election may interrupt it
			resp, err = n.Call(await.Context(t), High, 0, []byte("hello"))
			return err
		})
		if string(resp) != "hello" {
			t.Errorf("Call from %s = %q, want hello", n.cfg.ID, resp)
		}
	}
	stopped := configs[leader]
	stop(nodes[leader])
	nodes = slices.Delete(nodes, leader, leader+1)
	startTime := time.Now()
	commit("second")
	t.Logf("first commit %v after a leader that stopped in good order was closed", time.Since(startTime))
	if stopped.Listener, err = net.Listen("tcp", stopped.Advertise); err != nil {
		t.Fatal(err)
	}
	nodes = append(nodes, start(stopped))
	for _, n := range nodes {
		if _, err := n.Barrier(await.Context(t)); err != nil {
			t.Fatalf("barrier on %s: %v", n.cfg.ID, err)
		}
		if lines := n.fsm.lines(); !slices.Contains(lines, "first") || !slices.Contains(lines, "second") {
			t.Errorf("%s has lines %q, want first and second", n.cfg.ID, lines)
		}
	}
	for _, n := range nodes {
		stop(n)
	}
}
