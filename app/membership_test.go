package app

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/vnet"
)

// setUpNode creates a temporary directory with a configuration file and a cluster key, and returns it with settings for
// a node that uses it.
func setUpNode(t *testing.T, args ...string) (dir string, node config.Node) {
	t.Helper()
	dir = t.TempDir()
	if err := os.Mkdir(dir+"/config", 0o755); err != nil {
		t.Fatal(err)
	}
	text := "saltpeter_config: {launcher: local, auth: none}\n"
	if err := os.WriteFile(dir+"/config/a.yaml", []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(dir+"/key", []byte(keys.Generate().Hex()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir, mustNodeConfig(t, dir, append([]string{"--key-file", dir + "/key"}, args...)...)
}

func mustNew(t *testing.T, node config.Node) *App {
	t.Helper()
	a, err := New(Options{Node: node})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { a.Close() })
	return a
}

// loopbackAddr returns a loopback address that only this process uses, so that tests in several checkouts can run at
// the same time.
var loopbackAddr = sync.OnceValue(func() string { return vnet.ReserveLoopbackSubnet() + ".1" })

// unreachableAddr is an address on which no node listens.
const unreachableAddr = "127.61.7.9:1"

// editIdentity applies edit to the contents of node.json in dataDir, and creates the file if necessary.
func editIdentity(t *testing.T, dataDir string, edit func(id map[string]any)) {
	t.Helper()
	path := filepath.Join(dataDir, "node.json")
	id := map[string]any{}
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &id)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	delete(id, "checksum")
	edit(id)
	if text, err = json.Marshal(id); err == nil {
		err = os.WriteFile(path, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestInitOnUnadmittedNode(t *testing.T) {
	_, node := setUpNode(t, "--join", unreachableAddr)
	a := mustNew(t, node)
	if a.membership.State != member.Joining || a.node.Status().LastIndex != 0 {
		t.Fatalf("membership = %+v, status %+v, want waiting with an empty log", a.membership, a.node.Status())
	}
	if _, err := a.membership.Init(t.Context(), false); model.CodeOf(err) != model.CodeConflict ||
		!strings.Contains(err.Error(), unreachableAddr+" does not answer") {
		t.Fatalf("Init with an unreachable join address = %v, want CodeConflict naming it", err)
	}
	id, err := a.membership.Init(t.Context(), true)
	if err != nil || len(id) != 36 {
		t.Fatalf("forced Init = %q, %v, want a 36-character cluster ID", id, err)
	}
	if second, err := a.membership.Init(t.Context(), true); err != nil || second != id {
		t.Fatalf("second Init before the restart = %q, %v, want the same ID", second, err)
	}
	if err := a.membership.Run(t.Context()); err != ErrRestart {
		t.Fatalf("Run = %v, want ErrRestart", err)
	}
	a.Close()
	a = mustNew(t, node)
	if membership := a.membership; membership.ClusterID != id || membership.State != member.Clustered ||
		membership.IsFounder() || len(a.node.Members()) != 1 {
		t.Fatalf("membership = %+v, members %+v, want the sole member of the new cluster", membership, a.node.Members())
	}
	again, err := a.membership.Init(t.Context(), true)
	if err != nil || again != id {
		t.Fatalf("Init after the restart = %q, %v, want the same ID", again, err)
	}
}

// A node that was just admitted has no log and knows no members yet. Init must not claim to have created a cluster
// there.
func TestInitRejectedOnNewlyAdmittedNode(t *testing.T) {
	dir, node := setUpNode(t, "--join", unreachableAddr)
	a := mustNew(t, node)
	editIdentity(t, dir+"/data", func(id map[string]any) {
		id["cluster_id"], id["several"] = uuid.NewV4().String(), true
	})
	a.Close()
	a = mustNew(t, node)
	if a.membership.State != member.Clustered || len(a.node.Members()) != 0 {
		t.Fatalf("membership = %+v, members %+v, want clustered with no members yet", a.membership, a.node.Members())
	}
	if got, err := a.membership.Init(t.Context(), true); model.CodeOf(err) != model.CodeConflict {
		t.Fatalf("Init = %q, %v, want CodeConflict", got, err)
	}
}

func TestNewRejectsMemberWithLostLog(t *testing.T) {
	dir, node := setUpNode(t)
	a := mustNew(t, node)
	if _, err := a.membership.Init(t.Context(), true); err != nil {
		t.Fatal(err)
	}
	a.Close()
	mustNew(t, node).Close()
	if err := os.RemoveAll(filepath.Join(dir, "data", "raft")); err != nil {
		t.Fatal(err)
	}
	_, err := New(Options{Node: node})
	if e, ok := errors.AsType[*model.Error](err); !ok || !strings.Contains(e.Message, "log of this node is gone") ||
		!strings.Contains(e.Hint, "spctl cluster remove n") {
		t.Fatalf("New = %v, want a lost-log error with a hint to remove the node", err)
	}
}

func TestRemovedNodeStaysRemoved(t *testing.T) {
	dir, node := setUpNode(t)
	a := mustNew(t, node)
	editIdentity(t, dir+"/data", func(id map[string]any) { id["several"], id["removed"] = true, "by a test" })
	a.Close()
	a = mustNew(t, node)
	if a.membership.IsServing() || a.listeners.wrapper != nil {
		t.Fatal("a removed node serves wrappers")
	}
	if _, err := a.membership.Init(t.Context(), true); model.CodeOf(err) != model.CodeConflict {
		t.Fatalf("Init = %v, want CodeConflict", err)
	}
	_, err := a.members.Leave(t.Context(), model.Actor{}, false)
	if model.CodeOf(err) != model.CodeConflict {
		t.Fatalf("leave: error = %v, want CodeConflict", err)
	}
}

// Removing the join settings from a node that was never admitted turns it into a standalone node.
func TestUnadmittedNodeCanBecomeStandalone(t *testing.T) {
	dir, node := setUpNode(t, "--join", unreachableAddr)
	unadmitted := mustNew(t, node)
	unadmitted.Close()
	a := mustNew(t, mustNodeConfig(t, dir, "--bind", loopbackAddr()))
	if a.membership.State != member.Standalone || a.membership.NodeID != unadmitted.membership.NodeID ||
		a.membership.ClusterID == "" {
		t.Fatalf("membership = %+v, want standalone with the same node ID and a cluster ID", a.membership)
	}
}

// A standalone node may use the ports meant for traffic between nodes for other listeners. The conflict is an error
// only when it initializes a cluster.
func TestStandaloneNodeMayUseClusterPorts(t *testing.T) {
	_, node := setUpNode(t, "-w", strconv.Itoa(firstPort()+3))
	a := mustNew(t, node)
	if _, err := a.membership.Init(t.Context(), true); err == nil ||
		!strings.Contains(err.Error(), "wrappers and gossip would both listen on") {
		t.Fatalf("Init = %v, want a port conflict between wrappers and gossip", err)
	}
	if a.membership.State != member.Standalone {
		t.Errorf("membership = %+v, want standalone", a.membership)
	}
}

// A node that is waiting for admission has no active settings. Its own files decide whether the API requires tokens, so
// that a cluster can be initialized over the network. If the files are invalid or require tokens, the response explains
// what to do.
func TestInitUsesAuthSettingsFromLocalFiles(t *testing.T) {
	for _, test := range []struct {
		config   string
		wantCode int
		wantBody string
	}{
		{"saltpeter_config: {launcher: local, auth: none}", http.StatusOK, `"node":"n"`},
		{"saltpeter_config: {launcher: local}", http.StatusServiceUnavailable, "spctl cluster init"},
		{"saltpeter_config: {launcher: local, auth: none, heartbeat: never}", http.StatusServiceUnavailable,
			"spctl cluster init"},
	} {
		dir, node := setUpNode(t, "--join", unreachableAddr)
		if err := os.WriteFile(dir+"/config/a.yaml", []byte(test.config), 0o600); err != nil {
			t.Fatal(err)
		}
		a := mustNew(t, node)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- a.membership.Run(ctx) }()
		await.True(t, "a problem that names the address",
			func() bool { return strings.Contains(a.membership.NotWorkingReason(), unreachableAddr) })
		cancel()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		for _, token := range []string{"", "Bearer sp_" + strings.Repeat("a", 48)} {
			r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/api/v1/cluster/init",
				strings.NewReader(`{"force": true}`))
			r.Header.Set("Authorization", token)
			r.Header.Set("Content-Type", "application/json")
			if token == "" {
				r.Header.Del("Authorization")
			}
			recorder := httptest.NewRecorder()
			a.api.Handler(server.OriginNetwork).ServeHTTP(recorder, r)
			if body := recorder.Body.String(); recorder.Code != test.wantCode ||
				!strings.Contains(body, test.wantBody) || strings.Contains(body, unreachableAddr) {
				t.Errorf("%s, token %q: unexpected response %d %s", test.config, token, recorder.Code, body)
			}
		}
		a.Close()
	}
}

// If two nodes each initialize a cluster while the other is down, both start the same jobs. The health check must
// report that.
func TestHealthDetectsDuplicateCluster(t *testing.T) {
	secondAddr := fmt.Sprint(loopbackAddr(), ":", firstPort()+6)
	dir, first := setUpNode(t, "--join", secondAddr)
	second := mustNodeConfig(t, dir, append(vnet.PortFlags(firstPort()+4), "--key-file", dir+"/key",
		"--join", fmt.Sprint(loopbackAddr(), ":", firstPort()+2),
		"--data-dir", dir+"/second", "--socket", dir+"/s2", "--name", "n2")...)
	initCluster := func(node config.Node) string {
		a := mustNew(t, node)
		defer a.Close()
		id, err := a.membership.Init(t.Context(), true)
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	initCluster(first)
	otherClusterID := initCluster(second)
	a, stop := startNode(t, Options{Node: first})
	defer stop()
	b, stop := startNode(t, Options{Node: second})
	defer stop()
	want := "the node at " + secondAddr + " belongs to cluster " + otherClusterID
	await.True(t, want, func() bool {
		got, err := a.members.Health(t.Context())
		return err == nil && !got.Healthy && strings.HasPrefix(got.Checks[0].Text, want)
	})
	for _, side := range []*App{a, b} { // b must report it too, although it was only queried
		await.True(t, "both sides to report it", func() bool {
			cl, err := side.members.Cluster(t.Context())
			return err == nil && !cl.Healthy && len(cl.Faults) == 1 &&
				strings.Contains(side.status().ClusterFaults[0], "belongs to cluster")
		})
	}
}

// One DNS name may resolve to all nodes. A joining node tries each address except its own.
func TestJoinTriesAllAddressesOfName(t *testing.T) {
	dir, first := setUpNode(t)
	a := mustNew(t, first)
	if _, err := a.membership.Init(t.Context(), false); err != nil {
		t.Fatal(err)
	}
	a.Close()
	a, stop := startNode(t, Options{Node: first})
	defer stop()
	subnet := vnet.ReserveLoopbackSubnet()
	secondAddr := subnet + ".2"
	second := mustNodeConfig(t, dir, "--key-file", dir+"/key", "--bind", secondAddr,
		"--join", fmt.Sprint("sp.test:", firstPort()+2), "--data-dir", dir+"/second",
		"--socket", dir+"/s2", "--name", "n2")
	b, err := New(Options{Node: second, Hooks: Hooks{Lookup: func(_ context.Context, host string) ([]string, error) {
		if host != "sp.test" {
			return nil, errors.New("no such host")
		}
		return []string{secondAddr, subnet + ".3", loopbackAddr()}, nil
	}}})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	if err := b.Run(await.Context(t)); !errors.Is(err, ErrRestart) || b.membership.NodeID == a.membership.NodeID {
		t.Fatal(err)
	}
	await.True(t, "two members", func() bool { return len(a.node.Members()) == 2 })
}

// A member must not start from an older copy of its data directory, whichever other node is up to detect that. A member
// with a complete log starts normally.
func TestNewRejectsOutdatedDataDir(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		leader, follower := tc.leader(), tc.followers()[0]
		recordLogIndex := func(index uint64) {
			t.Helper()
			rec := leader.roster.Lookup(follower)
			rec.MinLogIndex = index
			_, err := commit.ProposeViaLeader[fsm.Done](tc.t.Context(), leader.peers, model.Actor{},
				&fsm.SetNode{Node: rec})
			if err != nil {
				t.Fatal(err)
			}
		}
		tc.stop(follower)
		recordLogIndex(leader.node.Status().AppliedIndex + 1000)
		tc.stop(tc.followers()[0])
		_, err := New(tc.nodeOptions(follower))
		if e, ok := errors.AsType[*model.Error](err); !ok || !strings.Contains(e.Message, "an older copy") ||
			!strings.Contains(e.Hint, "spctl cluster remove n-"+follower) {
			t.Fatalf("New = %v, want an older-copy error with a hint to remove the node", err)
		}
		for _, name := range nodeNames {
			if tc.nodes[name] == nil && name != follower {
				tc.start(name)
			}
		}
		tc.leader()
		recordLogIndex(1)
		// Wait until the other nodes have the lower index too. In production it never decreases.
		time.Sleep(time.Second)
		tc.start(follower)
	})
}
