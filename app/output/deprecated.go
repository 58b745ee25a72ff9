package output

import (
	"context"
	"log/slog"

	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
)

// AnswerMissing is the former name of [SegmentReplicator.HandleMissing].
//
// Deprecated: Use [SegmentReplicator.HandleMissing].
func (s SegmentReplicator) AnswerMissing(ctx context.Context, payload []byte) ([]byte, error) {
	return s.HandleMissing(ctx, payload)
}

// Losses is the former name of [LossTracker].
//
// Deprecated: Use [LossTracker].
type Losses = LossTracker

// GiveUp is the former name of [LossTracker.AbandonLost].
//
// Deprecated: Use [LossTracker.AbandonLost].
func (l *LossTracker) GiveUp(ctx context.Context, leader Leadership) error {
	return l.AbandonLost(ctx, leader)
}

// KeepCopies is the former name of [SegmentReplicator.CheckRemoval].
//
// Deprecated: Use [SegmentReplicator.CheckRemoval].
func (s SegmentReplicator) KeepCopies(ctx context.Context, leaving cluster.Member, force bool) error {
	return s.CheckRemoval(ctx, leaving, force)
}

// AnswerOutput is the former name of [Store.HandleOutput].
//
// Deprecated: Use [Store.HandleOutput].
func (s Store) AnswerOutput(ctx context.Context, payload []byte) ([]byte, error) {
	return s.HandleOutput(ctx, payload)
}

// WithRoom is the former name of [SegmentReplicator.WithSpaceLimit].
//
// Deprecated: Use [SegmentReplicator.WithSpaceLimit].
func (s SegmentReplicator) WithRoom(available func() uint64) SegmentReplicator {
	return s.WithSpaceLimit(available)
}

// Lacking is the former name of [SegmentReplicator.MissingCount].
//
// Deprecated: Use [SegmentReplicator.MissingCount].
func (s SegmentReplicator) Lacking() (n int) {
	return s.MissingCount()
}

// AnswerSegment is the former name of [SegmentReplicator.HandleSegment].
//
// Deprecated: Use [SegmentReplicator.HandleSegment].
func (s SegmentReplicator) AnswerSegment(ctx context.Context, payload []byte) ([]byte, error) {
	return s.HandleSegment(ctx, payload)
}

// Losses is the former name of [SegmentReplicator.NewLossTracker].
//
// Deprecated: Use [SegmentReplicator.NewLossTracker].
func (s SegmentReplicator) Losses() *LossTracker {
	return s.NewLossTracker()
}

// Segments is the former name of [SegmentReplicator].
//
// Deprecated: Use [SegmentReplicator].
type Segments = SegmentReplicator

// NewSegments is the former name of [NewSegmentReplicator].
//
// Deprecated: Use [NewSegmentReplicator].
func NewSegments(
	state *fsm.Store, peers *peer.Client, roster commit.NodeDirectory, log *slog.Logger,
) SegmentReplicator {
	return NewSegmentReplicator(state, peers, roster, log)
}
