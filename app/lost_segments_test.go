package app

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

// lostDiskManifest returns a manifest of output segments that no node in the cluster has.
func lostDiskManifest(t *testing.T) outlog.Manifest {
	t.Helper()
	s, err := outlog.Open(crashfs.New(9), "/gone", outlog.Options{SegmentBytes: 1000, Origin: "gone"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for seq := range uint64(40) {
		frame := outlog.Frame{Seq: seq + 1, Kind: outlog.Data, Data: make([]byte, 100)}
		if err := s.Append(outlog.Key{Run: 77}, frame); err != nil {
			t.Fatal(err)
		}
	}
	return s.Manifest()
}

// The cluster gives up segments that no member has, which makes output readable again. It keeps waiting for them until
// every member has confirmed that they are missing.
func TestSegmentsMissingOnAllNodesAreGivenUp(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		manifest := lostDiskManifest(t)
		markMissing := func(name string) {
			if err := tc.nodes[name].state.Output().Restore(manifest); err != nil {
				t.Fatal(err)
			}
		}
		leader := tc.leader()
		others := tc.followers()
		markMissing(leader.membership.NodeID)
		markMissing(others[0])
		time.Sleep(time.Minute)
		if !leader.outputs.Incomplete() || leader.state.View().NextLossRound() != 1 {
			t.Fatal("the segment was given up although one member may have it")
		}
		markMissing(others[1])
		down := others[0]
		// On restart the node replays its log, which undoes markMissing.
		tc.stop(down)
		time.Sleep(time.Minute)
		if !leader.outputs.Incomplete() {
			t.Fatal("the segment was given up although one member did not respond")
		}
		tc.start(down)
		time.Sleep(10 * time.Second)
		markMissing(down)
		time.Sleep(time.Minute)
		for name, a := range tc.nodes {
			if a.outputs.Incomplete() || len(a.state.Output().Missing()) > 0 {
				t.Errorf("%s is still waiting for missing output", name)
			}
		}
		if got := tc.leader().state.View().NextLossRound(); got != 2 {
			t.Errorf("NextLossRound = %d, want 2", got)
		}
	})
}
