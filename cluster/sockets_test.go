package cluster

import (
	"context"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/keys"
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
	var configs []Config
	for _, id := range []string{"a", "b", "c"} {
		cfg := base
		cfg.ID = id
		cfg.Dir = t.TempDir()
		cfg.Logger = testLogger(id)
		if cfg.Listener, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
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
		if err := n.Close(); n.err != nil || err != nil {
			t.Errorf("run: %v, close: %v", n.err, err)
		}
	}
	for _, cfg := range configs {
		nodes = append(nodes, start(cfg))
	}
	commit := func(cmd string) int {
		for startTime := time.Now(); time.Since(startTime) < 30*time.Second; time.Sleep(time.Millisecond) {
			for i, n := range nodes {
				if _, err := n.Propose(ctxCanceledAfter(5*time.Second), Normal, []byte(cmd)); err == nil {
					return i
				}
			}
		}
		t.Fatalf("%q was not committed", cmd)
		return 0
	}
	leader := commit("first")
	for _, n := range nodes {
		resp, err := n.Call(ctxCanceledAfter(10*time.Second), High, 0, []byte("hello"))
		if err != nil || string(resp) != "hello" {
			t.Errorf("Call from %s = %q, %v, want hello", n.cfg.ID, resp, err)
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
		if _, err := n.Barrier(ctxCanceledAfter(30 * time.Second)); err != nil {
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
