package index

import (
	"context"
	"time"
)

// keepEvery is how often the summaries are brought up to date where nobody reads them.
const keepEvery = 5 * time.Second

// stepEvery is the pause between two steps through the history after a start.
const stepEvery = 500 * time.Millisecond

// Keep brings the summaries up to date from time to time until ctx ends, so that who looks after a while does not wait for all that happened.
func (x *Index) Keep(ctx context.Context) error {
	tick := time.NewTicker(keepEvery)
	defer tick.Stop()
	var step <-chan time.Time
	for seen := uint64(0); ; {
		select {
		case <-step:
			if step = nil; x.catchUp(ctx) {
				step = time.After(stepEvery)
			}
			continue
		case <-tick.C:
			step = time.After(stepEvery)
		case <-ctx.Done():
			return nil
		}
		last, _ := x.touched.Last()
		if last == seen {
			continue
		}
		seen = last
		_, err := x.Minutes(ctx, time.Now().Unix(), 0, func(string) bool { return false })
		if err == nil {
			err = x.Fleet(ctx, 0, func(*Machine) {})
		}
		if err != nil { // the replicated state can't be read: who asks for it is told
			seen = 0
		}
	}
}
