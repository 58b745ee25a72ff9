package cluster

import (
	"testing"
	"time"
)

// Leadership is stable with round trips of 100 ms by default, and with longer ones if Timings.Multiplier is increased.
// LinkStats must report the round-trip times and any extra elections.
func TestLeaderStabilityOnSlowLinks(t *testing.T) {
	for name, tt := range map[string]struct {
		rtt        time.Duration
		slow       int
		wantStable bool
	}{
		"two sites and a witness":    {100 * time.Millisecond, 1, true},
		"other parts of the world":   {250 * time.Millisecond, 3, true},
		"and nobody has set a thing": {450 * time.Millisecond, 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				tc, leader := startThreeNodes(t, func(_ string, cfg *Config) { cfg.Timings.Multiplier = tt.slow })
				defer tc.stopAll()
				defer tc.net.HealAll()
				for _, from := range tc.ids {
					for _, to := range tc.ids {
						if from != to {
							tc.net.SetDelay(from, to, tt.rtt/2)
						}
					}
				}
				time.Sleep(30 * time.Second)
				before := tc.nodes[leader].LinkStats().Elections
				time.Sleep(5 * time.Minute)
				maxElections, maxRTT := 0, time.Duration(0)
				for _, id := range tc.ids {
					stats := tc.nodes[id].LinkStats()
					maxElections = max(maxElections, stats.Elections)
					for _, rtt := range stats.RoundTrips {
						maxRTT = max(maxRTT, rtt)
					}
				}
				if stable := maxElections <= before; stable != tt.wantStable {
					t.Errorf("elections = %d, previously %d: unexpected leader stability", maxElections, before)
				}
				if tt.wantStable {
					tc.mustPropose(tc.waitForLeader(), "works")
					if (maxRTT - tt.rtt).Abs() > tt.rtt/5 {
						t.Errorf("round trip of %s measured as %s, want within a fifth of it", tt.rtt, maxRTT)
					}
				}
			})
		})
	}
}
