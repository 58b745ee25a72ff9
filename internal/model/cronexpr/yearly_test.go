package cronexpr

import (
	"strings"
	"testing"
	"time"
)

// excludedSpans returns the days of year that dates excludes, as spans such as "11-28..11-29".
func excludedSpans(t *testing.T, dates string, year int) string {
	t.Helper()
	_, s, err := Parse("0 0 * * *", Options{Except: dates})
	if err != nil {
		t.Fatal(err)
	}
	var spans []string
	continues := false
	for day := time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC); day.Year() == year; day = day.AddDate(0, 0, 1) {
		excluded := !s.Due(day.Unix())
		if reason := s.SkipReason(day); (reason != "") != excluded {
			t.Errorf("%s on %s: excluded %v, but the reason is %q", dates, day, excluded, reason)
		}
		if excluded && continues {
			spans[len(spans)-1] = spans[len(spans)-1][:5] + day.Format("..01-02")
		} else if excluded {
			spans = append(spans, day.Format("01-02"))
		}
		continues = excluded
	}
	return strings.Join(spans, " ")
}

func TestYearlySpans(t *testing.T) {
	for _, c := range []struct {
		span string
		year int
		want string
	}{
		{"4th thu nov..4th fri nov", 2029, "11-22..11-23"},
		{"4th thu nov..4th fri nov", 2030, "11-28..11-29"},
		{"4th thu nov..4th fri nov", 2031, "11-27..11-28"},
		{"1st fri sep..1st mon sep", 2025, "09-05..09-08"},
		{"last sat aug..last mon aug", 2030, "08-31..09-02"},
		{"last fri dec..last mon dec", 2028, "01-01..01-03 12-29..12-31"},
		{"4th thu nov..25 nov", 2029, "11-22..11-25"},
		{"4th thu nov..25 nov", 2030, ""},
		{"last mon dec..1st fri jan", 2030, "01-01..01-04 12-30..12-31"},
		{"10 jan..5 jan", 2030, "01-01..01-05 01-10..12-31"},
		{"1 dec..29 feb", 2027, "01-01..02-28 12-01..12-31"},
		{"1 dec..29 feb", 2028, "01-01..02-29 12-01..12-31"},
		{"29 feb..2 mar", 2027, "03-01..03-02"},
		{"29 feb", 2027, ""},
		{"29 feb", 2028, "02-29"},
	} {
		if got := excludedSpans(t, c.span, c.year); got != c.want {
			t.Errorf("%s in %d excludes %q, want %q", c.span, c.year, got, c.want)
		}
	}
}

func TestDateWarning(t *testing.T) {
	for text, want := range map[string]string{
		"4th thu nov..25 nov":      "ends before it begins in 2030",
		"26 dec..24 dec":           "more than eleven months",
		"2nd mon nov..1st fri nov": "more than eleven months",
		"4th thu nov..4th fri nov": "",
		"24 dec..2 jan":            "",
		"29 feb":                   "",
		"2027-01-01..2027-01-05":   "",
	} {
		if got := DateRangeWarning(text, 2028); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}
