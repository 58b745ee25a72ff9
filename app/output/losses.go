package output

import (
	"context"
	"errors"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/outlog"
	"github.com/syscollective/saltpeter/internal/units"
)

// After a cluster loses its majority, the surviving node may refer to segments that only the lost nodes had. They can't
// be recovered, and no output can be read at all while the node waits for them. The leader therefore asks every member,
// and abandons the segments that all members lack.

// missingChecksBeforeAbandon is how many consecutive checks it takes to declare a segment lost. Each check must find
// the segment missing on all members. A single check could be wrong, because the members answer at different times.
const missingChecksBeforeAbandon = 2

// missingSegmentsRequest asks a node which segment files it lacks. If Feed is true, it asks about the change feed's
// segments instead of the output's.
type missingSegmentsRequest struct {
	Feed bool `cbor:"1,keyasint,omitempty"`
}

// missingSegmentsResponse lists the segment files that a node lacks.
type missingSegmentsResponse struct {
	Segments []fsm.LostSegment `cbor:"1,keyasint,omitempty"`
}

// HandleMissing handles a peer.MissingSegments request.
func (s SegmentReplicator) HandleMissing(ctx context.Context, payload []byte) ([]byte, error) {
	return peer.NewNodeHandler(s.listMissingSegments)(ctx, payload)
}

// listMissingSegments returns the segments (storage files) that this node must fetch from other nodes. A segment does
// not count if applying the rest of the Raft log will create it.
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
	return fsm.LostSegment{No: segment.No, Last: segment.Last, Gen: segment.Gen}
}

// Leadership proposes commands as the leader. It is implemented by commit.Leadership.
type Leadership interface {
	Propose(ctx context.Context, prio cluster.Priority, c fsm.Command) (any, error)
}

// LossTracker tracks the segments that the leader has found missing on all members.
type LossTracker struct {
	segments SegmentReplicator
	// missingRounds counts the consecutive checks in which each segment was missing. The outer key is true for the
	// change feed and false for output.
	missingRounds map[bool]map[fsm.LostSegment]int
}

// NewLossTracker returns a new tracker for the segments that no member has. Use it for one leader term only.
func (s SegmentReplicator) NewLossTracker() *LossTracker {
	return &LossTracker{s, map[bool]map[fsm.LostSegment]int{}}
}

// AbandonLost asks all members which segments (storage files) they lack. Once a segment has been missing everywhere for
// several consecutive calls, it proposes marking the segment as lost. A member that does not or can't answer is assumed
// to have every segment.
func (l *LossTracker) AbandonLost(ctx context.Context, leader Leadership) error {
	s := l.segments
	for _, feed := range []bool{false, true} {
		missingOnAll := s.findSegmentsMissingOnAll(ctx, feed, append([]string{s.roster.ID}, s.peers.OtherNodeIDs()...))
		counts := map[fsm.LostSegment]int{}
		var lost []fsm.LostSegment
		for _, segment := range missingOnAll {
			counts[segment] = l.missingRounds[feed][segment] + 1
			if counts[segment] >= missingChecksBeforeAbandon || len(s.peers.Members()) == 1 {
				lost = append(lost, segment)
			}
		}
		l.missingRounds[feed] = counts
		if len(lost) == 0 {
			continue
		}
		cmd := &fsm.LoseSegments{
			Round:    s.state.View().NextLossRound(),
			Feed:     feed,
			Segments: lost[:min(len(lost), maxLostSegmentsPerCommand)],
		}
		_, err := leader.Propose(ctx, cluster.Normal, cmd)
		if errors.Is(err, commit.ErrTooOld) {
			s.log.Debug("can't mark segments as lost until all nodes are upgraded", "err", err)
			continue
		}
		if err != nil {
			return err
		}
		s.log.Error("marked output segments as lost: no member has a copy",
			"component", "outlog", "count", len(cmd.Segments), "feed", feed)
	}
	return nil
}

// maxLostSegmentsPerCommand limits the size of one LoseSegments command, so that it fits into a log entry.
const maxLostSegmentsPerCommand = 5000

// findSegmentsMissingOnAll returns the segments that all the given members lack. It returns nil if any member does not
// respond, because that member may have every segment.
func (s SegmentReplicator) findSegmentsMissingOnAll(ctx context.Context, feed bool, ids []string) []fsm.LostSegment {
	var missingOnAll []fsm.LostSegment
	for i, id := range ids {
		resp, err := peer.Ask[missingSegmentsResponse](ctx, s.peers, id, peer.MissingSegments,
			missingSegmentsRequest{feed})
		if err != nil {
			return nil
		}
		if i == 0 {
			missingOnAll = resp.Segments
		} else {
			missingOnAll = intersectSegments(missingOnAll, resp.Segments)
		}
		if len(missingOnAll) == 0 {
			return nil
		}
	}
	return missingOnAll
}

// CheckRemoval returns an error if the leaving member has the only copy of an output segment. If that member does not
// respond, force allows the removal anyway, and the output is lost.
func (s SegmentReplicator) CheckRemoval(ctx context.Context, leaving cluster.Member, force bool) error {
	var remaining []string
	for _, m := range s.peers.Members() {
		if m.ID != leaving.ID {
			remaining = append(remaining, m.ID)
		}
	}
	soleCopies := 0
	responded := true
	for _, feed := range []bool{false, true} {
		missingOnAll := s.findSegmentsMissingOnAll(ctx, feed, remaining)
		if len(missingOnAll) == 0 {
			continue
		}
		resp, err := peer.Ask[missingSegmentsResponse](ctx, s.peers, leaving.ID, peer.MissingSegments,
			missingSegmentsRequest{feed})
		responded = responded && err == nil
		soleCopies += len(missingOnAll) - len(intersectSegments(missingOnAll, resp.Segments))
	}
	if soleCopies == 0 || (force && !responded) {
		return nil
	}
	e := saltpeter.Errorf(saltpeter.CodeConflict, "%s has the only copy of %s of output",
		s.roster.NameOf(leaving.ID), units.FormatCount(soleCopies, "segment"))
	if responded {
		return e.WithHint(
			"the other nodes are fetching them: wait until spctl cluster health no longer mentions segments")
	}
	return e.WithHint("start it and wait until the others have fetched them, or use --force to give them up")
}

// intersectSegments returns the segments that are in both x and y, in the order of x.
func intersectSegments(x, y []fsm.LostSegment) (out []fsm.LostSegment) {
	inY := make(map[fsm.LostSegment]bool, len(y))
	for _, segment := range y {
		inY[segment] = true
	}
	for _, segment := range x {
		if inY[segment] {
			out = append(out, segment)
		}
	}
	return out
}
