package wsgateway

import (
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// A wrapper reports on its command in updates, which must reach the cluster in order and exactly once. Output and the
// result have consecutive sequence numbers. Other updates, such as "started", are unnumbered.
//
// An accepted update is first pending, then in flight to the leader, and finally committed. The gateway then sends an
// ack. If an update is missing, the gateway sends a resend request (an "expect" message).

// sessionTargetState is a session's state for one target (one machine's part in a job run). It holds the wrapper's
// updates until they are committed. session.mu guards all fields declared after ref.
type sessionTargetState struct {
	session *session
	ordinal int // the run's number on this session; see wire.Message.Run
	// newestRequest is the wrapper's last request to start. It is nil once that has been answered.
	newestRequest atomic.Pointer[startRequest]
	ref           model.TargetRef

	// requester is the wrapper's identity for this target. It is set only for standby wrappers and wrappers that have
	// resumed the run.
	requester *wrapperIdentity

	nonce        model.Nonce // identifies the wrapper to the leader
	holdsGrant   bool        // the wrapper got permission to start (the grant), or resumed the run, on this session
	superseded   bool        // updates are ignored: the wrapper has a newer session, or the leader rejected them
	sessionEnded bool        // the wrapper has disconnected
	finished     bool        // the final update is in the replicated state

	// nextSeq is the sequence number that the next numbered update must have.
	nextSeq uint64
	// pending holds the updates that are waiting to be sent to the leader, in order.
	pending      []model.Update
	pendingBytes int64
	// inFlight holds the updates that are being sent to the leader. They precede all pending updates.
	inFlight []model.Update
	// queued is true while the target is in the batcher's queue or has updates in flight.
	queued bool
	// waitingSince is when the oldest update that is not committed arrived, or could have arrived (see recordCommit).
	waitingSince time.Time
	// heldBackAt is when the last batch was committed, if the window then kept the wrapper from sending more.
	heldBackAt time.Time
	// seenKinds records which kinds of unnumbered update have arrived on this session.
	seenKinds [model.UpdateSoftTimeout + 1]bool
	// hasGap is true while the gateway is waiting for the wrapper to resend its updates, starting at nextSeq.
	hasGap bool
	// pausedUntil is set when the leader can't take more output for now. Numbered updates are dropped until then.
	pausedUntil time.Time
	expectDue   bool // the writer must send a resend request

	// These fields make up the next ack. They come from the leader's latest response.
	committedNext  uint64 // all updates numbered below this one are committed
	started, ended bool   // whether the command's start and its end are committed
	ackDue         bool   // the writer must send an ack
	window         uint64 // see wire.Message.AckWindow

	rejectedAt time.Time // when the wrapper's grant request was rejected, or zero if it was not

	killCommitted bool          // the cluster has decided to kill the command
	killSent      bool          // the kill request has been queued for the wrapper
	killGrace     time.Duration // the time between SIGTERM and SIGKILL, or 0 to use the job's setting
}

// deferredOutputDelay is how long the gateway pauses when the leader asks it to send a machine's output later. During
// the pause, the gateway forwards neither the output nor the result of that command.
const deferredOutputDelay = time.Second

func (t *sessionTargetState) isOutputPaused() bool {
	return !t.pausedUntil.IsZero() && time.Now().Before(t.pausedUntil)
}

// maxUpdateSize is the largest value that updateSize can return.
const maxUpdateSize = wire.MaxOutput + maxTextLen + updateOverhead

// These constants estimate how many bytes an update and a report need in a Raft log entry, apart from their data.
const (
	updateOverhead = 24
	reportOverhead = 64
)

func updateSize(update *model.Update) int64 {
	return int64(len(update.Data) + len(update.Text) + updateOverhead)
}

func totalSize(updates []model.Update) (size int64) {
	for i := range updates {
		size += updateSize(&updates[i])
	}
	return size
}

func hasSequenceNumber(kind model.UpdateKind) bool {
	return kind == model.UpdateOutput || kind == model.UpdateSkip || kind == model.UpdateResult
}

// nextSeqAfterUpdate returns the sequence number to expect after the given update. Most updates advance the sequence by
// one. An update that reports skipped output advances it by update.Covers.
func nextSeqAfterUpdate(update *model.Update) uint64 { return update.Seq + max(update.SeqSpan, 1) }

// acceptUpdateIfInSequence reports whether an update should be forwarded to the leader. It remembers accepted updates
// in order to reject duplicates. When it rejects an update, it may schedule an ack or a resend request for the wrapper.
func (t *sessionTargetState) acceptUpdateIfInSequence(update *model.Update) bool {
	if t.superseded {
		return false
	}
	if t.finished {
		t.ackDue = true // the wrapper may have missed the last ack
		return false
	}

	// A wrapper sends each unnumbered kind once per connection, so a second one is a duplicate.
	if !hasSequenceNumber(update.Kind) {
		if t.seenKinds[update.Kind] {
			t.ackDue = true
			return false
		}
		t.seenKinds[update.Kind] = true
		return true
	}

	seqAfterUpdate := nextSeqAfterUpdate(update)
	if update.Seq == t.nextSeq && !t.isOutputPaused() {
		t.nextSeq = seqAfterUpdate
		t.hasGap = false
		return true
	}
	if seqAfterUpdate <= t.nextSeq {
		// The update is a duplicate. Acknowledge it again if it is committed. Otherwise the ack follows the commit.
		if seqAfterUpdate <= t.committedNext {
			t.ackDue = true
		}
		return false
	}

	// The update leaves a gap, arrived during a pause, or is a skip that only partly overlaps the accepted updates.
	// Request a resend only once, because the frames already in transit will be out of order too. handleHeartbeat
	// repeats the request.
	if !t.hasGap {
		t.expectDue = true
		t.hasGap = true
	}
	return false
}

// setAuthorizedWrapper records that the wrapper with the given nonce may run the target's command. It drops the pending
// updates and returns them, because the wrapper will resend them.
//
// expectedSeq is the sequence number of the wrapper's next update. Pass 0 for a newly authorized wrapper.
func (t *sessionTargetState) setAuthorizedWrapper(
	nonce model.Nonce, expectedSeq uint64,
) (dropped []model.Update) {
	if t.holdsGrant && t.nonce == nonce && expectedSeq == 0 {
		return nil // a repeated grant on the session that already holds it
	}

	dropped = t.dropPendingUpdates()
	t.nonce = nonce
	t.holdsGrant = true
	t.superseded = false
	t.finished = false
	t.hasGap = false
	t.nextSeq = max(expectedSeq, 1)
	t.committedNext = t.nextSeq
	return dropped
}

// applyReportResponse handles the leader's response to the last updates that were sent. The response can make queued
// updates useless, for example if the target has ended. Those updates are removed from the queue and returned.
func (t *sessionTargetState) applyReportResponse(resp *model.ReportResponse) (dropped []model.Update) {
	// nextAfterSent is the sequence number that the leader expects next if it accepted everything that was sent.
	var nextAfterSent uint64
	for i := range t.inFlight {
		if hasSequenceNumber(t.inFlight[i].Kind) {
			nextAfterSent = nextSeqAfterUpdate(&t.inFlight[i])
		}
	}
	t.inFlight = nil

	if resp.Refused != "" {
		t.holdsGrant = false
		return t.dropPendingUpdates()
	}

	t.committedNext = resp.NextSeq // the sequence number that the leader expects next
	t.started = resp.Started
	t.ended = resp.Done
	t.ackDue = true

	switch {
	case resp.Done:
		t.finished = true
		dropped = t.dropPendingUpdates()
	case resp.NextSeq < nextAfterSent || resp.RetryLater:
		// The leader accepted only some of the updates, so the pending ones would leave a gap. The wrapper must resend.
		// resp.Later means that the leader takes no output for now. The resend request then waits for the first
		// heartbeat after a pause.
		dropped = t.dropSequencedUpdates()
		t.nextSeq = resp.NextSeq
		t.hasGap = true
		t.expectDue = !resp.RetryLater
		if resp.RetryLater {
			t.pausedUntil = time.Now().Add(deferredOutputDelay)
		}
	case resp.NextSeq > t.nextSeq:
		t.nextSeq = resp.NextSeq // the wrapper has delivered more updates through another session
	}
	return dropped
}

// dropSequencedUpdates drops and returns the pending updates that have a sequence number. The wrapper can be asked to
// resend those. Unnumbered updates stay pending.
func (t *sessionTargetState) dropSequencedUpdates() (dropped []model.Update) {
	for _, update := range t.dropPendingUpdates() {
		if hasSequenceNumber(update.Kind) {
			dropped = append(dropped, update)
			continue
		}
		t.pending = append(t.pending, update)
		t.pendingBytes += updateSize(&update)
	}
	return dropped
}

func (t *sessionTargetState) dropPendingUpdates() []model.Update {
	dropped := t.pending
	t.pending, t.pendingBytes = nil, 0
	return dropped
}

// requeueInFlight moves the updates that were in flight back to the front of the pending updates. It is called when
// sending them to the leader has failed.
func (t *sessionTargetState) requeueInFlight() {
	t.pendingBytes += totalSize(t.inFlight)
	// inFlight has no spare capacity (see takeTargetUpdates), so append cannot overwrite the pending updates.
	t.pending = append(t.inFlight, t.pending...)
	t.inFlight = nil
}
