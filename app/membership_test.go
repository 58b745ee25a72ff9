package app

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/test/vnet"
	"github.com/syscollective/saltpeter/internal/uuid"
)

// formNode lays out a node's files, with a key, on an address of its own.
func formNode(t *testing.T, args ...string) (dir string, node config.Node) {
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
	return dir, testNode(t, dir, append([]string{"--key-file", dir + "/key"}, args...)...)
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

// ownAddress is a loopback address of this process alone: the tests of several checkouts may run at a time.
var ownAddress = sync.OnceValue(func() string { return vnet.Loopback() + ".1" })

// nobody is an address at which no node listens.
const nobody = "127.61.7.9:1"

// changeIdentity changes what a node's node.json says.
func changeIdentity(t *testing.T, dataDir string, change func(id map[string]any)) {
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
	change(id)
	if text, err = json.Marshal(id); err == nil {
		err = os.WriteFile(path, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestInitOnANodeThatWaits(t *testing.T) {
	_, node := formNode(t, "--join", nobody)
	a := mustNew(t, node)
	if a.membership.Standing != member.Waiting || a.node.Status().LastIndex != 0 {
		t.Fatalf("%+v, %+v", a.membership, a.node.Status())
	}
	if _, err := a.membership.Init(t.Context(), false); saltpeter.CodeOf(err) != saltpeter.CodeConflict || !strings.Contains(err.Error(), nobody+" does not answer") {
		t.Fatalf("while a node to join may have a cluster: %v", err)
	}
	id, err := a.membership.Init(t.Context(), true)
	if err != nil || len(id) != 36 {
		t.Fatalf("%q, %v", id, err)
	}
	if second, err := a.membership.Init(t.Context(), true); err != nil || second != id {
		t.Fatalf("once more before it begins again: %q, %v", second, err)
	}
	if err := a.membership.Run(t.Context()); err != ErrRestart {
		t.Fatalf("the node is not to begin again: %v", err)
	}
	a.Close()
	a = mustNew(t, node)
	if now := a.membership; now.ClusterID != id || now.Standing != member.Several || now.Founds() || len(a.node.Members()) != 1 {
		t.Fatalf("%+v, %+v", now, a.node.Members())
	}
	again, err := a.membership.Init(t.Context(), true)
	if err != nil || again != id {
		t.Fatalf("the second time: %q, %v", again, err)
	}
}

// A node that was just admitted has no log yet and knows no member: it must not say that it has begun a cluster.
func TestInitOnANodeThatWasJustAdmitted(t *testing.T) {
	dir, node := formNode(t, "--join", nobody)
	a := mustNew(t, node)
	changeIdentity(t, dir+"/data", func(id map[string]any) { id["cluster_id"], id["several"] = uuid.New(), true })
	a.Close()
	a = mustNew(t, node)
	if a.membership.Standing != member.Several || len(a.node.Members()) != 0 {
		t.Fatalf("%+v, %+v", a.membership, a.node.Members())
	}
	if got, err := a.membership.Init(t.Context(), true); saltpeter.CodeOf(err) != saltpeter.CodeConflict {
		t.Fatalf("%q, %v", got, err)
	}
}

func TestLostLogEndsAMember(t *testing.T) {
	dir, node := formNode(t)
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
	if e, ok := errors.AsType[*saltpeter.Error](err); !ok || !strings.Contains(e.Message, "log of this node is gone") || !strings.Contains(e.Hint, "spctl cluster remove n") {
		t.Fatalf("%v", err)
	}
}

func TestRemovedNodeStaysSo(t *testing.T) {
	dir, node := formNode(t)
	a := mustNew(t, node)
	changeIdentity(t, dir+"/data", func(id map[string]any) { id["several"], id["removed"] = true, "by a test" })
	a.Close()
	a = mustNew(t, node)
	if a.membership.Serves() || a.listeners.wrapper != nil {
		t.Fatal("a removed node serves wrappers")
	}
	if _, err := a.membership.Init(t.Context(), true); saltpeter.CodeOf(err) != saltpeter.CodeConflict {
		t.Fatalf("init: %v", err)
	}
	if _, err := a.members.Leave(t.Context(), saltpeter.Actor{}, false); saltpeter.CodeOf(err) != saltpeter.CodeConflict {
		t.Fatalf("leave: %v", err)
	}
}

// The join settings of a node that has never been admitted may be taken back.
func TestNodeThatWaitedMayStayAlone(t *testing.T) {
	dir, node := formNode(t, "--join", nobody)
	waited := mustNew(t, node)
	waited.Close()
	a := mustNew(t, testNode(t, dir, "--bind", ownAddress()))
	if a.membership.Standing != member.Alone || a.membership.NodeID != waited.membership.NodeID || a.membership.ClusterID == "" {
		t.Fatalf("%+v", a.membership)
	}
}

// A node that is alone may listen where others have the ports between nodes, until it is to have others.
func TestPortsBetweenNodesAreFreeOnANodeThatIsAlone(t *testing.T) {
	_, node := formNode(t, "-w", "8891")
	a := mustNew(t, node)
	if _, err := a.membership.Init(t.Context(), true); err == nil || !strings.Contains(err.Error(), "wrappers and gossip would both listen on") {
		t.Fatalf("init: %v", err)
	}
	if a.membership.Standing != member.Alone {
		t.Errorf("%+v", a.membership)
	}
}

// A node that waits has no active settings. Whether its API asks for tokens its own files say, so that it can be made the first of a
// cluster over the network; where they are not valid, or ask for tokens, it says what to do.
func TestAWaitingNodesFilesSayWhoMayInit(t *testing.T) {
	for _, test := range []struct {
		files string
		code  int
		says  string
	}{
		{"saltpeter_config: {launcher: local, auth: none}", http.StatusOK, `"node":"n"`},
		{"saltpeter_config: {launcher: local}", http.StatusServiceUnavailable, "spctl cluster init"},
		{"saltpeter_config: {launcher: local, auth: none, heartbeat: never}", http.StatusServiceUnavailable, "spctl cluster init"},
	} {
		dir, node := formNode(t, "--join", nobody)
		if err := os.WriteFile(dir+"/config/a.yaml", []byte(test.files), 0o600); err != nil {
			t.Fatal(err)
		}
		a := mustNew(t, node)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- a.membership.Run(ctx) }()
		until(t, "it says what it waits for", func() bool { return strings.Contains(a.membership.Problem(), nobody) })
		cancel()
		if err := <-ended; err != nil {
			t.Fatal(err)
		}
		for _, token := range []string{"", "Bearer sp_" + strings.Repeat("a", 48)} {
			r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/api/v1/cluster/init", strings.NewReader(`{"force": true}`))
			r.Header.Set("Authorization", token)
			r.Header.Set("Content-Type", "application/json")
			if token == "" {
				r.Header.Del("Authorization")
			}
			answer := httptest.NewRecorder()
			a.api.Handler(server.OriginNetwork).ServeHTTP(answer, r)
			if body := answer.Body.String(); answer.Code != test.code || !strings.Contains(body, test.says) || strings.Contains(body, nobody) {
				t.Errorf("%s, %q: %d %s", test.files, token, answer.Code, body)
			}
		}
		a.Close()
	}
}

// Two nodes that were each made the first of a cluster, one while the other was down, start the same jobs: health tells it.
func TestHealthFindsASecondCluster(t *testing.T) {
	dir, first := formNode(t, "--join", ownAddress()+":8895")
	second := testNode(t, dir, "--key-file", dir+"/key", "--bind", ownAddress(), "--join", ownAddress(), "--data-dir", dir+"/second", "--socket", dir+"/s2", "--name", "n2",
		"-p", "8893", "-w", "8894", "--node-port", "8895", "--gossip-port", "8896")
	begun := func(node config.Node) string {
		a := mustNew(t, node)
		defer a.Close()
		id, err := a.membership.Init(t.Context(), true)
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	begun(first)
	other := begun(second)
	a, stop := running(t, Options{Node: first})
	defer stop()
	b, stop := running(t, Options{Node: second})
	defer stop()
	want := "the node at " + ownAddress() + ":8895 belongs to cluster " + other
	until(t, want, func() bool {
		got, err := a.members.Health(t.Context())
		return err == nil && !got.Healthy && strings.HasPrefix(got.Checks[0].Text, want)
	})
	for _, side := range []*App{a, b} { // also the one that was only asked
		until(t, "both sides say so", func() bool {
			cl, err := side.members.Cluster(t.Context())
			return err == nil && !cl.Healthy && len(cl.Faults) == 1 && strings.Contains(side.status().ClusterFaults[0], "belongs to cluster")
		})
	}
}

// One DNS name may stand for all nodes: each of its addresses is asked, and this node's own is left out.
func TestAllAddressesOfANameAreAsked(t *testing.T) {
	dir, first := formNode(t)
	a := mustNew(t, first)
	if _, err := a.membership.Init(t.Context(), false); err != nil {
		t.Fatal(err)
	}
	a.Close()
	a, stop := running(t, Options{Node: first})
	defer stop()
	subnet := vnet.Loopback()
	own := subnet + ".2"
	second := testNode(t, dir, "--key-file", dir+"/key", "--bind", own, "--join", "sp.test", "--data-dir", dir+"/second", "--socket", dir+"/s2", "--name", "n2")
	b, err := New(Options{Node: second, Seams: Hooks{Lookup: func(_ context.Context, host string) ([]string, error) {
		if host != "sp.test" {
			return nil, errors.New("no such host")
		}
		return []string{own, subnet + ".3", ownAddress()}, nil
	}}})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	if err := b.Run(t.Context()); !errors.Is(err, ErrRestart) || b.membership.NodeID == a.membership.NodeID {
		t.Fatal(err)
	}
	until(t, "two members", func() bool { return len(a.node.Members()) == 2 })
}

// A member that comes back with an older copy of its disk does not start, whoever is there to tell; one that has all it had does.
func TestAnOlderCopyOfADirectoryEndsAMember(t *testing.T) {
	inThree(t, nil, func(w *three) {
		time.Sleep(10 * time.Second)
		lead, back := w.leader(), w.followers()[0]
		had := func(entry uint64) {
			t.Helper()
			rec := lead.roster.About(back)
			rec.Log = entry
			if _, err := commit.AtLeader[fsm.Done](w.t.Context(), lead.peers, saltpeter.Actor{}, &fsm.SetNode{Node: rec}); err != nil {
				t.Fatal(err)
			}
		}
		w.stop(back)
		had(lead.node.Status().AppliedIndex + 1000)
		w.stop(w.followers()[0])
		_, err := New(w.options(back))
		if e, ok := errors.AsType[*saltpeter.Error](err); !ok || !strings.Contains(e.Message, "an older copy") || !strings.Contains(e.Hint, "spctl cluster remove n-"+back) {
			t.Fatalf("%v", err)
		}
		for _, name := range threeNames {
			if w.nodes[name] == nil && name != back {
				w.start(name)
			}
		}
		w.leader()
		had(1)
		time.Sleep(time.Second) // until the others know it, too: in truth the number never falls
		w.start(back)
	})
}
