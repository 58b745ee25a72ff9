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
