package cronexpr

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/syscollective/saltpeter/internal/model"
)

func startsBetween(s *Schedule, from, to int64) (starts []int64) {
	for at, ok := s.NextUnix(from); ok && at <= to; at, ok = s.NextUnix(at) {
		starts = append(starts, at)
	}
	return starts
}

// genNightlyFields returns fields that often match the hours in which clocks change, and each other's times.
func genNightlyFields(t *rapid.T) Fields {
	pick := func(values ...string) string { return rapid.SampledFrom(values).Draw(t, "field") }
	return Fields{
		Sec: pick("0", "0,30"), Min: pick("0", "30", "15,45", "*/15"), Hour: pick("0", "1", "2", "3", "23", "*/2", "*"),
		Dom: pick("*", "*/2", "LW", "1W"), Mon: "*", Dow: pick("*", "sun", "mon-fri"), Year: pick("*", "*", "2026"),
	}
}

func TestListHasMergedStartsOfItsEntries(t *testing.T) {
	zones := []string{"Europe/Zurich", "America/New_York", "America/Santiago", "Australia/Lord_Howe"}
	rapid.Check(t, func(rt *rapid.T) {
		loc := mustLoadLocation(t, rapid.SampledFrom(zones).Draw(rt, "zone"))
		month := time.Month(rapid.IntRange(1, 48).Draw(rt, "month"))
		_, change := time.Date(2026, month, 1, 12, 0, 0, 0, loc).ZoneBounds()
		from, to := change.Unix()-3*daySeconds, change.Unix()+3*daySeconds
		opts := Options{Location: loc, DayMatchOr: rapid.Bool().Draw(rt, "or")}
		opts.Except = change.AddDate(0, 0, rapid.IntRange(-5, 5).Draw(rt, "day off")).Format(time.DateOnly)
		opts.Every = rapid.SampledFrom([]string{"", "2 days from 2026-01-01"}).Draw(rt, "every")
		entries := rapid.SliceOfN(rapid.Custom(genNightlyFields), 2, 20).Draw(rt, "entries")
		var want []int64
		var exprs []string
		for _, f := range entries {
			exprs = append(exprs, f.Expr())
			want = append(want, startsBetween(mustCompile(t, f.Expr(), opts), from, to)...)
		}
		slices.Sort(want)
		want = slices.Compact(want)

		f := entries[0]
		list := CompileCached(&model.Schedule{
			Sec: f.Sec, Min: f.Min, Hour: f.Hour, Dom: f.Dom, Mon: f.Mon, Dow: f.Dow, Year: f.Year,
			Timezone: loc.String(), MatchEitherDay: opts.DayMatchOr, Every: opts.Every, Except: opts.Except,
			ExtraEntries: strings.Join(exprs[1:], "\n"),
		})

		if got := startsBetween(list, from, to); !slices.Equal(got, want) {
			rt.Fatalf("starts = %v, want %v", got, want)
		}
		for at := from + 900; at <= to; at += 900 {
			if _, isDue := slices.BinarySearch(want, at); list.Due(at) != isDue {
				rt.Fatalf("Due(%d) = %v", at, !isDue)
			}
		}
	})
}

func TestListExplainsAllEntries(t *testing.T) {
	opts := Options{Location: mustLoadLocation(t, "Europe/Zurich"), Except: "holidays(25 dec..27 dec)"}
	list, err := ParseList([]string{"30 8 * * fri", "0 11 * * sun"}, opts)
	if err != nil {
		t.Fatal(err)
	}

	if got, want := list.Description(), "Fri 08:30; Sun 11:00, except holidays (Europe/Zurich)"; got != want {
		t.Errorf("description = %q, want %q", got, want)
	}
	want := []SkippedDay{{"2026-12-25", "holidays"}, {"2026-12-27", "holidays"}}
	if got := list.Explain(mustParseTime(t, "2026-12-24T00:00:00Z"), 1).SkippedDays; !slices.Equal(got, want) {
		t.Errorf("days off = %v, want %v", got, want)
	}
}
