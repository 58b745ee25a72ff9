package cluster

import (
	"testing"
	"time"
)

func TestIsVoterUpSince(t *testing.T) {
	since := time.Now()
	tests := []struct {
		name                  string
		connected, stallEnded time.Duration // relative to since
		want                  bool
	}{
		{"outage ended long before", 10 * time.Second, -time.Minute, true},
		{"outage continues", -time.Second, -time.Minute, false},
		{"outage ended afterwards", 10 * time.Second, 8 * time.Second, false},
		{"outage ended just before", 10 * time.Second, -time.Second, false},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			var n Node
			n.probes.voters = map[string]*voterStatus{
				"b": {connectedAt: since.Add(test.connected), stalls: [2]time.Time{1: since.Add(test.stallEnded)}},
			}
			if got := n.IsVoterUpSince("b", since); got != test.want {
				t.Errorf("got %t, want %t", got, test.want)
			}
		})
	}
}
