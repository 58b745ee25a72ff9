package wsgateway

import (
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/wire"
)

// sessionTargetState is a session's state for one target (one machine's part in a job run). It holds the wrapper's
// uncommitted updates and tracks how many have been committed. The session's mutex guards all fields declared after
// ref.
type sessionTargetState struct {
	session *session
	ordinal int // the run's number on this session; see wire.Message.Run
	ref     saltpeter.TargetRef

	// requester is the wrapper's identity for this target. It is set only for standby wrappers and wrappers that have
	// resumed the run.
	requester *wrapperIdentity

	nonce        saltpeter.Nonce
	holdsGrant   bool // the wrapper received the grant or resumed on this session
	superseded   bool // the grant holder has a newer session on this node, or the leader rejected its updates
	sessionEnded bool
	finished     bool // the final update is in the replicated state

	// nextSeq is the sequence number that the next numbered update must have.
	nextSeq uint64
	// pending holds the updates that wait for a Report call, in order.
	pending      []saltpeter.Update
	pendingBytes int64
	// inFlight holds the updates in the current Report call. They precede all pending updates.
	inFlight []saltpeter.Update
	// queued is true while the target is in the batcher's queue or in a Report call.
	queued bool
	// seenKinds records which kinds of unnumbered update have arrived on this session.
	seenKinds [saltpeter.UpdateSoftTimeout + 1]bool
	// hasGap is true while the wrapper has yet to resend its updates starting at nextSeq.
	hasGap bool
	// pausedUntil is the time until which numbered updates are dropped, because the leader deferred them.
	pausedUntil time.Time
	expectDue   bool

	committedNext  uint64 // the next sequence number that the replicated state expects
	started, ended bool   // copied from the leader's latest response
	ackDue         bool

	rejectedAt time.Time // when the wrapper's grant request was rejected, or zero if it was not

	killCommitted bool
	killSent      bool
	killGrace     time.Duration
}

// deferredOutputDelay is the pause after the leader answers a target's updates with "send later". During the pause, the
// gateway does not forward the target's output or result, even if the wrapper resends them.
const deferredOutputDelay = time.Second

func (t *sessionTargetState) isOutputPaused() bool {
	return !t.pausedUntil.IsZero() && time.Now().Before(t.pausedUntil)
}

// maxUpdateSize is the largest value that updateSize can return.
const maxUpdateSize = wire.MaxOutput + maxTextLen + updateOverhead

// The bytes that each update and each report add to a log entry for numbers and keys, on top of their data.
const (
	updateOverhead = 24
	reportOverhead = 64
)

func updateSize(update *saltpeter.Update) int64 {
	return int64(len(update.Data) + len(update.Text) + updateOverhead)
}

func hasSequenceNumber(kind saltpeter.UpdateKind) bool {
	return kind == saltpeter.UpdateOutput || kind == saltpeter.UpdateSkip || kind == saltpeter.UpdateResult
}

// nextSeqAfterUpdate returns the sequence number that follows update.
func nextSeqAfterUpdate(update *saltpeter.Update) uint64 { return update.Seq + max(update.Covers, 1) }

// acceptUpdateIfInSequence reports whether an update should be forwarded to the leader. An accepted update is recorded,
// so that a duplicate of it is not accepted. Other updates may make an ack or a resend request due.
func (t *sessionTargetState) acceptUpdateIfInSequence(update *saltpeter.Update) bool {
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

// setAuthorizedWrapper records that the wrapper with the given nonce has permission to run the target. expectedSeq is
// the next sequence number that the cluster expects. The wrapper will resend all updates from that number on, so the
// pending updates are dropped and returned.
func (t *sessionTargetState) setAuthorizedWrapper(
	nonce saltpeter.Nonce, expectedSeq uint64,
) (dropped []saltpeter.Update) {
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

// applyReportResponse updates the target with the leader's response to a Report call. The response can make pending
// updates useless, for example if the target has ended or the wrapper must resend. Those updates are dropped and
// returned.
func (t *sessionTargetState) applyReportResponse(resp *saltpeter.ReportResponse) (dropped []saltpeter.Update) {
	var sentNext uint64
	for i := range t.inFlight {
		if hasSequenceNumber(t.inFlight[i].Kind) {
			sentNext = nextSeqAfterUpdate(&t.inFlight[i])
		}
	}
	t.inFlight = nil
	if resp.Refused != "" {
		t.holdsGrant = false
		return t.dropPendingUpdates()
	}
	t.committedNext = resp.Next
	t.started = resp.Started
	t.ended = resp.Done
	t.ackDue = true

	switch {
	case resp.Done:
		t.finished = true
		dropped = t.dropPendingUpdates()
	case resp.Next < sentNext || resp.Later:
		// The leader accepted only some of the updates, so the pending ones would leave a gap. If the leader deferred
		// the rest, expect is not sent until the next heartbeat.
		dropped = t.dropSequencedUpdates()
		t.nextSeq = resp.Next
		t.hasGap = true
		t.expectDue = !resp.Later
		if resp.Later {
			t.pausedUntil = time.Now().Add(deferredOutputDelay)
		}
	case resp.Next > t.nextSeq:
		t.nextSeq = resp.Next // another session of this grant holder got further
	}
	return dropped
}

// dropSequencedUpdates drops and returns the pending updates that have a sequence number, because the wrapper can be
// asked to resend those. Unnumbered updates stay pending.
func (t *sessionTargetState) dropSequencedUpdates() (dropped []saltpeter.Update) {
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

func (t *sessionTargetState) dropPendingUpdates() []saltpeter.Update {
	dropped := t.pending
	t.pending, t.pendingBytes = nil, 0
	return dropped
}

// requeueInFlight moves the updates of a failed Report call back to the front of the pending updates.
func (t *sessionTargetState) requeueInFlight() {
	for i := range t.inFlight {
		t.pendingBytes += updateSize(&t.inFlight[i])
	}
	// inFlight has no spare capacity (see takeTargetUpdates), so append cannot overwrite the pending updates.
	t.pending = append(t.inFlight, t.pending...)
	t.inFlight = nil
}
