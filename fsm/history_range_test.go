package fsm

import (
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestSkipSeriesAreKeptForHistoryAgeUpToLimit(t *testing.T) {
	h := newHarnessWithHistory(t, 0)
	h.configure(model.DefaultSettings(), testJob("small"))

	digest := h.jobStatus("small").Digest
	skip := func(n, intervalSeconds int64) []model.Skip {
		claims := make([]model.Claim, n)
		for i := range claims {
			h.now += intervalSeconds * 1000
			claims[i] = model.Claim{
				Job:    "small",
				Digest: digest,
				Tick:   h.now / 1000,
				Skip:   model.SkipMissed + model.SkipReason(i%2),
			}
		}
		h.applyClaims(claims...)
		return h.store.View().Skips("small")
	}

	all := skip(40*24, 3600)
	if len(all) != 35*24+1 || h.jobStatus("small").HistoryTrimmed {
		t.Errorf("kept %d series after 40 days, want 35*24+1 and the job not marked as trimmed", len(all))
	}

	tests := []struct{ hoursAgo, minCount, want int }{
		{9, 0, 10}, {9, 30, 30}, {-1, 0, 0}, {-1, 1, 1}, {-1, 5000, len(all)},
	}

	for _, test := range tests {
		got := h.store.View().LastSkips("small", h.now/1000-int64(test.hoursAgo)*3600, test.minCount)
		if !slices.Equal(got, all[len(all)-test.want:]) {
			t.Errorf("%+v: got %d series, want the newest ones in that range", test, len(got))
		}
	}

	for range 6 {
		all = skip(2000, 60)
	}
	if from := h.store.View().HistoryStartMillis("small"); len(all) != maxSkipSeriesPerJob ||
		!h.jobStatus("small").HistoryTrimmed ||
		from != all[0].First*1000 {
		t.Errorf("kept %d series from %d, HistoryFrom = %d; want the limit, trimmed at that time",
			len(all), all[0].First, from)
	}
}

func TestHistoryFromIgnoresOldLastSuccess(t *testing.T) {
	h := newHarnessWithHistory(t, 0)
	if from := h.store.View().HistoryStartMillis(""); from != 0 {
		t.Errorf("HistoryFrom of an empty history = %d, want 0", from)
	}

	for _, code := range []int{0, 1, 1, 1, 1} {
		h.now += hourMillis
		h.runToEnd("small", code)
	}

	assertStartsAtRun := func(num uint64) {
		t.Helper()
		v := h.store.View()
		want, _ := v.Run(num)
		for _, job := range []string{"", "small", "large"} {
			if got := v.HistoryStartMillis(job); got != want.ClaimedMillis {
				t.Errorf("HistoryFrom(%q) = %d, want %d", job, got, want.ClaimedMillis)
			}
		}
	}

	assertStartsAtRun(1)
	second, _ := h.store.View().Run(2)
	h.now = second.EndedMillis + h.store.View().HistoryLimits().AgeMillis + 1000
	h.applyAsLeader(&Retain{})
	if _, kept := h.store.View().Run(1); !kept {
		t.Fatal("the last successful run was deleted")
	}
	assertStartsAtRun(3)
}

func TestHistoryFromOfJobWithOnlyLastSuccessAndFailure(t *testing.T) {
	h := newHarnessWithHistory(t, 0)
	settings := settingsWithLimits(func(s *model.Settings) { s.HistoryRuns = 2 })
	h.configure(settings, testJob("large"), testJob("small"))
	h.runToEnd("large", 0)
	h.runToEnd("large", 0)
	var newest uint64
	for _, code := range []int{0, 1, 1} {
		h.now += hourMillis
		newest = h.runToEnd("small", code)
	}
	h.now += 2 * hourMillis
	h.applyAsLeader(&Retain{})
	if _, kept := h.store.View().Run(newest - 1); kept {
		t.Fatal("the older failure was not deleted")
	}
	if got, want := h.store.View().HistoryStartMillis("small"), h.run(newest).ClaimedMillis; got != want {
		t.Errorf("HistoryFrom = %d, want %d, the time of the run after the deleted one", got, want)
	}
}

func TestHistoryFromIsUnchangedByRestore(t *testing.T) {
	for restoreAfter := range 3 {
		h := newHarnessWithHistory(t, 0)
		for i, code := range []int{0, 1, 1} {
			h.now += hourMillis
			h.runToEnd("small", code)
			h.runToEnd("large", code)
			if i == restoreAfter {
				mustAccept(t, h.restore("id", h.takeBackup(true)))
				h.apply(&LiftWindow{Scope: model.ScopeAll})
			}
		}
		for _, job := range []string{"", "small"} {
			if got, want := h.store.View().HistoryStartMillis(job), h.run(1).ClaimedMillis; got != want {
				t.Errorf("restore after round %d: HistoryFrom(%q) = %d, want %d", restoreAfter, job, got, want)
			}
		}
	}
}

func TestInactiveJobsListsRemovedJobsWithRuns(t *testing.T) {
	h := newHarnessWithHistory(t, 0)
	h.runToEnd("small", 0)
	h.configure(settingsWithLimits(func(*model.Settings) {}), testJob("other"))
	h.runToEnd("other", 0)
	var got []string
	h.store.View().InactiveJobs(func(name, _ string) { got = append(got, name) })
	if len(got) != 1 || got[0] != "small" {
		t.Errorf("InactiveJobs = %v, want only small", got)
	}
}
