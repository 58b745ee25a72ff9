package cronexpr

import (
	"math/rand/v2"
	"strings"
	"testing"
)

func TestFormatSpansListsFewDaysAsDates(t *testing.T) {
	got := FormatDateSpans([][2]int64{{0, 0}, {30, 32}})
	if want := "1970-01-01,1970-01-31..1970-02-02"; got != want || HasCompressedDays(got) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFormatSpansPacksManyDays(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	end := epochDayOfMonthStart(maxYear+1, 1)
	want := make([]bool, end)
	var spans [][2]int64
	for day := range end {
		if random.IntN(2) == 0 {
			want[day] = true
			spans = append(spans, [2]int64{day, day})
		}
	}
	text := FormatDateSpans(spans)
	if !HasCompressedDays(text) || len(text) > 9000 {
		t.Fatalf("FormatSpans returned %d bytes (%.40s), want at most 9000, compressed", len(text), text)
	}
	_, s, err := Parse("0 0 * * *", Options{Except: "off(" + text + ")"})
	if err != nil {
		t.Fatal(err)
	}
	for day := range end {
		at := dateFromEpochDay(day)
		reason := s.filter.except.NameOfListContaining(at.year, at.month, at.day)
		if s.Due(day*daySeconds) == want[day] || (reason == "off") != want[day] {
			t.Fatalf("%s: reason %q, want excluded %v", formatDate(day), reason, want[day])
		}
	}
	for _, bad := range []string{text, "off(" + text[:100] + ")", strings.Repeat("off("+text+"),", maxPackedSets+1)} {
		if _, err := ParseCalendars(bad); err == nil {
			t.Errorf("ParseCalendars(%.40s) (%d bytes) succeeded, want an error", bad, len(bad))
		}
	}
}

// Stored jobs contain this form, so it must stay readable.
func TestPackedDaysEncodingIsStable(t *testing.T) {
	const stored = "off(packed:7cEBDQAACAOgzxT2T_rNBAYAJmcDAAAAAADwVA)"
	if got, want := excludedSpans(t, stored, 1970), "01-01 02-27..02-28"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
