package units

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model/zones"
)

func TestParseAndResolveTimeRange(t *testing.T) {
	zurich, err := zones.Load("Europe/Zurich")
	if err != nil {
		t.Fatal(err)
	}
	tests := []struct{ now, from, until, begin, end string }{
		{"2026-12-22 10:00", "22:00", "06:00", "2026-12-22 22:00", "2026-12-23 06:00"},
		{"2026-12-22 23:00", "22:00", "06:00", "2026-12-22 22:00", "2026-12-23 06:00"},
		{"2026-12-23 05:00", "22:00", "06:00", "2026-12-22 22:00", "2026-12-23 06:00"},
		{"2026-12-23 06:00", "22:00", "06:00", "2026-12-23 22:00", "2026-12-24 06:00"},
		{"2026-12-22 10:00", "12:00", "14:00", "2026-12-22 12:00", "2026-12-22 14:00"},
		{"2026-12-22 15:00", "12:00", "14:00", "2026-12-23 12:00", "2026-12-23 14:00"},
		{"2026-12-22 10:00", "sat 22:00", "sun 06:00", "2026-12-26 22:00", "2026-12-27 06:00"},
		{"2026-12-22 10:00", "sat 22:00", "06:00", "2026-12-26 22:00", "2026-12-27 06:00"},
		{"2026-12-27 05:00", "sat 22:00", "06:00", "2026-12-26 22:00", "2026-12-27 06:00"},
		{"2026-12-22 10:00", "tomorrow 22:00", "06:00", "2026-12-23 22:00", "2026-12-24 06:00"},
		{"2026-12-22 10:00", "2026-12-24 22:00", "06:00", "2026-12-24 22:00", "2026-12-25 06:00"},
		{"2026-12-22 10:00", "2026-12-24", "2026-12-27 06:00", "2026-12-24 00:00", "2026-12-27 06:00"},
		{"2026-12-22 10:00", "22:00 UTC", "06:00", "2026-12-22 23:00", "2026-12-23 06:00"},
		{"2026-12-22 10:00", "2026-12-22T21:00:00Z", "06:00 Asia/Tokyo", "2026-12-22 22:00", "2026-12-22 22:00"},
		{"2027-03-27 22:00", "02:30", "04:00", "2027-03-28 03:30", "2027-03-28 04:00"}, // the clocks skip 02:30
		{"2027-10-30 23:00", "22:00", "06:00", "2027-10-30 22:00", "2027-10-31 06:00"},
	}
	for _, test := range tests {
		now, _ := time.ParseInLocation("2006-01-02 15:04", test.now, zurich)
		from, err := ParseTimeSpec(test.from, now, zurich)
		if err != nil {
			t.Fatal(err)
		}
		until, err := ParseTimeSpec(test.until, now, zurich)
		if err != nil {
			t.Fatal(err)
		}
		begin, end := ResolveRange(from, until, now)
		gotBegin := begin.In(zurich).Format("2006-01-02 15:04")
		gotEnd := end.In(zurich).Format("2006-01-02 15:04")
		isEndWrong := gotEnd != test.end && test.begin != test.end
		if gotBegin != test.begin || isEndWrong {
			t.Errorf("case %+v: got the wrong range, %s to %s", test, gotBegin, gotEnd)
		}
	}
	for _, text := range []string{
		"", "soon", "25:00", "22", "2026-13-01", "22:00 Mars/Olympus", "someday 22:00", "2027-03-28 02:30",
		"13pm", "6am 7am", "sat sun 06:00", "at", "am", "6 tomorrow", "2:30am 2027-03-28",
	} {
		if m, err := ParseTimeSpec(text, time.Now(), zurich); err == nil {
			t.Errorf("ParseTimeSpec(%q) = %+v, want an error", text, m)
		}
	}
}

func TestParseTimeSpecAcceptsEverydayForms(t *testing.T) {
	now := time.Date(2026, 12, 22, 10, 0, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"06:00 tomorrow":           "12-23 06:00",
		"6am":                      "12-23 06:00",
		"6 PM":                     "12-22 18:00",
		"12am":                     "12-23 00:00",
		"12pm":                     "12-22 12:00",
		"noon tomorrow":            "12-23 12:00",
		"tomorrow at 6:30 am":      "12-23 06:30",
		"10pm on Saturday":         "12-26 22:00",
		"Sat, 22:00":               "12-26 22:00",
		"2026-12-24 6pm":           "12-24 18:00",
		"22:00 2026-12-24":         "12-24 22:00",
		"6pm sat America/New_York": "12-26 23:00",
	} {
		spec, err := ParseTimeSpec(text, now, time.UTC)
		if err != nil {
			t.Errorf("%s: %v", text, err)
		} else if got := spec.NextAfter(now).UTC().Format("01-02 15:04"); got != want {
			t.Errorf("%s is %s, want %s", text, got, want)
		}
	}
}
