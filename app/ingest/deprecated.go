package ingest

import "context"

// Together is the former name of [SharedBarrier].
//
// Deprecated: Use [SharedBarrier].
func Together(barrier func(context.Context) error) func(context.Context) error {
	return SharedBarrier(barrier)
}
