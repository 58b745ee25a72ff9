package health

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestClaimLagStats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stats ClaimStats
		if _, _, _, isLeader := stats.Stats(); isLeader {
			t.Error("isLeader = true before leadership began")
		}
		stats.BeginLeaderTerm()
		claim := func(lag int64, run uint64) {
			stats.Record(50_000+lag, []model.Claim{{Tick: 50}}, []model.ClaimResult{{Run: run}})
		}
		claim(99_999, 0) // a skipped tick is not counted
		for lag := range int64(200) {
			claim(lag, 1)
		}
		time.Sleep(time.Minute)
		if leaderFor, n, p99, isLeader := stats.Stats(); leaderFor != time.Minute || n != 200 ||
			p99 != 197 || !isLeader {
			t.Errorf("Stats = %s, %d claims, p99 %d, %v, want 1m, 200, 197, true", leaderFor, n, p99, isLeader)
		}
		// Fill the window, which pushes out the earlier samples.
		for range maxClaimSamples {
			claim(7, 1)
		}
		claim(-300, 1)
		if _, n, p99, _ := stats.Stats(); n != maxClaimSamples || p99 != 7 {
			t.Errorf("got %d claims, p99 %d, want maxClaimSamples and 7", n, p99)
		}
		stats.EndLeaderTerm()
		if _, _, _, isLeader := stats.Stats(); isLeader {
			t.Error("isLeader = true after leadership ended")
		}
		stats.BeginLeaderTerm()
		if _, n, _, _ := stats.Stats(); n != 0 {
			t.Errorf("got %d claims from the previous leadership, want 0", n)
		}
	})
}

func TestRecentLagForgetsLateStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stats ClaimStats
		stats.Record(9000, []model.Claim{{}}, []model.ClaimResult{{Run: 1}})
		atFirst := stats.RecentLag()

		time.Sleep(6 * time.Minute)
		stats.Record(7, []model.Claim{{}}, []model.ClaimResult{{Run: 2}})

		if later := stats.RecentLag(); atFirst != 9000 || later != 7 {
			t.Errorf("the lag is %d and then %d ms, want 9000 and 7", atFirst, later)
		}
	})
}

func TestRecentLagShowsRareStartsThatKeepBeingLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stats ClaimStats
		for i, step := range []struct{ lag, want int64 }{{9000, 0}, {8000, 8000}, {7, 7}} {
			stats.Record(step.lag, []model.Claim{{}}, []model.ClaimResult{{Run: 1}})
			time.Sleep(15 * time.Minute)

			if got := stats.RecentLag(); got != step.want {
				t.Errorf("the lag after start %d is %d ms, want %d", i+1, got, step.want)
			}
		}
	})
}
