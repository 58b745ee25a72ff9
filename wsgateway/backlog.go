package wsgateway

import (
	"runtime"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/backlog"
)

// Output that the cluster can't store yet should wait on its machine. So the gateway gives each run a window, which is
// smaller the more output is queued. Older wrappers ignore it. Once the gateway is full, it drops their output and asks
// for it later, because it must keep reading their heartbeats and requests.

const (
	// The window counts frames, of which a wrapper fills up to frameBytes.
	minOutputWindow = 2
	maxOutputWindow = 32
	frameBytes      = 32 << 10
	// windowBytes is what all windows together should hold. That keeps the link to the leader busy.
	windowBytes = 4 << 20
	// maxStreamPause is how soon after an ack a wrapper sends the output that its window has held back.
	maxStreamPause = time.Second
	// maxBulkWait limits how long one frame delays the messages behind it.
	maxBulkWait = time.Second
)

// recordCommit adjusts a target's window and waiting time when its updates in flight have been committed. The caller
// must hold the session's lock.
func (b *updateBatcher) recordCommit(target *sessionTargetState) {
	b.mu.Lock()
	numBulk := b.queue.numBulk
	b.mu.Unlock()

	isBulk := totalSize(target.inFlight) > maxSmallBytes
	if isBulk {
		target.window = uint64(min(max(windowBytes/frameBytes/(numBulk+1), minOutputWindow), maxOutputWindow))
	} else if slices.ContainsFunc(target.inFlight, isOutput) {
		// Otherwise a command that prints line by line would fall behind on a slow link.
		target.window = min(max(target.window, minOutputWindow)+1, maxOutputWindow)
	}
	if isBulk && target.window < maxOutputWindow {
		target.heldBackAt = time.Now() // the rest of its output has been waiting too
	} else {
		target.waitingSince = time.Now()
	}
}

func isOutput(update model.Update) bool { return update.Kind == model.UpdateOutput }

// awaitBulkTurn lets one frame of bulk output pass each time the node's other goroutines have had the CPU. Older
// wrappers send a megabyte each at once, and Raft must not wait behind all of them.
func (b *updateBatcher) awaitBulkTurn() {
	select {
	case b.bulkTurn <- struct{}{}:
		runtime.Gosched()
		<-b.bulkTurn
	case <-time.After(maxBulkWait):
	}
}

// postponeOutputIfFull reports whether bulk output of the given size must be dropped. A quarter of the memory is left
// for small updates.
func (s *session) postponeOutputIfFull(target *sessionTargetState, size int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	limits := &s.gateway.limits
	queued := s.gateway.batcher.queuedBytes.Load()
	isGatewayFull := queued > 0 && queued+size > limits.QueuedBytes*3/4
	isSessionFull := s.unackedBytes > 0 && s.unackedBytes+size > limits.SessionBytes*3/4
	if !target.holdsGrant || !(isGatewayFull || isSessionFull) {
		return false
	}
	if !target.hasGap {
		s.gateway.metrics.backpressureWaits.Inc()
	}
	target.hasGap = true // handleHeartbeat asks for the output again
	return true
}

// hasRoomToResume reports whether output that is sent again would probably fit. The caller must hold s.mu.
func (s *session) hasRoomToResume() bool {
	limits := &s.gateway.limits
	return s.gateway.batcher.queuedBytes.Load() < limits.QueuedBytes/2 && s.unackedBytes < limits.SessionBytes/2
}

func (b *updateBatcher) recordReportOutcome(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err != nil {
		b.workingSince = time.Time{}
	} else if b.workingSince.IsZero() {
		b.workingSince = time.Now()
	}
}

// Backlog returns the updates that wait for their turn, by run number. Time without a leader doesn't count.
func (g *Gateway) Backlog() map[uint64]backlog.JobBacklog {
	b := g.batcher
	b.mu.Lock()
	targets := b.queue.all()
	workingSince := b.workingSince
	b.mu.Unlock()
	if contactAge, hasLeader := g.cfg.LeaderContact(); workingSince.IsZero() || !hasLeader ||
		contactAge > backlog.MinAge {
		return nil
	}

	shares := map[uint64]backlog.JobBacklog{}
	for _, target := range targets {
		target.session.mu.Lock()
		age := min(time.Since(target.waitingSince), time.Since(workingSince))
		target.session.mu.Unlock()
		if run := target.ref.Run; age >= backlog.MinAge {
			shares[run] = shares[run].Plus(backlog.JobBacklog{Machines: 1, UpdateAge: age, OldestRun: run})
		}
	}
	return shares
}
