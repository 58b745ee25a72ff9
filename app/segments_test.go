package app

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/internal/test/crashfs"
	"github.com/syscollective/saltpeter/scheduler"
)

// These values make the late node spend several seconds fetching, and make each segment take two chunks.
const (
	fixtureSegmentBytes = 300 << 10
	fixtureRuns         = 8
	fixtureRunBytes     = 900 << 10 // output per run
	fixtureLatency      = 50 * time.Millisecond
)

// lateNodeFixture is a three-node cluster that has many segments of output. One node, the late node, is stopped and has
// empty disks, so it must catch up from a snapshot when it starts.
type lateNodeFixture struct {
	*testCluster
	lateNode    string
	ackedOutput map[model.TargetRef][]byte // the acknowledged output of each target
	activeRun   model.TargetRef            // the target of a run that is still writing output
	nextSeq     uint64                     // sequence number for the next update

	mu       sync.Mutex // guards the fields below
	requests []chunkRequest
	// beforeResponse, if set, is called before a node serves a request. If it returns an error, the request fails with
	// that error.
	beforeResponse func(chunkRequest) error
}

// chunkRequest is a request for one chunk of an output segment.
type chunkRequest struct {
	node    string
	segment uint64
	offset  int64
}

// fakeLauncher is a launcher that starts nothing, so that the test can act as the wrapper.
type fakeLauncher struct{ scheduler.Launcher }

func (fakeLauncher) Resolve(context.Context, model.Job, []string, bool) ([]model.ResolvedMachine, error) {
	return []model.ResolvedMachine{{Machine: "m1", Up: true}}, nil
}
func (fakeLauncher) StandbyKey(*model.Job) string { return "" } // no standby wrappers
func (fakeLauncher) IsPublishReliable() bool      { return true }
func (fakeLauncher) Publish(context.Context, *model.Launch, *model.Job, time.Duration) error {
	return nil
}

// withLateNode runs test on a lateNodeFixture whose late node has not been started yet.
func withLateNode(t *testing.T, test func(f *lateNodeFixture)) {
	t.Helper()
	withCustomLateNode(t, func(*Options) {}, test)
}

// withCustomLateNode is like withLateNode, but calls adjust on each node's options.
func withCustomLateNode(t *testing.T, adjust func(*Options), test func(f *lateNodeFixture)) {
	t.Helper()
	f := &lateNodeFixture{ackedOutput: map[model.TargetRef][]byte{}}
	withCustomCluster(t, func(tc *testCluster) {
		f.testCluster = tc
		tc.adjustOptions = func(name string, o *Options) { f.configureNode(name, o); adjust(o) }
	}, func(tc *testCluster) {
		time.Sleep(10 * time.Second) // wait for the configuration to become active
		leader := tc.leader()
		for _, name := range nodeNames {
			if tc.nodes[name] != leader {
				f.lateNode = name
			}
		}
		tc.stop(f.lateNode)
		for i := range fixtureRuns {
			ref := f.startRun(fmt.Sprint("run", i))
			f.nextSeq = 1
			f.writeOutput(ref, fixtureRunBytes)
			f.report(ref, model.Update{Kind: model.UpdateResult, Seq: f.nextSeq})
		}
		f.activeRun, f.nextSeq = f.startRun("grows"), 1
		f.writeOutput(f.activeRun, 1000)
		time.Sleep(10 * time.Second) // wait until a snapshot is taken and the log is truncated
		tc.disks[f.lateNode], tc.logs[f.lateNode] = crashfs.New(9), cluster.NewMemoryStorage()
		for _, name := range nodeNames {
			if name != f.lateNode {
				tc.net.SetDelay(name, f.lateNode, fixtureLatency)
				tc.net.SetDelay(f.lateNode, name, fixtureLatency)
			}
		}
		test(f)
	})
}

func (f *lateNodeFixture) configureNode(name string, o *Options) {
	o.Timings.SnapshotLogs = 8
	o.Timings.SnapshotEvery = time.Second
	o.Timings.TrailingLogs = 64
	o.Hooks.FSMOptions = func(m *fsm.Options) { m.Output.SegmentBytes = fixtureSegmentBytes }
	o.Hooks.WrapLauncher = func(l scheduler.Launcher) scheduler.Launcher { return fakeLauncher{l} }
	inner := o.Hooks.ClusterConfig
	o.Hooks.ClusterConfig = func(c *cluster.Config) {
		inner(c)
		// Otherwise the late node would be rejected for reusing its ID with an empty log.
		c.KnownLastIndex = nil
		handler := c.PeerHandler
		c.PeerHandler = func(ctx context.Context, kind byte, payload []byte) ([]byte, error) {
			if err := f.recordRequest(name, kind, payload); err != nil {
				return nil, err
			}
			return handler(ctx, kind, payload)
		}
	}
}

// recordRequest records a request that the named node received, if it is for a chunk of an output segment, and calls
// f.beforeResponse.
func (f *lateNodeFixture) recordRequest(name string, kind byte, payload []byte) error {
	var decoded struct { // mirrors the request type in app/output
		_    struct{} `cbor:",toarray"`
		Feed bool
		No   uint64
		Off  int64
	}
	if kind != peer.Segment.Number {
		return nil
	}
	if err := cbor.Unmarshal(payload, &decoded); err != nil || decoded.Feed {
		return err
	}
	req := chunkRequest{name, decoded.No, decoded.Off}
	f.mu.Lock()
	f.requests = append(f.requests, req)
	hook := f.beforeResponse
	f.mu.Unlock()
	if hook != nil {
		return hook(req)
	}
	return nil
}

// recordedRequests returns a copy of the chunk requests so far.
func (f *lateNodeFixture) recordedRequests() []chunkRequest {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.requests)
}

// startRun starts a run and obtains the grant for its only target, as a wrapper would.
func (f *lateNodeFixture) startRun(key string) model.TargetRef {
	f.t.Helper()
	leader := f.leader()
	r, err := leader.apiBackend.Start(f.t.Context(), model.Actor{Name: "test"},
		model.StartRequest{Job: "j", IdempotencyKey: key})
	if err != nil {
		f.t.Fatal(err)
	}
	ref := model.TargetRef{Run: r.Num}
	for range 100 {
		time.Sleep(50 * time.Millisecond)
		t, ok := leader.state.View().Target(ref)
		if !ok || t.State != model.Launched {
			continue
		}
		wrapperInfo := model.WrapperInfo{Launch: t.Launch, Machine: "m1", BootID: "b"}
		got, err := leader.ingest.Start(f.t.Context(), model.GrantRequest{
			Wrapper: wrapperInfo, Ref: ref, Nonce: nonceOf(ref), RequestNum: 1,
		})
		if err != nil || !got.Granted {
			f.t.Fatalf("Start = %+v, %v, want a grant", got, err)
		}
		f.report(ref, model.Update{Kind: model.UpdateStarted})
		f.ackedOutput[ref] = nil
		return ref
	}
	f.t.Fatalf("%s was not launched", key)
	return ref
}

func nonceOf(ref model.TargetRef) model.Nonce { return model.Nonce{byte(ref.Run), 1} }

// writeOutput reports size bytes of random output for a target and checks that they are acknowledged.
func (f *lateNodeFixture) writeOutput(ref model.TargetRef, size int) {
	f.t.Helper()
	rng := rand.New(rand.NewPCG(ref.Run, f.nextSeq))
	for size > 0 {
		chunk := make([]byte, min(size, 32<<10))
		for i := range chunk {
			chunk[i] = byte(rng.Uint32())
		}
		f.report(ref, model.Update{Kind: model.UpdateOutput, Seq: f.nextSeq, Data: chunk})
		f.ackedOutput[ref] = append(f.ackedOutput[ref], chunk...)
		f.nextSeq++
		size -= len(chunk)
	}
}

func (f *lateNodeFixture) report(ref model.TargetRef, update model.Update) {
	f.t.Helper()
	got, err := f.leader().ingest.Report(f.t.Context(), []model.Report{
		{Ref: ref, Nonce: nonceOf(ref), Updates: []model.Update{update}},
	})
	if err != nil || got[0].Refused != "" || (update.Seq > 0 && got[0].NextSeq != update.Seq+1) {
		f.t.Fatalf("Report = %+v, %v, want the update accepted", got, err)
	}
}

// missingSegments returns the output segments that the late node is missing. ok is false until that node has received
// the snapshot.
func (f *lateNodeFixture) missingSegments() (list []outlog.SegmentInfo, ok bool) {
	store := f.nodes[f.lateNode].state.Output()
	if _, known := f.nodes[f.lateNode].state.View().Target(f.activeRun); store == nil || !known {
		return nil, false
	}
	return store.Missing(), true
}

// readOutput reads a target's output on the late node, in the same way as the API.
func (f *lateNodeFixture) readOutput(ref model.TargetRef) ([]byte, error) {
	out, err := f.nodes[f.lateNode].apiBackend.Output(f.t.Context(), ref)
	if err != nil {
		return nil, err
	}
	b := make([]byte, out.Size())
	for n := 0; n < len(b); {
		count, err := out.ReadAt(b[n:], int64(n))
		n += count
		if err != nil && (!errors.Is(err, io.EOF) || n < len(b)) {
			return b[:n], err
		}
	}
	return b, nil
}

// checkOutput reports whether a target's output can be read on the late node. If so, it also checks that the output
// matches everything acknowledged so far.
func (f *lateNodeFixture) checkOutput(ref model.TargetRef) bool {
	f.t.Helper()
	want := f.ackedOutput[ref]
	got, err := f.readOutput(ref)
	if err != nil {
		if model.CodeOf(err) != model.CodeNoLeader {
			f.t.Errorf("read output of run %d: %v, want nil or CodeNoLeader", ref.Run, err)
		}
		return false
	}
	if !bytes.Equal(got, want) {
		f.t.Errorf("run %d: output of %d bytes differs from the %d acked (is a prefix: %v)",
			ref.Run, len(got), len(want), bytes.HasPrefix(want, got))
	}
	return true
}

// runLateNode starts the late node and keeps reading output on it until it has all segments. It calls onHalfway, if not
// nil, once half of the segments have arrived.
func (f *lateNodeFixture) runLateNode(onHalfway func(missing []outlog.SegmentInfo)) {
	f.t.Helper()
	f.start(f.lateNode)
	refs := slices.SortedFunc(maps.Keys(f.ackedOutput), func(a, b model.TargetRef) int {
		return int(a.Run) - int(b.Run)
	})
	maxMissing, reads := 0, 0
	for range 3000 {
		missing, ok := f.missingSegments()
		if !ok {
			time.Sleep(10 * time.Millisecond)
			continue
		}
		maxMissing = max(maxMissing, len(missing))
		if onHalfway != nil && len(missing) <= maxMissing/2 {
			onHalfway(missing)
			onHalfway = nil
			continue
		}
		f.writeOutput(f.activeRun, 100)
		barrierCtx, cancel := context.WithTimeout(f.t.Context(), time.Second)
		_, err := f.nodes[f.lateNode].node.Barrier(barrierCtx)
		cancel()
		incomplete := f.nodes[f.lateNode].outputs.Incomplete()
		ref := refs[reads%len(refs)]
		if err == nil && f.checkOutput(ref) && f.checkOutput(f.activeRun) && incomplete {
			reads++
		}
		if !incomplete {
			break
		}
	}
	if missing, _ := f.missingSegments(); len(missing) > 0 || f.nodes[f.lateNode].outputs.Incomplete() {
		f.t.Fatalf("%s is still missing %+v", f.lateNode, missing)
	}
	if maxMissing < 8 || reads < 3 {
		f.t.Fatalf("test setup: %d segments missing and %d reads, want at least 8 and 3", maxMissing, reads)
	}
	for _, ref := range refs {
		if !f.checkOutput(ref) {
			f.t.Errorf("run %d can't be read", ref.Run)
		}
	}
}

// A node that caught up from a snapshot fetches each segment once, and serves correct reads in the meantime.
func TestLateNodeFetchesEachChunkOnce(t *testing.T) {
	withLateNode(t, func(f *lateNodeFixture) {
		f.runLateNode(nil)
		seen := map[chunkRequest]int{}
		for _, req := range f.recordedRequests() {
			seen[req]++
			if seen[req] > 1 {
				f.t.Errorf("%+v was requested %d times, want once", req, seen[req])
			}
		}
	})
}

// If the node that serves the segments dies, the late node continues with the remaining node.
func TestLateNodeSwitchesSourceAfterCrash(t *testing.T) {
	withLateNode(t, func(f *lateNodeFixture) {
		var dead string
		var requestsAtCrash int
		f.runLateNode(func([]outlog.SegmentInfo) {
			all := f.recordedRequests()
			dead = all[len(all)-1].node
			f.kill(dead)
			requestsAtCrash = len(f.recordedRequests())
		})
		requestsByNode := map[string]int{}
		for i, req := range f.recordedRequests() {
			requestsByNode[req.node]++
			if i >= requestsAtCrash && req.node == dead {
				f.t.Errorf("crashed node %s served %+v", dead, req)
			}
		}
		if len(requestsByNode) != 2 {
			f.t.Errorf("requests by node = %v, want 2 source nodes", requestsByNode)
		}
	})
}

// The late node rejects a corrupt segment and fetches it from another node.
func TestLateNodeRejectsCorruptSegment(t *testing.T) {
	withLateNode(t, func(f *lateNodeFixture) {
		leader := f.leader().membership.NodeID
		var corrupt outlog.SegmentInfo
		f.runLateNode(func(missing []outlog.SegmentInfo) {
			corrupt = missing[len(missing)/2]
			path := filepath.Join(f.dataDir(leader), "segments", "output",
				fmt.Sprintf("%010d.%04d.seg", corrupt.FirstNo, corrupt.Gen))
			if !f.disks[leader].Corrupt(path, corrupt.Bytes/2, 4) {
				f.t.Fatalf("%s has no %s", leader, path)
			}
		})
		fetchesByNode := map[string]int{}
		for _, req := range f.recordedRequests() {
			if req.segment == corrupt.FirstNo && req.offset == 0 {
				fetchesByNode[req.node]++
			}
		}
		if len(fetchesByNode) != 2 || fetchesByNode[leader] != 1 {
			f.t.Errorf("segment %d fetches = %v, want 2 sources and one fetch from corrupt %s",
				corrupt.FirstNo, fetchesByNode, leader)
		}
	})
}

// If a segment is compacted while it is being transferred, the late node fetches its next generation.
func TestLateNodeFetchesCompactedSegment(t *testing.T) {
	withLateNode(t, func(f *lateNodeFixture) {
		leader := f.leader()
		var compacted uint64
		// checksumUnknown records that the late node was missing the compacted segment and no longer knew its checksum.
		checksumUnknown := false
		compact := func(req chunkRequest) error {
			switch {
			case req.segment == compacted:
				missing, _ := f.missingSegments()
				checksumUnknown = checksumUnknown || slices.ContainsFunc(missing,
					func(s outlog.SegmentInfo) bool { return s.FirstNo == compacted && s.ContentUnknown })
			case req.offset > 0 && compacted == 0:
				compacted = req.segment
				_, err := leader.committer.Propose(f.t.Context(), cluster.Low, leader.committer.WrapperEnvelope(),
					&fsm.CompactOutput{From: compacted, To: compacted + 1})
				return err
			}
			return nil
		}
		f.runLateNode(func([]outlog.SegmentInfo) {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.beforeResponse = compact
		})
		if compacted == 0 || !checksumUnknown {
			f.t.Fatalf("test setup: compacted segment %d, missing then = %v, want nonzero and true",
				compacted, checksumUnknown)
		}
		for name, a := range f.nodes {
			r, err := a.state.Output().Segment(compacted)
			if err != nil {
				f.t.Fatalf("%s: %v", name, err)
			}
			if r.Info.Gen != 1 || r.Info.LastNo != compacted+1 {
				f.t.Errorf("%s: segment = %+v, want generation 1 spanning 2 segments", name, r.Info)
			}
			if err := r.Close(); err != nil {
				f.t.Error(err)
			}
		}
	})
}

// After a power failure, the late node keeps the segments that it had already fetched.
func TestLateNodeResumesAfterCrash(t *testing.T) {
	withLateNode(t, func(f *lateNodeFixture) {
		var missing []outlog.SegmentInfo
		var requestsAtCrash int
		f.runLateNode(func(stillMissing []outlog.SegmentInfo) {
			f.kill(f.lateNode)
			missing, requestsAtCrash = stillMissing, len(f.recordedRequests())
			f.net.HealAll()
			f.start(f.lateNode)
		})
		wanted := map[uint64]bool{}
		for _, s := range missing {
			wanted[s.FirstNo] = true
		}
		laterRequests := f.recordedRequests()[requestsAtCrash:]
		if len(laterRequests) == 0 {
			f.t.Error("nothing was fetched after the restart")
		}
		for _, req := range laterRequests {
			if !wanted[req.segment] {
				f.t.Errorf("%+v was requested again after the restart", req)
			}
		}
	})
}

// A read on the late node must return all output that this node knows of. A shorter response from a lagging node must
// not be used.
func TestLateNodeRejectsOutputFromLaggingNode(t *testing.T) {
	withLateNode(t, func(f *lateNodeFixture) {
		// The late node never gets any segments.
		f.beforeResponse = func(chunkRequest) error { return outlog.ErrSegmentsMissing }
		leader := f.leader().membership.NodeID
		f.start(f.lateNode)
		time.Sleep(20 * time.Second)
		other := nodeNames[slices.IndexFunc(nodeNames, func(n string) bool { return n != leader && n != f.lateNode })]
		f.net.Cut(leader, other)
		f.writeOutput(f.activeRun, 5000)
		stored := func(name string) uint64 {
			t, _ := f.nodes[name].state.View().Target(f.activeRun)
			return t.StoredBytes
		}
		for i := 0; i < 20 && stored(f.lateNode) < 6000; i++ {
			time.Sleep(50 * time.Millisecond)
		}
		if lateBytes, otherBytes := stored(f.lateNode), stored(other); lateBytes != 6000 || otherBytes != 1000 {
			f.t.Fatalf("test setup: %s has %d bytes, the late node %d, want 1000 and 6000",
				other, otherBytes, lateBytes)
		}
		f.net.Crash(leader)
		if f.checkOutput(f.activeRun) {
			f.t.Error("the read succeeded although no reachable node has the output")
		}
		f.kill(leader)
		for range 300 {
			time.Sleep(100 * time.Millisecond)
			if f.checkOutput(f.activeRun) {
				return
			}
		}
		f.t.Error("the output can't be read although both nodes are up")
	})
}

// A segment that no node can serve right now does not delay the other segments, and is not requested constantly.
func TestUnavailableSegmentDoesNotBlockOthers(t *testing.T) {
	withLateNode(t, func(f *lateNodeFixture) {
		f.beforeResponse = func(req chunkRequest) error {
			if req.segment == 3 {
				return outlog.ErrSegmentsMissing
			}
			return nil
		}
		f.start(f.lateNode)
		time.Sleep(3 * time.Minute)
		if missing, ok := f.missingSegments(); !ok || len(missing) != 1 || missing[0].FirstNo != 3 {
			t.Errorf("missing after three minutes = %+v, want only segment 3", missing)
		}
		attempts := 0
		for _, req := range f.recordedRequests() {
			if req.segment == 3 {
				attempts++
			}
		}
		if attempts > 50 {
			t.Errorf("requested the segment %d times in three minutes, want at most 50", attempts)
		}
	})
}

// A node that has the only copy of some output can't be removed, even by force, while other nodes are still fetching
// that output. The cluster is unhealthy until they have it.
func TestRemoveKeepsLastCopyOfOutput(t *testing.T) {
	withLateNode(t, func(f *lateNodeFixture) {
		var blockFetches atomic.Bool
		blockFetches.Store(true)
		f.beforeResponse = func(chunkRequest) error {
			if blockFetches.Load() {
				return outlog.ErrSegmentsMissing
			}
			return nil
		}
		leader := f.leader().membership.NodeID
		other := nodeNames[slices.IndexFunc(nodeNames, func(n string) bool { return n != leader && n != f.lateNode })]
		f.start(f.lateNode)
		time.Sleep(20 * time.Second)
		remove := func(id string) error {
			_, err := f.nodes[f.lateNode].members.Remove(f.t.Context(), model.Actor{Name: "tester"}, id, true)
			return err
		}
		if cl, err := f.nodes[f.lateNode].members.Cluster(f.t.Context()); err != nil || cl.Healthy {
			t.Errorf("cluster status: error %v, want unhealthy while a node lacks output", err)
		}
		if err := remove(other); err != nil { // the leader also has all segments
			t.Fatal(err)
		}
		if err := remove(leader); model.CodeOf(err) != model.CodeConflict {
			t.Fatalf("removing the node with the last copy = %v, want CodeConflict", err)
		}
		blockFetches.Store(false)
		time.Sleep(time.Minute)
		// The leader must first transfer leadership, which can exceed the election timeout over the slow link.
		f.net.SetDelay(leader, f.lateNode, 0)
		f.net.SetDelay(f.lateNode, leader, 0)
		if err := remove(leader); err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * time.Second)
		for ref := range f.ackedOutput {
			if !f.checkOutput(ref) {
				t.Errorf("output of run %d is not what was acknowledged", ref.Run)
			}
		}
	})
}
