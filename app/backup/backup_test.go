package backup

import (
	"bytes"
	"context"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
)

// node is one that leads; the others only have a record.
type node struct {
	*apptest.Store
	*Backups
	handlers peer.Handlers
	room     map[string]uint64 // 1 GiB each, unless a test says otherwise
}

func (n *node) Call(ctx context.Context, _ cluster.Priority, kind byte, req any, _ func() ([]byte, error)) (any, error) {
	return n.handlers.ServeLeader(ctx, kind, req)
}

func (n *node) Ask(context.Context, string, cluster.Priority, byte, []byte) ([]byte, error) {
	return nil, cluster.ErrUnknown
}

func (n *node) Barrier(context.Context) (uint64, error) { return n.AppliedIndex(), nil }
func (n *node) Status() cluster.Status                  { return cluster.Status{Term: 1} }

func (n *node) Members() []cluster.Member {
	return []cluster.Member{{ID: "a", Self: true, Leader: true}, {ID: "b"}}
}

func newNode(t *testing.T) *node {
	t.Helper()
	n := &node{Store: apptest.NewStore(t, nil), room: map[string]uint64{"a": 1 << 30, "b": 1 << 30}}
	roster := commit.Roster{ID: "a", Name: "n-a", State: n.Store.Store}
	c := &commit.Committer{Roster: roster, Members: n, Proposer: n, Wall: time.Now}
	n.handlers = peer.NewHandlers(map[peer.LeaderKind]peer.LeaderHandler{peer.Change: peer.AsLeader(c.Answer)}, nil)
	n.Backups = &Backups{Dir: t.TempDir(), Serves: true, State: n.Store.Store, Roster: roster, Peers: peer.NewClient(n, func() error { return nil }), Node: n,
		Applied: func(context.Context) map[string]uint64 { return map[string]uint64{"a": n.AppliedIndex()} },
		Room:    func(context.Context) map[string]uint64 { return n.room }, OwnRoom: func() uint64 { return n.room["a"] }, Wall: time.Now, Log: slog.New(slog.DiscardHandler)}
	n.Do(&fsm.InitCluster{ClusterID: "c"})
	return n
}

// introduce has the other member say what it knows.
func (n *node) introduce(commands int) {
	n.Do(&fsm.SetNode{Node: fsm.NodeRecord{ID: "b", Name: "n-b", Commands: commands, Envelope: fsm.Known().Envelope, Snapshot: fsm.Known().Snapshot}})
}

// What the backup's cluster had used is refused while a member does not know it, before anything of it is in the log: that member
// would halt.
func TestABackupWaitsForEveryMember(t *testing.T) {
	n := newNode(t)
	n.introduce(int(fsm.NewestCode))
	n.Do(&fsm.PutToken{Token: saltpeter.Token{Name: "ann", Role: saltpeter.RoleViewer, Hash: saltpeter.DigestOf([]byte("x"))}})
	by := saltpeter.Actor{Name: "ann"}
	var saved bytes.Buffer
	if err := n.Save(t.Context(), &saved, api.SaveOptions{}); err != nil {
		t.Fatal(err)
	}
	n.introduce(int(fsm.BaseCode))
	index := n.AppliedIndex()
	for _, dry := range []bool{true, false} {
		_, err := n.Backups.Restore(t.Context(), by, bytes.NewReader(saved.Bytes()), api.RestoreOptions{DryRun: dry})
		if saltpeter.CodeOf(err) != saltpeter.CodeConflict || n.AppliedIndex() != index {
			t.Errorf("dry %t: %v", dry, err)
		}
	}
	n.introduce(int(fsm.NewestCode))
	got, err := n.Backups.Restore(t.Context(), by, &saved, api.RestoreOptions{})
	if err != nil || got.Reached != 1 || got.Epoch != n.View().Epoch() {
		t.Errorf("when all know it: %+v, %v", got, err)
	}
}

// A restore for which any node has no room is refused before it begins, and so is the question whether it would work.
func TestARestoreNeedsRoomOnEveryNode(t *testing.T) {
	n := newNode(t)
	n.introduce(int(fsm.NewestCode))
	var saved bytes.Buffer
	if err := n.Save(t.Context(), &saved, api.SaveOptions{}); err != nil {
		t.Fatal(err)
	}
	index := n.AppliedIndex()
	for short, want := range map[string]string{"a": "has no room for the backup", "b": "n-b has"} {
		n.room = map[string]uint64{"a": 1 << 30, "b": 1 << 30}
		n.room[short] = uint64(saved.Len())
		for _, dry := range []bool{true, false} {
			_, err := n.Backups.Restore(t.Context(), saltpeter.Actor{}, bytes.NewReader(saved.Bytes()), api.RestoreOptions{DryRun: dry})
			if saltpeter.CodeOf(err) != saltpeter.CodeConflict || !strings.Contains(err.Error(), want) || n.AppliedIndex() != index {
				t.Errorf("no room on %s, dry %t: %v", short, dry, err)
			}
		}
	}
}

func TestWhatACrashLeftIsRemoved(t *testing.T) {
	dir := t.TempDir()
	left := filepath.Join(dir, "restore-123.tmp")
	if err := os.WriteFile(left, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Tidy(dir); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(left); !os.IsNotExist(err) {
		t.Errorf("%s is there still: %v", left, err)
	}
}

func TestRestoreDryRunCountsOnlyOutputThatExists(t *testing.T) {
	const size = 50_000
	n, empty := newNode(t), newNode(t)
	n.Activate(apptest.Job("j"))
	updates := []saltpeter.Update{
		{Kind: saltpeter.UpdateOutput, Seq: 1, Data: make([]byte, size)}, {Kind: saltpeter.UpdateResult, Seq: 2},
	}
	n.Do(&fsm.Report{Reports: []saltpeter.Report{{Ref: n.Grant("j"), Nonce: saltpeter.Nonce{1}, Updates: updates}}})
	var saved bytes.Buffer
	if err := n.Save(t.Context(), &saved, api.SaveOptions{}); err != nil {
		t.Fatal(err)
	}
	for into, hasOutput := range map[*node]bool{n: true, empty: false} {
		into.introduce(int(fsm.NewestCode))
		into.FileSettings = func() saltpeter.Settings {
			settings := saltpeter.DefaultSettings()
			settings.OutputTotal = 1000
			return settings
		}
		backup := bytes.NewReader(saved.Bytes())
		got, err := into.Backups.Restore(t.Context(), saltpeter.Actor{}, backup, api.RestoreOptions{DryRun: true})
		if err != nil || (got.Deletes.Output > 0) != hasOutput {
			t.Errorf("the cluster has the output: %t; deletes %+v, %v", hasOutput, got.Deletes, err)
		}
	}
}

func TestRestoreDryRunEstimatesWithFileSettings(t *testing.T) {
	n := newNode(t)
	n.introduce(int(fsm.NewestCode))
	n.Activate(apptest.Job("j"))
	for _, key := range []string{"a", "b", "c"} {
		started := n.Do(&fsm.StartRun{Request: saltpeter.StartRequest{Job: "j", Key: key}})
		n.Do(&fsm.Kill{Run: started.(fsm.RunStarted).Run})
	}
	var saved bytes.Buffer
	if err := n.Save(t.Context(), &saved, api.SaveOptions{}); err != nil {
		t.Fatal(err)
	}
	n.FileSettings = func() saltpeter.Settings {
		settings := saltpeter.DefaultSettings()
		settings.HistoryRuns, settings.HistoryAge = 1, math.MaxInt64
		return settings
	}
	got, err := n.Backups.Restore(t.Context(), saltpeter.Actor{}, &saved, api.RestoreOptions{DryRun: true})
	if err != nil || got.Deletes.Runs != 2 {
		t.Errorf("got %+v, %v; want 2 runs deleted", got.Deletes, err)
	}
}
