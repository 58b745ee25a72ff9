package cluster

import (
	"testing"
	"time"
)

func TestHasStableLink(t *testing.T) {
	now := time.Now()
	var n Node
	n.probes.voters = map[string]*voterStatus{
		"back for long": {stalls: [2]time.Time{1: now.Add(-time.Minute)}},
		"just back":     {stalls: [2]time.Time{1: now}},
		"down":          {failingSince: now},
	}
	for id, want := range map[string]bool{"back for long": true, "just back": false, "down": false, "itself": true} {
		if got := n.HasStableLink(id); got != want {
			t.Errorf("%s: got %t, want %t", id, got, want)
		}
	}
}

func TestRoundTripIgnoresRetransmissionsButFollowsLastingDelay(t *testing.T) {
	const usual, delayed = 100 * time.Millisecond, 400 * time.Millisecond
	for numDelayed, want := range map[int]time.Duration{3: usual, 5: usual, 6: delayed} {
		trips := rttTracker{byPeer: map[string]samples{}}
		for range 20 {
			trips.record("b", usual)
		}
		for range numDelayed {
			trips.record("b", delayed)
		}
		if got := trips.median("b"); got != want {
			t.Errorf("after %d delayed probes: got %s, want %s", numDelayed, got, want)
		}
	}
}
