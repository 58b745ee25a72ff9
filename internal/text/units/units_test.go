package units

import (
	"testing"
	"time"
)

func TestParseDuration(t *testing.T) {
	valid := map[string]time.Duration{
		"0":              0,
		"90":             90 * time.Second,
		"1.5":            1500 * time.Millisecond,
		"5m":             5 * time.Minute,
		"1h30m":          90 * time.Minute,
		"7d":             168 * time.Hour,
		"0.5d":           12 * time.Hour,
		"250ms":          250 * time.Millisecond,
		"2w":             14 * 24 * time.Hour,
		"1d12h":          36 * time.Hour,
		"90min":          90 * time.Minute,
		"1h 30m":         90 * time.Minute,
		"5 minutes":      5 * time.Minute,
		"1 Hour":         time.Hour,
		"2H":             2 * time.Hour,
		"1 day 12 hours": 36 * time.Hour,
		"90 secs":        90 * time.Second,
		"2 weeks":        14 * 24 * time.Hour,
		"30M":            30 * time.Minute,
	}
	for text, want := range valid {
		if got, err := ParseDuration(text); err != nil || got != want {
			t.Errorf("ParseDuration(%q) = %v, %v, want %v", text, got, err, want)
		}
	}
	for _, text := range []string{
		"", "d", "-1", "-5m", "NaN", "Inf", "1e300", "999999999999d", "5 x", "five", "5ss", "1h30", "1,5h",
		"5 months", "1:30",
	} {
		if got, err := ParseDuration(text); err == nil {
			t.Errorf("ParseDuration(%q) = %v, want an error", text, got)
		}
	}
}

// A formatted duration must parse back to the same value.
func TestFormatDuration(t *testing.T) {
	for text, want := range map[string]string{
		"90m":   "1h30m",
		"1h30m": "1h30m",
		"90s":   "1m30s",
		"5m":    "5m",
		"36h":   "1d12h",
		"1w":    "7d",
		"0":     "0",
		"1d1s":  "1d1s",
		"1.5":   "1.5s",
		"250ms": "250ms",
	} {
		d, err := ParseDuration(text)
		if got := FormatDuration(d); err != nil || got != want {
			t.Errorf("%s: %s, %v; want %s", text, got, err, want)
		}
		if parsed, err := ParseDuration(FormatDuration(d)); err != nil || parsed != d {
			t.Errorf("%s is formatted as %s, which parses as %v, %v; want the original duration",
				text, FormatDuration(d), parsed, err)
		}
	}
	for d, want := range map[time.Duration]string{
		90*time.Minute - time.Second:      "1h30m",
		90*time.Second - time.Millisecond: "1m30s",
		time.Hour - time.Millisecond:      "1h",
		24*time.Hour - time.Second:        "1d",
		50*time.Hour + 20*time.Minute:     "2d2h",
		400 * time.Millisecond:            "0",
		59 * time.Minute:                  "59m",
		12*time.Minute + 5*time.Second:    "12m5s",
		-time.Second:                      "0",
	} {
		if got := FormatRoundedDuration(d); got != want {
			t.Errorf("FormatRoundedDuration(%v) = %s, want %s", d, got, want)
		}
	}
}

func TestCount(t *testing.T) {
	for n, want := range map[int]string{0: "0 runs", 1: "1 run", 2: "2 runs"} {
		if got := FormatCount(n, "run"); got != want {
			t.Errorf("FormatCount(%d) returned the wrong text %q", n, got)
		}
	}
}

func TestFormatOneUnitRoundsDown(t *testing.T) {
	tests := []struct {
		duration time.Duration
		want     string
	}{
		{time.Minute - 1, "59 s"},
		{time.Minute, "1 min"},
		{time.Hour - 1, "59 min"},
		{time.Hour, "1 h"},
		{48*time.Hour - 1, "47 h"},
		{48 * time.Hour, "2 d"},
	}
	for _, test := range tests {
		t.Run(test.want, func(t *testing.T) {
			if got := FormatOneUnit(test.duration, " ", "min"); got != test.want {
				t.Errorf("FormatOneUnit(%v) = %q, want %q", test.duration, got, test.want)
			}
		})
	}
}

func TestJoinWithPutsConjunctionBeforeLastName(t *testing.T) {
	names := []string{"a", "b", "c"}
	for count, want := range []string{"", "a", "a or b", "a, b or c"} {
		t.Run(FormatCount(count, "name"), func(t *testing.T) {
			if got := JoinWith(names[:count], "or"); got != want {
				t.Errorf("JoinWith(%q) = %q, want %q", names[:count], got, want)
			}
		})
	}
}
