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

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// fakeNode is the leader, "a", of a two-node cluster. The other member, "b", exists only as a node record.
type fakeNode struct {
	*apptest.Store
	*Backups
	handlers  peer.Handlers
	freeSpace map[string]uint64 // by node ID; 1 GiB each by default
}

func (n *fakeNode) Call(
	ctx context.Context, _ cluster.Priority, kind byte, req any, _ func() ([]byte, error),
) (any, error) {
	return n.handlers.ServeLeader(ctx, kind, req)
}

func (n *fakeNode) Ask(context.Context, string, cluster.Priority, byte, []byte) ([]byte, error) {
	return nil, cluster.ErrUnknown
}

func (n *fakeNode) Barrier(context.Context) (uint64, error) { return n.AppliedIndex(), nil }
func (n *fakeNode) Status() cluster.Status                  { return cluster.Status{Term: 1} }

func (n *fakeNode) Members() []cluster.Member {
	return []cluster.Member{{ID: "a", Self: true, Leader: true}, {ID: "b"}}
}

func newFakeNode(t *testing.T) *fakeNode {
	t.Helper()
	n := &fakeNode{Store: apptest.NewStore(t, nil), freeSpace: map[string]uint64{"a": 1 << 30, "b": 1 << 30}}
	roster := commit.NodeDirectory{ID: "a", Name: "n-a", State: n.Store.Store}
	c := &commit.Committer{Roster: roster, Members: n, Proposer: n, Wall: time.Now}
	n.handlers = peer.NewHandlers(map[peer.LeaderKind]peer.LeaderHandler{
		peer.CommitCommand: peer.NewLeaderHandler(c.HandleRequest),
	}, nil)
	n.Backups = &Backups{
		TempDir:           t.TempDir(),
		IsServing:         true,
		State:             n.Store.Store,
		Roster:            roster,
		Peers:             peer.NewClient(n, func() error { return nil }),
		Node:              n,
		AppliedIndexes:    func(context.Context) map[string]uint64 { return map[string]uint64{"a": n.AppliedIndex()} },
		AvailableSpace:    func(context.Context) map[string]uint64 { return n.freeSpace },
		OwnAvailableSpace: func() uint64 { return n.freeSpace["a"] },
		Wall:              time.Now,
		Log:               slog.New(slog.DiscardHandler),
	}
	n.MustApply(&fsm.InitCluster{ClusterID: "c"})
	return n
}

// setPeerVersion records that the other member supports commands up to newestCode.
func (n *fakeNode) setPeerVersion(newestCode int) {
	n.MustApply(&fsm.SetNode{
		Node: fsm.NodeRecord{
			ID:                 "b",
			Name:               "n-b",
			MaxCommandCode:     newestCode,
			MaxEnvelopeVersion: fsm.LocalCapabilities().MaxEnvelopeVersion,
			MaxSnapshotVersion: fsm.LocalCapabilities().MaxSnapshotVersion,
		},
	})
}

// If the backup uses commands that a member does not support, the restore is rejected before anything is written to the
// log. Otherwise that member would halt.
func TestRestoreRejectedWhileMemberIsTooOld(t *testing.T) {
	n := newFakeNode(t)
	n.setPeerVersion(int(fsm.NewestCode))
	n.MustApply(&fsm.PutToken{
		Token: model.Token{Name: "ann", Role: model.RoleViewer, Hash: model.DigestOf([]byte("x"))},
	})
	actor := model.Actor{Name: "ann"}
	var saved bytes.Buffer
	if err := n.Save(t.Context(), &saved, api.SaveOptions{}); err != nil {
		t.Fatal(err)
	}
	n.setPeerVersion(int(fsm.MinimumCode))
	index := n.AppliedIndex()
	for _, dryRun := range []bool{true, false} {
		_, err := n.Backups.Restore(t.Context(), actor, bytes.NewReader(saved.Bytes()),
			api.RestoreOptions{DryRun: dryRun})
		if model.CodeOf(err) != model.CodeConflict || n.AppliedIndex() != index {
			t.Errorf("dry run %t: error = %v, want CodeConflict and nothing applied", dryRun, err)
		}
	}
	n.setPeerVersion(int(fsm.NewestCode))
	got, err := n.Backups.Restore(t.Context(), actor, &saved, api.RestoreOptions{})
	if err != nil || got.MembersApplied != 1 || got.Epoch != n.View().Epoch() {
		t.Errorf("Restore after the upgrade = %+v, %v, want 1 node reached in the current epoch", got, err)
	}
}

// If any node is short of disk space, both a restore and its dry run are rejected before anything is committed.
func TestRestoreNeedsDiskSpaceOnEveryNode(t *testing.T) {
	n := newFakeNode(t)
	n.setPeerVersion(int(fsm.NewestCode))
	var saved bytes.Buffer
	if err := n.Save(t.Context(), &saved, api.SaveOptions{}); err != nil {
		t.Fatal(err)
	}
	index := n.AppliedIndex()
	for fullNode, want := range map[string]string{"a": "has no room for the backup", "b": "n-b has"} {
		n.freeSpace = map[string]uint64{"a": 1 << 30, "b": 1 << 30}
		n.freeSpace[fullNode] = uint64(saved.Len())
		for _, dryRun := range []bool{true, false} {
			_, err := n.Backups.Restore(t.Context(), model.Actor{}, bytes.NewReader(saved.Bytes()),
				api.RestoreOptions{DryRun: dryRun})
			if model.CodeOf(err) != model.CodeConflict || !strings.Contains(err.Error(), want) ||
				n.AppliedIndex() != index {
				t.Errorf("disk full on %s, dry run %t: error = %v, want CodeConflict and nothing applied",
					fullNode, dryRun, err)
			}
		}
	}
}

func TestLeftoverRestoreFilesAreRemoved(t *testing.T) {
	dir := t.TempDir()
	leftover := filepath.Join(dir, "restore-123.tmp")
	if err := os.WriteFile(leftover, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := RemoveTempFiles(dir); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(leftover); !os.IsNotExist(err) {
		t.Errorf("%s was not removed: Stat error = %v", leftover, err)
	}
}

func TestRestoreDryRunCountsOnlyOutputThatExists(t *testing.T) {
	const size = 50_000
	n, empty := newFakeNode(t), newFakeNode(t)
	n.Activate(apptest.NewJob("j"))
	updates := []model.Update{
		{Kind: model.UpdateOutput, Seq: 1, Data: make([]byte, size)}, {Kind: model.UpdateResult, Seq: 2},
	}
	n.MustApply(&fsm.Report{
		Reports: []model.Report{{Ref: n.StartGrantedRun("j"), Nonce: model.Nonce{1}, Updates: updates}},
	})
	var saved bytes.Buffer
	if err := n.Save(t.Context(), &saved, api.SaveOptions{}); err != nil {
		t.Fatal(err)
	}
	for target, hasOutput := range map[*fakeNode]bool{n: true, empty: false} {
		target.setPeerVersion(int(fsm.NewestCode))
		target.FileSettings = func() model.Settings {
			settings := model.DefaultSettings()
			settings.OutputTotal = 1000
			return settings
		}
		backup := bytes.NewReader(saved.Bytes())
		got, err := target.Backups.Restore(t.Context(), model.Actor{}, backup, api.RestoreOptions{DryRun: true})
		if err != nil || (got.Deletes.OutputBytes > 0) != hasOutput {
			t.Errorf("output exists = %t: deletes %+v, %v, want output counted only if it exists",
				hasOutput, got.Deletes, err)
		}
	}
}

func TestRestoreDryRunEstimatesWithFileSettings(t *testing.T) {
	n := newFakeNode(t)
	n.setPeerVersion(int(fsm.NewestCode))
	n.Activate(apptest.NewJob("j"))
	for _, key := range []string{"a", "b", "c"} {
		started := n.MustApply(&fsm.StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: key}})
		n.MustApply(&fsm.Kill{Run: started.(fsm.RunStarted).Run})
	}
	var saved bytes.Buffer
	if err := n.Save(t.Context(), &saved, api.SaveOptions{}); err != nil {
		t.Fatal(err)
	}
	n.FileSettings = func() model.Settings {
		settings := model.DefaultSettings()
		settings.HistoryRuns, settings.HistoryAge = 1, math.MaxInt64
		return settings
	}
	got, err := n.Backups.Restore(t.Context(), model.Actor{}, &saved, api.RestoreOptions{DryRun: true})
	if err != nil || got.Deletes.Runs != 2 {
		t.Errorf("got %+v, %v; want 2 runs deleted", got.Deletes, err)
	}
}
