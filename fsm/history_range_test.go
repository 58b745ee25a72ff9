package fsm

import (
	"slices"
	"testing"

	"github.com/syscollective/saltpeter"
)

func TestSkipsAreKeptForAMonthWithinABound(t *testing.T) {
	w := monthWorld(t, 0)
	w.config(saltpeter.DefaultSettings(), testJob("small"))
	digest := w.job("small").Digest
	skip := func(n, every int64) []saltpeter.Skip {
		claims := make([]saltpeter.Claim, n)
		for i := range claims {
			w.now += every * 1000
			claims[i] = saltpeter.Claim{Job: "small", Digest: digest, Tick: w.now / 1000, Skip: saltpeter.SkipMissed + saltpeter.SkipReason(i%2)}
		}
		w.claims(claims...)
		return w.m.View().Skips("small")
	}
	all := skip(40*24, 3600)
	if len(all) != 35*24+1 || w.job("small").Trimmed {
		t.Errorf("%d series of 40 days are kept", len(all))
	}
	for _, c := range []struct{ back, few, want int }{{9, 0, 10}, {9, 30, 30}, {-1, 0, 0}, {-1, 1, 1}, {-1, 5000, len(all)}} {
		if got := w.m.View().LastSkips("small", w.now/1000-int64(c.back)*3600, c.few); !slices.Equal(got, all[len(all)-c.want:]) {
			t.Errorf("%+v: %d series", c, len(got))
		}
	}
	for range 6 {
		all = skip(2000, 60)
	}
	if from := w.m.View().HistoryFrom("small"); len(all) != maxSkipSeriesShare || !w.job("small").Trimmed || from != all[0].First*1000 {
		t.Errorf("%d series are kept from %d on, and the history begins at %d", len(all), all[0].First, from)
	}
}

func TestAnOldLastSuccessIsNotWhereTheHistoryBegins(t *testing.T) {
	w := monthWorld(t, 0)
	if from := w.m.View().HistoryFrom(""); from != 0 {
		t.Errorf("an empty history begins at %d", from)
	}
	for _, code := range []int{0, 1, 1, 1, 1} {
		w.now += hour
		w.ended("small", code)
	}
	check := func(num uint64) {
		t.Helper()
		v := w.m.View()
		want, _ := v.Run(num)
		for _, job := range []string{"", "small", "large"} {
			if got := v.HistoryFrom(job); got != want.ClaimedMillis {
				t.Errorf("the history of %q begins at %d, want %d", job, got, want.ClaimedMillis)
			}
		}
	}
	check(1)
	second, _ := w.m.View().Run(2)
	w.now = second.EndedMillis + w.m.View().HistoryLimits().AgeMillis + 1000
	w.plan(&Retain{})
	if _, kept := w.m.View().Run(1); !kept {
		t.Fatal("the last success is gone")
	}
	check(3)
}
