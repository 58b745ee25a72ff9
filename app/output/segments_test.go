package output

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

// unreadableStore is a store that has all segments, but whose first Reindex calls fail.
type unreadableStore struct {
	outlog.SegmentStore
	failuresLeft int
}

func (*unreadableStore) VerifyAfterReadErrors() error  { return nil }
func (*unreadableStore) Damaged() []string             { return nil }
func (*unreadableStore) Missing() []outlog.SegmentInfo { return nil }

func (s *unreadableStore) Reindex() error {
	s.failuresLeft--
	if s.failuresLeft >= 0 {
		return errors.New("too many open files")
	}
	return nil
}

// If the segments are present but could not be read, fetchMissingSegments tries to read them again.
func TestFetchMissingRetriesReindex(t *testing.T) {
	s, store := SegmentReplicator{log: slog.New(slog.DiscardHandler)}, &unreadableStore{failuresLeft: 1}
	if s.fetchMissingSegments(t.Context(), store, false) || !s.fetchMissingSegments(t.Context(), store, false) ||
		store.failuresLeft >= 0 {
		t.Errorf("store = %+v, want a failed fetch followed by a successful retry", store)
	}
}

func TestIntersect(t *testing.T) {
	x := []fsm.LostSegment{{FirstNo: 1, LastNo: 1}, {FirstNo: 2, LastNo: 4, Gen: 1}, {FirstNo: 5, LastNo: 5}}
	y := []fsm.LostSegment{{FirstNo: 5, LastNo: 5}, {FirstNo: 2, LastNo: 4}, {FirstNo: 1, LastNo: 1}}
	if got := intersectSegments(x, y); !slices.Equal(got,
		[]fsm.LostSegment{{FirstNo: 1, LastNo: 1}, {FirstNo: 5, LastNo: 5}}) {
		t.Errorf("intersection = %+v, want segments 1 and 5", got)
	}
}

// twoNodeCluster is a cluster of this node and one other, whose handlers serve all requests.
type twoNodeCluster struct{ other peer.Handlers }

func (c twoNodeCluster) Ask(
	ctx context.Context, _ string, _ cluster.Priority, kind byte, payload []byte,
) ([]byte, error) {
	return c.other.ServeNode(ctx, kind, payload)
}

func (twoNodeCluster) Call(context.Context, cluster.Priority, byte, any, func() ([]byte, error)) (any, error) {
	return nil, cluster.ErrNotLeader
}
func (twoNodeCluster) Barrier(context.Context) (uint64, error) { return 0, cluster.ErrNotLeader }
func (twoNodeCluster) Members() []cluster.Member {
	return []cluster.Member{{ID: "a", Self: true}, {ID: "b"}}
}

// A node that lacks output reads it from another node until it has fetched the segments. It then reads its own copy.
func TestStoreReadsFromPeerUntilFetched(t *testing.T) {
	complete, incomplete := newTestNode(t), newTestNode(t)
	var ref model.TargetRef
	text := bytes.Repeat([]byte("0123456789"), 50_000) // more than one chunk
	for _, n := range []*testNode{complete, incomplete} {
		n.Activate(apptest.NewJob("j"))
		ref = n.StartGrantedRun("j")
	}
	for i := range 5 {
		complete.report(ref, model.Update{
			Kind: model.UpdateOutput, Seq: uint64(i + 1), Data: text[i*100_000 : (i+1)*100_000],
		})
	}
	localStore, peerStore := incomplete.Store.Output(), complete.Store.Output()
	if err := localStore.Restore(peerStore.Manifest()); err != nil {
		t.Fatal(err)
	}
	peerSegments := SegmentReplicator{state: complete.Store.Store}
	peers := peer.NewClient(twoNodeCluster{peer.NewHandlers(nil, map[peer.Kind]peer.Handler{
		peer.Output:          NewStore(complete.Store.Store, nil, complete.changes).HandleOutput,
		peer.Segment:         peerSegments.HandleSegment,
		peer.MissingSegments: peerSegments.HandleMissing,
	})}, func() error { return nil })
	s := NewStore(incomplete.Store.Store, peers, incomplete.changes)
	assertReadable := func() {
		t.Helper()
		r, err := s.Open(t.Context(), ref)
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(io.NewSectionReader(r, 0, r.Size()))
		if err != nil || !bytes.Equal(got, text) {
			t.Fatalf("read %d bytes, want the %d written, error %v", len(got), len(text), err)
		}
	}
	if !s.Incomplete() {
		t.Fatal("test setup: no segment is missing")
	}
	assertReadable()
	segments := NewSegmentReplicator(
		incomplete.Store.Store,
		peers,
		commit.NodeDirectory{},
		slog.New(slog.DiscardHandler),
	)
	if !segments.fetchMissingSegments(t.Context(), localStore, false) || s.Incomplete() ||
		segments.MissingCount() != 0 {
		t.Fatalf("the fetch did not complete: %d segments are missing", segments.MissingCount())
	}
	assertReadable()
}
