package output

import (
	"context"

	"github.com/syscollective/saltpeter/cluster"
)

// AnswerMissing is the former name of [Segments.HandleMissing].
//
// Deprecated: Use [Segments.HandleMissing].
func (s Segments) AnswerMissing(ctx context.Context, payload []byte) ([]byte, error) {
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

// KeepCopies is the former name of [Segments.CheckRemoval].
//
// Deprecated: Use [Segments.CheckRemoval].
func (s Segments) KeepCopies(ctx context.Context, leaving cluster.Member, force bool) error {
	return s.CheckRemoval(ctx, leaving, force)
}

// AnswerOutput is the former name of [Store.HandleOutput].
//
// Deprecated: Use [Store.HandleOutput].
func (s Store) AnswerOutput(ctx context.Context, payload []byte) ([]byte, error) {
	return s.HandleOutput(ctx, payload)
}

// WithRoom is the former name of [Segments.WithSpaceLimit].
//
// Deprecated: Use [Segments.WithSpaceLimit].
func (s Segments) WithRoom(available func() uint64) Segments {
	return s.WithSpaceLimit(available)
}

// Lacking is the former name of [Segments.MissingCount].
//
// Deprecated: Use [Segments.MissingCount].
func (s Segments) Lacking() (n int) {
	return s.MissingCount()
}

// AnswerSegment is the former name of [Segments.HandleSegment].
//
// Deprecated: Use [Segments.HandleSegment].
func (s Segments) AnswerSegment(ctx context.Context, payload []byte) ([]byte, error) {
	return s.HandleSegment(ctx, payload)
}
