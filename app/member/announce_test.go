package member

import (
	"testing"
	"time"
)

// The log index that a node announces is at least an hour old.
func TestAgedIndexTracker(t *testing.T) {
	var tracker trailingAppliedIndex
	start := time.Now()
	for _, step := range []struct {
		after         time.Duration
		applied, want uint64
	}{
		{0, 10, 0},
		{59 * time.Minute, 20, 0},
		{61 * time.Minute, 30, 10},
		{2 * time.Hour, 40, 10},
		{122 * time.Minute, 50, 30},
	} {
		if got := tracker.update(start.Add(step.after), step.applied); got != step.want {
			t.Errorf("after %s: %d, want %d", step.after, got, step.want)
		}
	}
}
