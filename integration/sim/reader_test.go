package sim

import (
	"bytes"
	"context"
	"net/url"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

// readChecker keeps reading through the API of all nodes, and checks these rules:
//
//   - A strong read includes everything that was acknowledged, or returned by another strong read, before it was sent
//     (G6).
//   - A stale read may be behind, but never goes backward on one node.
//   - Output matches what the command wrote, even on a node that has to fetch it from another node.
type readChecker struct {
	w *world

	mu             sync.Mutex // guards the fields below
	minIndex       uint64     // highest index that was acknowledged or returned by a strong read
	minIndexSource string     // description of the write or read that set minIndex
}

// raiseMinIndex records that index is committed. Strong reads that are sent from now on must return at least that
// index.
func (r *readChecker) raiseMinIndex(index uint64, source string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if index > r.minIndex {
		r.minIndex, r.minIndexSource = index, source
	}
}

func (r *readChecker) currentMinIndex() (index uint64, source string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.minIndex, r.minIndexSource
}

// checkStrongRead checks that a strong read on n is up to date. It returns the index of the response, or 0 if the read
// failed.
func (r *readChecker) checkStrongRead(n *node) uint64 {
	minIndex, source := r.currentMinIndex()
	index := r.readIndex(n, nil)
	if index == 0 {
		return 0
	}
	if index < minIndex {
		r.w.history.failf("G6", "a strong read on %s shows index %d after %s had shown %d",
			n.name, index, source, minIndex)
	}
	r.raiseMinIndex(index, "a strong read on "+n.name)
	return index
}

// checkStaleRead checks that a stale read on n is not behind the previous stale read from the same process. It keeps
// the index and the process of that read in lastIndex and lastProc.
func (r *readChecker) checkStaleRead(n *node, lastIndex *uint64, lastProc **nodeProcess) {
	minIndex, _ := r.currentMinIndex()
	index := r.readIndex(n, url.Values{"consistency": {"stale"}})
	if proc := n.proc.Load(); index > 0 && proc != nil {
		if proc == *lastProc && index < *lastIndex {
			r.w.history.failf("G6", "a stale read on %s shows index %d, one before it has shown %d",
				n.name, index, *lastIndex)
		}
		*lastProc, *lastIndex = proc, index
	}
	if index > 0 && index < minIndex {
		r.w.history.countEvent("read-behind")
	}
}

// readIndex lists the runs on n and returns the log index of the response, or 0 if the request failed.
func (r *readChecker) readIndex(n *node, query url.Values) (index uint64) {
	err := r.w.operator.withClient(n, requestTimeout, func(ctx context.Context, c *client.Client) error {
		runs, err := c.Runs(ctx, query, 1)
		index = runs.Index
		return err
	})
	if err != nil {
		return 0
	}
	return index
}

// start starts goroutines that read until faults stop: one for strong reads, one for output, and one per node for stale
// reads.
func (r *readChecker) start() {
	startLoop := func(read func()) {
		r.w.wg.Go(func() {
			for !r.w.faultsStopped.Load() && r.w.ctx.Err() == nil {
				r.w.sleep(100*time.Millisecond + r.w.randDuration(1500*time.Millisecond))
				read()
			}
		})
	}
	startLoop(func() { r.checkStrongRead(r.w.operator.randomNode()) })
	startLoop(func() { r.checkOutputRead(r.w.operator.randomNode()) })
	for _, n := range r.w.nodes {
		var lastIndex uint64
		var lastProc *nodeProcess
		startLoop(func() { r.checkStaleRead(n, &lastIndex, &lastProc) })
	}
}

// checkOutputRead reads the output of a random target from n. The result must be a prefix of what the command wrote,
// and at least as long as the output that was stored before the read.
func (r *readChecker) checkOutputRead(n *node) {
	histories := r.w.commits.targetHistories()
	if len(histories) == 0 {
		return
	}
	target := histories[r.w.randIntN(len(histories))]
	exec := r.w.executionsByTarget()[targetKey{target.run, target.machine}]
	if exec == nil || target.latest.LeftOutBytes > 0 {
		return
	}
	if proc := n.proc.Load(); proc != nil && hasMissingSegments(proc) {
		r.w.history.countEvent("read-output-elsewhere")
	}
	var got bytes.Buffer
	err := r.w.operator.withClient(n, requestTimeout, func(ctx context.Context, c *client.Client) error {
		return c.Output(ctx, target.run, target.machine, 0, false, &got)
	})
	if err != nil {
		return
	}
	r.w.history.countEvent("read-output")
	current, _ := r.w.commits.targetHistory(target.ref)
	r.w.executions.mu.Lock()
	written := exec.output
	r.w.executions.mu.Unlock()
	if current.latest.LeftOutBytes > 0 {
		// Truncated output has gaps, so it is not a prefix of what the command wrote.
		return
	}
	ofCommand := got.Bytes()
	if len(r.w.stepsOf(exec)) > 0 { // compareRebootOutput checks the rest
		ofCommand = ofCommand[:min(len(ofCommand), len(written))]
	}
	switch {
	case !bytes.HasPrefix(written, ofCommand):
		r.w.history.failf("G3", "%s on %s: %s gives output that was not written so", target.run, target.machine, n.name)
	case uint64(got.Len()) < target.latest.StoredBytes:
		r.w.history.failf("G6", "%s on %s: %s gives %d bytes, and %d were stored before",
			target.run, target.machine, n.name, got.Len(), target.latest.StoredBytes)
	}
}

func hasMissingSegments(proc *nodeProcess) bool {
	var store *outlog.Store
	if proc.state != nil {
		store = proc.state.Output()
	}
	return store != nil && len(store.Missing()) > 0
}
