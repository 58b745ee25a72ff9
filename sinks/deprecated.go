package sinks

import (
	"context"
	"io"

	"github.com/syscollective/saltpeter"
)

// Place is the former name of [Destination].
//
// Deprecated: Use [Destination].
type Place = Destination

// Teller is the former name of [StatusReporter].
//
// Deprecated: Use [StatusReporter].
type Teller = StatusReporter

// Keeper is the former name of [BackgroundWorker].
//
// Deprecated: Use [BackgroundWorker].
type Keeper = BackgroundWorker

// LastSegments is the former name of [ApplyCarriageReturns].
//
// Deprecated: Use [ApplyCarriageReturns].
func LastSegments(text string) string {
	return ApplyCarriageReturns(text)
}

// Records is the former name of [RecordFeed].
//
// Deprecated: Use [RecordFeed].
type Records = RecordFeed

// Marks is the former name of [CursorStore].
//
// Deprecated: Use [CursorStore].
type Marks = CursorStore

// Kept is the former name of [WorkStatus].
//
// Deprecated: Use [WorkStatus].
type Kept = WorkStatus

// Body is the former name of [Renderer.WriteResultBody].
//
// Deprecated: Use [Renderer.WriteResultBody].
func (r *Renderer) Body(ctx context.Context, w io.Writer, e *saltpeter.Event) error {
	return r.WriteResultBody(ctx, w, e)
}

// ErrGone is the former name of [ErrOutputGone].
//
// Deprecated: Use [ErrOutputGone].
var ErrGone = ErrOutputGone

// ErrNotYet is the former name of [ErrOutputPending].
//
// Deprecated: Use [ErrOutputPending].
var ErrNotYet = ErrOutputPending

// Outputs is the former name of [OutputStore].
//
// Deprecated: Use [OutputStore].
type Outputs = OutputStore

// Feed is the former name of [EventFeed].
//
// Deprecated: Use [EventFeed].
type Feed = EventFeed
