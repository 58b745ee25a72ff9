package output

import (
	"context"

	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/internal/sys/sets"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// Job output and events are stored in files called segments. A node can't read any output until it has fetched all of
// its missing segments. After a cluster has lost its majority, some segments may have existed only on the lost nodes,
// and the wait would never end. The leader therefore asks every member what it lacks, and abandons the segments that no
// member has.
//
// Output and events (the feed) have separate segments. The isFeed values outputSegments and feedSegments select one
// kind. An fsm.LostSegment only identifies a segment, which need not be lost.

// missingChecksBeforeAbandon is how many times in a row all members must report a storage file (segment) as missing
// before it counts as lost. A single check could be wrong, because the members answer at different times.
const missingChecksBeforeAbandon = 2

// maxLostSegmentsPerCommand limits the size of one LoseSegments command, so that it fits into a log entry.
const maxLostSegmentsPerCommand = 5000

// Leadership proposes commands as the leader. It is implemented by commit.Leadership.
type Leadership interface {
	Propose(ctx context.Context, prio cluster.Priority, c fsm.Command) (any, error)
}

// LossTracker detects storage files (segments) that are missing on every cluster member, and marks them as lost.
type LossTracker struct {
	segments SegmentReplicator
	// missingInOutput and missingInFeed count, for each segment, the consecutive checks in which all members lacked it.
	missingInOutput, missingInFeed map[fsm.LostSegment]int
}

// NewLossTracker returns a LossTracker. A node needs a new one each time it becomes the leader.
func (s SegmentReplicator) NewLossTracker() *LossTracker {
	return &LossTracker{segments: s}
}

// AbandonLost finds the segment files that are missing from every cluster member, and marks them as lost so that nodes
// stop waiting for them. It does nothing unless all members respond. The leader calls it periodically.
func (l *LossTracker) AbandonLost(ctx context.Context, leader Leadership) error {
	s := l.segments
	for _, isFeed := range []bool{outputSegments, feedSegments} {
		lost := l.findLostSegments(ctx, isFeed)
		if len(lost) == 0 {
			continue
		}
		if len(lost) > maxLostSegmentsPerCommand {
			lost = lost[:maxLostSegmentsPerCommand] // the next call handles the rest
		}

		cmd := &fsm.LoseSegments{Round: s.state.View().NextLossRound(), InFeed: isFeed, Segments: lost}
		if _, err := leader.Propose(ctx, cluster.Normal, cmd); err != nil {
			return err
		}
		s.log.Error("marked output segments as lost: no member has a copy",
			"component", "outlog", "count", len(cmd.Segments), "feed", isFeed)
	}
	return nil
}

// findLostSegments asks all members which storage files (segments) they lack, and returns the ones that are lost. A
// segment is lost once several consecutive calls have found it missing on every member.
func (l *LossTracker) findLostSegments(ctx context.Context, isFeed bool) (lost []fsm.LostSegment) {
	s := l.segments
	allMembers := append([]string{s.roster.ID}, s.peers.OtherNodeIDs()...)
	missingOnAll := s.findSegmentsMissingOnAll(ctx, isFeed, allMembers)

	savedCounts := &l.missingInOutput // read below, and then replaced
	if isFeed {
		savedCounts = &l.missingInFeed
	}

	// Build a new map, so that the count starts over for a segment that is no longer missing everywhere.
	counts := map[fsm.LostSegment]int{}
	for _, segment := range missingOnAll {
		counts[segment] = (*savedCounts)[segment] + 1
		// If there is only one member, one check is enough.
		if counts[segment] >= missingChecksBeforeAbandon || len(s.peers.Members()) == 1 {
			lost = append(lost, segment)
		}
	}
	*savedCounts = counts
	return lost
}

// CheckRemoval returns an error if removing a member would lose output, because no other member has a copy. If the
// leaving member does not respond, force allows the removal anyway.
func (s SegmentReplicator) CheckRemoval(ctx context.Context, leaving cluster.Member, force bool) error {
	var remaining []string
	for _, m := range s.peers.Members() {
		if m.ID != leaving.ID {
			remaining = append(remaining, m.ID)
		}
	}

	// Count the segments that only the leaving member has. If it does not respond, assume that it has all segments.
	soleCopies := 0
	responded := true
	for _, isFeed := range []bool{outputSegments, feedSegments} {
		missingOnRemaining := s.findSegmentsMissingOnAll(ctx, isFeed, remaining)
		if len(missingOnRemaining) == 0 {
			continue
		}
		missingOnLeaving, err := s.askForMissingSegments(ctx, isFeed, leaving.ID)
		if err != nil {
			responded = false
		}
		alreadyLost := intersectSegments(missingOnRemaining, missingOnLeaving)
		soleCopies += len(missingOnRemaining) - len(alreadyLost)
	}
	if soleCopies == 0 || (force && !responded) {
		return nil
	}

	hint := "the other nodes are fetching them: wait until spctl cluster health no longer mentions segments"
	if !responded {
		hint = "start it and wait until the others have fetched them, or use --force to give them up"
	}
	return model.Errorf(model.CodeConflict, "%s has the only copy of %s of output",
		s.roster.NameOf(leaving.ID), units.FormatCount(soleCopies, "segment")).
		WithHint("%s", hint)
}

// findSegmentsMissingOnAll returns the segments that are missing on every one of the given nodes. It returns nil if a
// node does not respond, because that node may have the segments.
func (s SegmentReplicator) findSegmentsMissingOnAll(ctx context.Context, isFeed bool, ids []string) []fsm.LostSegment {
	var missingOnAll []fsm.LostSegment
	for i, id := range ids {
		missing, err := s.askForMissingSegments(ctx, isFeed, id)
		if err != nil {
			return nil
		}
		if i == 0 {
			missingOnAll = missing
		} else {
			missingOnAll = intersectSegments(missingOnAll, missing)
		}
		if len(missingOnAll) == 0 {
			return nil
		}
	}
	return missingOnAll
}

// askForMissingSegments asks the node with the given ID which segments it lacks.
func (s SegmentReplicator) askForMissingSegments(
	ctx context.Context, isFeed bool, id string,
) ([]fsm.LostSegment, error) {
	req := missingSegmentsRequest{Feed: isFeed}
	resp, err := peer.Ask[missingSegmentsResponse](ctx, s.peers, id, peer.MissingSegments, req)
	return resp.Segments, err
}

// intersectSegments returns the segments that are in both x and y, in the order of x.
func intersectSegments(x, y []fsm.LostSegment) (out []fsm.LostSegment) {
	inY := sets.Of(y)
	for _, segment := range x {
		if inY[segment] {
			out = append(out, segment)
		}
	}
	return out
}

// missingSegmentsRequest asks a node which storage files (segments) it is missing. If InFeed is true, the request is
// about the files that store events. If InFeed is false, it is about the files that store job output.
type missingSegmentsRequest struct {
	Feed bool `cbor:"1,keyasint,omitempty"`
}

// missingSegmentsResponse lists the segment files that a node lacks.
type missingSegmentsResponse struct {
	Segments []fsm.LostSegment `cbor:"1,keyasint,omitempty"`
}

// HandleMissing tells another node which storage files (segments) this node lacks. It handles peer.MissingSegments.
func (s SegmentReplicator) HandleMissing(ctx context.Context, payload []byte) ([]byte, error) {
	return peer.NewNodeHandler(s.listMissingSegments)(ctx, payload)
}

// listMissingSegments returns the storage files (segments) that this node must fetch from other nodes. It leaves out
// the files that the node will write itself when it applies the rest of the Raft log.
func (s SegmentReplicator) listMissingSegments(req missingSegmentsRequest) (missingSegmentsResponse, error) {
	var out missingSegmentsResponse
	store := s.segmentStore(req.Feed)
	if store == nil {
		return out, outlog.ErrSegmentsMissing
	}
	for _, segment := range store.Missing() {
		out.Segments = append(out.Segments, toLostSegment(segment))
	}
	return out, nil
}

func toLostSegment(segment outlog.SegmentInfo) fsm.LostSegment {
	return fsm.LostSegment{FirstNo: segment.FirstNo, LastNo: segment.LastNo, Gen: segment.Gen}
}
