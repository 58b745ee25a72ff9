package cronexpr

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// dueDates returns the first n dates, from start on, on which expr is due. The year is omitted if it is the year of
// start.
func dueDates(t *testing.T, expr string, opts Options, start string, n int) string {
	t.Helper()
	_, s, err := Parse(expr, opts)
	if err != nil {
		t.Fatalf("%s %+v: %v", expr, opts, err)
	}
	at, list := mustParseTime(t, start+"T00:00:00Z").Add(-time.Second), []string(nil)
	for range n {
		next, ok := s.Next(at)
		if !ok {
			break
		}
		if !s.Due(next.Unix()) {
			t.Errorf("%s: Next returned %s, which is not due", expr, next)
		}
		list = append(list, strings.TrimPrefix(next.Format(time.DateOnly), start[:5]))
		at = next
	}
	return strings.Join(list, " ")
}

func TestEveryAndExceptFilterDays(t *testing.T) {
	for _, c := range []struct {
		expr, every, except, start string
		want                       string
	}{
		{"0 3 * * sat", "2 weeks from 2026-01-10", "", "2026-01-01", "01-10 01-24 02-07 02-21"},
		// Saturday and Sunday are in the same week
		{"0 3 * * sat,sun", "2 weeks from 2026-01-10", "", "2026-01-01", "01-10 01-11 01-24 01-25"},
		{"0 3 * * sat", "2 weeks from 2026-01-10", "2026-01-24", "2026-01-01", "01-10 02-07 02-21 03-07"},
		{"0 3 * * *", "3 days from 2026-02-27", "", "2026-01-01", "02-27 03-02 03-05 03-08"},
		{"0 3 1 * *", "3 months from 2025-12-24", "", "2026-01-01", "03-01 06-01 09-01 12-01"},
		{"0 3 31 * *", "2 months from 2026-01-31", "", "2026-01-01", "01-31 03-31 05-31 07-31"},
		{"0 18 LW * *", "", "", "2026-01-01", "01-30 02-27 03-31 04-30"},
		{"0 18 LW * *", "", "eom(2026-01-30),31 mar..1 apr", "2026-01-01", "01-29 02-27 03-30 04-30"},
		{"0 18 1W * *", "", "holidays(1 jan,1 may)", "2026-01-01", "01-02 02-02 03-02 04-01"},
		{"0 18 1W 5 *", "", "holidays(1 may)", "2026-01-01", "05-04 2027-05-03"}, // 1 May 2026 is a Friday
		{"0 18 15W * *", "", "2026-01-15", "2026-01-01", "01-14 02-16 03-16 04-15"},
		{"0 18 * 12 *", "", "24 dec..2 jan", "2026-12-22", "12-22 12-23 2027-12-01 2027-12-02"},
		{"0 18 1-3 1 *", "", "24 dec..2 jan", "2026-01-01", "01-03 2027-01-03"},
		{"0 9 * 11 thu", "", "4th thu nov", "2026-11-01", "11-05 11-12 11-19 2027-11-04"},
		{"0 9 * 5 mon", "", "last mon may", "2026-05-01", "05-04 05-11 05-18 2027-05-03"},
		{"0 9 28,29 2 *", "", "29 feb", "2027-01-01", "02-28 2028-02-28 2029-02-28 2030-02-28"},
		{"0 9 1 1 *", "", "1 jan", "2026-01-01", ""},
	} {
		n := 4
		if strings.Count(c.want, " ") == 1 {
			n = 2
		}
		if got := dueDates(t, c.expr, Options{Every: c.every, Except: c.except}, c.start, n); got != c.want {
			t.Errorf("%s every %q except %q: %s, want %s", c.expr, c.every, c.except, got, c.want)
		}
	}
}

// Day filters apply to days in the job's time zone, even if a day's midnight is skipped, and on both sides of a clock
// change.
func TestDayFilterUsesScheduleZone(t *testing.T) {
	santiago := mustLoadLocation(t, "America/Santiago") // 2026-09-06 begins at 01:00
	for except, want := range map[string]string{
		"": "2026-09-06T01:00:00-03:00", "2026-09-06": "2026-09-07T00:30:00-03:00",
	} {
		_, s, err := Parse("30 0 * * *", Options{Location: santiago, Except: except})
		if err != nil {
			t.Fatal(err)
		}
		if next, _ := s.Next(mustParseTime(t, "2026-09-05T12:00:00-04:00")); next.Format(time.RFC3339) != want {
			t.Errorf("except %q: next = %s, want %s", except, next.Format(time.RFC3339), want)
		}
	}
	berlin := mustLoadLocation(t, "Europe/Berlin")
	_, s, err := Parse("30 2 * * sun", Options{Location: berlin, Every: "2 weeks from 2026-03-15"})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for at := mustParseTime(t, "2026-03-10T00:00:00Z"); len(got) < 3; {
		at, _ = s.Next(at)
		got = append(got, at.Format("01-02 15:04"))
	}
	if want := []string{"03-15 02:30", "03-29 03:00", "04-12 02:30"}; !slices.Equal(got, want) {
		t.Errorf("due at %v, want %v", got, want)
	}
}

func TestSkipReasonNamesCalendar(t *testing.T) {
	_, s, err := Parse("0 3 * * sat", Options{
		Every: "2 weeks from 2026-01-10", Except: "holidays(25 dec..26 dec,2026-01-24),2026-02-07",
	})
	if err != nil {
		t.Fatal(err)
	}
	for day, want := range map[string]string{
		"2026-01-10": "",
		"2026-01-11": "",
		"2026-01-17": "every 2 weeks from 2026-01-10",
		"2026-01-24": "holidays",
		"2026-02-07": "2026-02-07",
		"2026-12-26": "holidays",
	} {
		if got := s.SkipReason(mustParseTime(t, day+"T12:00:00Z")); got != want {
			t.Errorf("SkipReason(%s) = %q, want %q", day, got, want)
		}
	}
	if want := "Sat 03:00, every 2 weeks from 2026-01-10, except holidays, 2026-02-07"; s.Description() != want {
		t.Errorf("Description = %q, want %q", s.Description(), want)
	}
}

func TestExplainListsSkippedDaysAcrossClockChanges(t *testing.T) {
	for _, c := range []struct{ zone, after, except, want string }{
		// 2026-09-06 begins at 01:00.
		{"America/Santiago", "2026-09-04T00:30:00-04:00", "2026-09-05..2026-09-06", "2026-09-05 2026-09-06"},
		// 2011-12-30 does not exist.
		{"Pacific/Apia", "2011-12-28T09:00:00-10:00", "2011-12-31", "2011-12-31"},
	} {
		e := Explain(ScheduleText{Expr: "0 12 * * *", Zone: c.zone, Except: c.except}, mustParseTime(t, c.after), 5)
		var days []string
		for _, skipped := range e.SkippedDays {
			days = append(days, skipped.Day)
		}
		if got := strings.Join(days, " "); got != c.want {
			t.Errorf("%s: skipped days = %s, want %s", c.zone, got, c.want)
		}
	}
}

func TestDescriptionShortensManyExceptions(t *testing.T) {
	_, s, err := Parse("0 3 * * *", Options{Except: "a(1 jan,2 jan),b(1 may),c(),24 dec..26 dec,2026-02-07"})
	if err != nil {
		t.Fatal(err)
	}
	if want := "03:00 daily, except a, b, c and 2 more"; s.Description() != want {
		t.Errorf("Description = %q, want %q", s.Description(), want)
	}
}

func TestParseRejectsBadEveryAndExcept(t *testing.T) {
	for text, want := range map[string]string{
		"2026-02-30":             "does not exist",
		"soon":                   "not a valid date",
		"2026-01-05..2026-01-01": "ends before",
		"2026-01-05..6 jan":      "one end",
		"31 apr":                 "not a valid date",
		"5th mon may":            "not a valid date",
		"1 janx":                 "not a valid date",
		"a(1 jan":                "unclosed bracket",
		"1969-01-01":             "not between",
		"a(b)c":                  "unclosed bracket",
	} {
		if _, _, err := Parse("0 3 * * *", Options{Except: text}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("except %q: %v, want %q", text, err, want)
		}
	}
	for text, want := range map[string]string{
		"2 weeks":                   "no start date",
		"2 weeks from":              "no start date",
		"0 weeks from 2026-01-01":   "not a valid interval",
		"fortnight":                 "not a valid interval",
		"2 years from 2026-01-01":   "not a valid interval",
		"2 weeks from 2026-13-01":   "does not exist",
		"5000 days from 2026-01-01": "too long",
	} {
		if _, _, err := Parse("0 3 * * *", Options{Every: text}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("every %q: %v, want %q", text, err, want)
		}
	}
}

// TestDayFilterMatchesReference compares Due with a naive day-by-day evaluation of random filters.
func TestDayFilterMatchesReference(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	pick := func(list ...string) string { return list[rng.IntN(len(list))] }
	for range 300 {
		start := time.Date(2024+rng.IntN(4), time.Month(1+rng.IntN(12)), 1+rng.IntN(28), 0, 0, 0, 0, time.UTC)
		excluded := map[string]bool{}
		var list []string
		for range rng.IntN(12) {
			at := start.AddDate(0, 0, rng.IntN(90)-10)
			excluded[at.Format(time.DateOnly)] = true
			list = append(list, at.Format(time.DateOnly))
		}
		n, unit := 1+rng.IntN(4), pick("days", "weeks", "months")
		opts := Options{
			Except: strings.Join(list, ","), Every: fmt.Sprintf("%d %s from %s", n, unit, start.Format(time.DateOnly)),
		}
		dom := pick("*", "LW", "1W", "15W", "L")
		_, s, err := Parse("0 0 "+dom+" * *", opts)
		if err != nil {
			t.Fatal(err)
		}
		monday := start.AddDate(0, 0, -(int(start.Weekday())+6)%7)
		for day := start.AddDate(0, 0, -5); day.Before(start.AddDate(0, 0, 100)); day = day.AddDate(0, 0, 1) {
			want := !day.Before(start) && !excluded[day.Format(time.DateOnly)] &&
				referenceDomMatches(day, dom, excluded)
			switch unit {
			case "days":
				want = want && int(day.Sub(start).Hours())/24%n == 0
			case "weeks":
				want = want && int(day.Sub(monday).Hours())/24/7%n == 0
			case "months":
				want = want && (day.Year()*12+int(day.Month())-start.Year()*12-int(start.Month()))%n == 0
			}
			if got := s.Due(day.Unix()); got != want {
				t.Fatalf("0 0 %s * * %+v on %s: due %v, want %v", dom, opts, day.Format(time.DateOnly), got, want)
			}
		}
	}
}

// referenceDomMatches is a naive implementation that reports whether day matches the dom field.
func referenceDomMatches(day time.Time, dom string, excluded map[string]bool) bool {
	last := time.Date(day.Year(), day.Month()+1, 0, 0, 0, 0, 0, time.UTC)
	isWorkday := func(d time.Time) bool {
		return d.Month() == day.Month() && d.Weekday() != time.Saturday && d.Weekday() != time.Sunday &&
			!excluded[d.Format(time.DateOnly)]
	}
	targetDay := map[string]int{"1W": 1, "15W": 15}[dom]
	switch dom {
	case "*":
		return true
	case "L":
		return day.Equal(last)
	case "LW":
		for !isWorkday(last) {
			last = last.AddDate(0, 0, -1)
		}
		return day.Equal(last)
	}
	for distance := 0; ; distance++ {
		for _, d := range []int{targetDay - distance, targetDay + distance} {
			if at := time.Date(day.Year(), day.Month(), d, 0, 0, 0, 0, time.UTC); isWorkday(at) {
				return day.Equal(at)
			}
		}
	}
}

func TestExplainListsSkippedDays(t *testing.T) {
	e := Explain(ScheduleText{Expr: "0 3 * * sat", Every: "2 weeks from 2026-12-12", Except: "xmas(26 dec)"},
		mustParseTime(t, "2026-12-12T12:00:00Z"), 1)
	want := []SkippedDay{
		{"2026-12-19", "every 2 weeks from 2026-12-12"},
		{"2026-12-26", "xmas"},
		{"2027-01-02", "every 2 weeks from 2026-12-12"},
	}
	if !slices.Equal(e.SkippedDays, want) || len(e.Next) != 1 || e.Next[0].Format(time.DateOnly) != "2027-01-09" {
		t.Errorf("next %v, off %v, want %v", e.Next, e.SkippedDays, want)
	}
}
