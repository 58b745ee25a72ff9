package main

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/keys"
)

func TestRecoverChangesNodeOnlyWhenConfirmed(t *testing.T) {
	stdin := os.Stdin
	defer func() { os.Stdin = stdin }()
	var err error
	if os.Stdin, err = os.Open(os.DevNull); err != nil { // no terminal to confirm on
		t.Fatal(err)
	}
	defer os.Stdin.Close()

	for _, tt := range []struct {
		flags         string
		wantCode      int
		wantRecovered bool
	}{
		{"", exitFailed, false},
		{"--dry-run", 0, false},
		{"--dry-run --yes", 0, false},
		{"--yes", 0, true},
	} {
		// The node has started before, and has lost its log.
		dir := t.TempDir()
		if err := os.MkdirAll(filepath.Join(dir, "raft", "snapshots"), 0o700); err != nil {
			t.Fatal(err)
		}
		for name, text := range map[string]string{"node.json": `{"node_id": "a", "cluster_id": "c"}`, "node": "{}"} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		code := runRecover(append(strings.Fields(tt.flags), "--data-dir", dir, "--node-file", dir+"/node"))

		after, err := member.InspectRecovery(config.Node{DataDir: dir})
		if err != nil || code != tt.wantCode || after.Pending != tt.wantRecovered {
			t.Errorf("recover %s: exit %d, recovered = %v, %v, want %d and %v",
				tt.flags, code, after.Pending, err, tt.wantCode, tt.wantRecovered)
		}
	}
}

func TestRecoverRefusesWhileMemberHasLeader(t *testing.T) {
	dir := t.TempDir()
	files := map[string]string{
		"node.json": `{"node_id": "c", "cluster_id": "x", "several": true}`, "node": "{}", "key": keys.Generate().Hex(),
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	stop := startThreeVoters(t, dir)
	assertRecovers := func(want bool, wantCode int) {
		t.Helper()
		code := runRecover([]string{"-y", "--data-dir", dir, "--node-file", dir + "/node"})
		after, err := member.InspectRecovery(config.Node{DataDir: dir})
		if err != nil || code != wantCode || after.IsOnlyMember != want {
			t.Fatalf("exit %d, recovered = %v, %v, want %d and %v", code, after.IsOnlyMember, err, wantCode, want)
		}
	}

	stop["c"]()
	assertRecovers(false, exitFailed)

	stop["a"]()
	stop["b"]()
	assertRecovers(true, 0)
}

// emptyFSM ignores all entries. The test ends before a snapshot is due.
type emptyFSM struct{ raft.FSM }

func (emptyFSM) Apply(*raft.Log) any  { return []any{} }
func (emptyFSM) AppliedIndex() uint64 { return 0 }
func (emptyFSM) Progress() uint64     { return 0 }
func (emptyFSM) SnapshotSize() int64  { return 0 }

// startThreeVoters runs the nodes a, b and c, of which c uses the data directory dir.
func startThreeVoters(t *testing.T, dir string) (stop map[string]func()) {
	keyring, err := keys.Load(dir + "/key")
	if err != nil {
		t.Fatal(err)
	}
	var peers []cluster.Peer
	var listeners []net.Listener
	for _, id := range []string{"a", "b", "c"} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		listeners = append(listeners, listener)
		peers = append(peers, cluster.Peer{ID: id, Addr: listener.Addr().String()})
	}

	stop = map[string]func(){}
	for i, peer := range peers {
		cfg := cluster.Config{
			ID: peer.ID, ClusterID: "x", Dir: t.TempDir(), FSM: emptyFSM{}, Peers: peers, Listener: listeners[i],
			Advertise: peer.Addr, Name: peer.ID,
			Dial: func(ctx context.Context, addr string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "tcp", addr)
			},
		}
		if peer.ID == "c" {
			cfg.Dir = dir + "/raft"
		}
		if cfg.TLS, err = keyring.NodeTLS(peer.ID); err != nil {
			t.Fatal(err)
		}
		node, err := cluster.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- node.Run(ctx) }()
		stop[peer.ID] = sync.OnceFunc(func() {
			cancel()
			if err := errors.Join(<-done, node.Close()); err != nil {
				t.Errorf("stop %s: %v", peer.ID, err)
			}
		})
		t.Cleanup(stop[peer.ID])
	}
	return stop
}
