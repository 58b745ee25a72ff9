package units

import (
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model/zones"
)

// In Zurich, clocks go forward at 02:00 on 2027-03-28, and back at 03:00 on 2027-10-31.
func TestParseStartTime(t *testing.T) {
	zurich, err := zones.Load("Europe/Zurich")
	if err != nil {
		t.Fatal(err)
	}
	const bothOffsets = "give a UTC offset: 2027-10-31T02:30:00+02:00 or 2027-10-31T02:30:00+01:00"
	for _, test := range []struct{ now, text, want, wantHint string }{
		{now: "2027-03-01T00:59:59Z", text: "02:00", want: "2027-03-01T01:00:00Z"},
		{now: "2027-03-01T01:00:00Z", text: "02:00", want: "2027-03-02T01:00:00Z"},
		{now: "2027-03-01T12:00:00Z", text: "mon 02:00 UTC", want: "2027-03-08T02:00:00Z"},
		{now: "2027-03-01T12:00:00Z", text: "2020-01-01 02:00", want: "2020-01-01T01:00:00Z"},
		{now: "2027-03-01T12:00:00Z", text: "soon", wantHint: "write it like"},
		{now: "2027-03-01T12:00:00Z", text: "", wantHint: "write it like"},
		{now: "2027-03-01T12:00:00Z", text: "2027-03-28 02:30", wantHint: "give a UTC offset"},
		{now: "2027-03-27T12:00:00Z", text: "02:30", wantHint: "give a UTC offset"},
		{now: "2027-03-27T12:00:00Z", text: "03:00", want: "2027-03-28T01:00:00Z"},
		{now: "2027-03-28T01:00:00Z", text: "02:30", want: "2027-03-29T00:30:00Z"},
		{now: "2027-03-01T12:00:00Z", text: "2027-10-31 02:30", wantHint: bothOffsets},
		{now: "2027-10-30T12:00:00Z", text: "tomorrow 02:30", wantHint: bothOffsets},
		{now: "2027-10-30T12:00:00Z", text: "sun 02:30", wantHint: bothOffsets},
		{now: "2027-10-31T00:45:00Z", text: "02:30", wantHint: bothOffsets}, // between the two
		{now: "2027-10-31T01:45:00Z", text: "02:30", want: "2027-11-01T01:30:00Z"},
		{now: "2027-10-30T12:00:00Z", text: "03:00", want: "2027-10-31T02:00:00Z"},
		{now: "2027-10-30T12:00:00Z", text: "2027-10-31T02:30:00+01:00", want: "2027-10-31T01:30:00Z"},
		{now: "2027-03-01T12:00:00Z", text: "2027-11-07 01:30 America/New_York", wantHint: "01:30:00-04:00 or"},
	} {
		now, err := time.Parse(time.RFC3339, test.now)
		if err != nil {
			t.Fatal(err)
		}
		at, hint, err := ParseStartTime(test.text, now, zurich)
		got := ""
		if err == nil {
			got = at.UTC().Format(time.RFC3339)
		}
		if got != test.want || !strings.Contains(hint, test.wantHint) {
			t.Errorf("%q at %s = %q, hint %q (%v), want %q, hint %q",
				test.text, test.now, got, hint, err, test.want, test.wantHint)
		}
	}
}
