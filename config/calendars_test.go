package config

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/cronexpr"
)

const holidayJob = `
saltpeter_config:
  calendars:
    holidays: [de.ics, 24 dec]
j:
  schedule: '0 0 * * *'
  except: holidays
  command: c
  targets: a
`

// events makes an iCalendar file, with the line ends of its standard.
func events(list ...string) File {
	text := "BEGIN:VCALENDAR\nVERSION:2.0\nPRODID:x\n"
	for i, e := range list {
		text += fmt.Sprintf("BEGIN:VEVENT\nUID:%d\nDTSTAMP:20200101T000000Z\nSUMMARY:Day %d\n%s\nEND:VEVENT\n", i, i, strings.TrimSpace(e))
	}
	return File{"de.ics", []byte(strings.ReplaceAll(text+"END:VCALENDAR\n", "\n", "\r\n"))}
}

func TestICalendar(t *testing.T) {
	for _, c := range []struct{ event, want string }{
		{"DTSTART;VALUE=DATE:20260403", "2026-04-03"},
		{"DTSTART;VALUE=DATE:20260403\nDTEND;VALUE=DATE:20260407", "2026-04-03..2026-04-06"},
		{"DTSTART;VALUE=DATE:20260403\nDURATION:P2D", "2026-04-03..2026-04-04"},
		{"DTSTART;TZID=Europe/Berlin:20260403T000000\nDTEND;TZID=Europe/Berlin:20260404T000000", "2026-04-03"}, // as Outlook writes it
		{"DTSTART:20260403T120000Z\nDTEND:20260405T120000Z", "2026-04-04"},
		{"DTSTART:20260403T120000Z\nDURATION:PT2H", ""},
		{"DTSTART;VALUE=DATE:20260403\nSTATUS:CANCELLED", ""},
		{"DTSTART;VALUE=DATE:20201225\nRRULE:FREQ=YEARLY", "25 dec"},
		{"DTSTART;VALUE=DATE:20201126\nRRULE:FREQ=YEARLY;BYMONTH=11;BYDAY=4TH", "4th thu nov"},
		{"DTSTART;VALUE=DATE:20200525\nRRULE:FREQ=YEARLY;BYDAY=-1MO;BYMONTH=5", "last mon may"},
		{"DTSTART;VALUE=DATE:20260101\nRRULE:FREQ=YEARLY;COUNT=2", "2026-01-01,2027-01-01"},
		{"DTSTART;VALUE=DATE:20260101\nRRULE:FREQ=YEARLY;UNTIL=20290101\nEXDATE;VALUE=DATE:20270101,20280101", "2026-01-01,2029-01-01"},
		{"DTSTART;VALUE=DATE:20260102\nRRULE:FREQ=MONTHLY;COUNT=2\nRDATE;VALUE=DATE:20260501", "2026-01-02,2026-02-02,2026-05-01"},
	} {
		got, err := readICal(events(c.event).Data)
		if days := strings.Join(got.days, ","); err != nil || days != c.want {
			t.Errorf("%s\ngives %q, %v; want %q", c.event, days, err, c.want)
		}
	}
	for event, want := range map[string]string{
		"SUMMARY:x": "no DTSTART", "DTSTART;VALUE=DATE:20260230": "day out of range", "DTSTART;VALUE=DATE:20260101\nRRULE:FREQ=SOMETIMES": "RRULE",
		"DTSTART;VALUE=DATE:20260101\nRRULE:FREQ=DAILY": "more than 1000 days", "DTSTART;VALUE=DATE:20260101\nDURATION:PXD": "DURATION",
	} {
		if _, err := readICal(events(event).Data); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", event, err, want)
		}
	}
	if _, err := readICal([]byte("<html>sign in</html>")); err == nil {
		t.Error("a web page is read as a calendar")
	}
}

func TestCalendarReachesTheSchedule(t *testing.T) {
	r := Parse([]File{{"a.yaml", []byte(holidayJob)}, events("DTSTART;VALUE=DATE:20261226", "DTSTART;VALUE=DATE:20990101")})
	if !r.OK() || len(r.Problems) > 0 {
		t.Fatal(r)
	}
	s := cronexpr.Of(&jobOf(t, r, "j").Schedule)
	next, _ := s.Next(time.Date(2026, 12, 23, 12, 0, 0, 0, time.UTC))
	if got := next.Format(time.DateOnly); got != "2026-12-25" {
		t.Errorf("due on %s", got)
	}
	if got := s.Off(time.Date(2026, 12, 26, 0, 0, 0, 0, time.UTC)); got != "holidays" {
		t.Errorf("the 26th is off for %q", got)
	}
}

func TestCalendarProblems(t *testing.T) {
	for _, c := range []struct {
		files []File
		want  string
	}{
		{[]File{{"a.yaml", []byte(holidayJob)}}, "there is no file de.ics"},
		{[]File{{"a.yaml", []byte(strings.ReplaceAll(holidayJob, "except: holidays", "except: holiday"))}, events()}, "did you mean holidays?"},
		{[]File{{"a.yaml", []byte(strings.ReplaceAll(holidayJob, "24 dec", "24.12."))}, events()}, `"24.12." is no date`},
		{[]File{{"a.yaml", []byte(strings.ReplaceAll(holidayJob, "de.ics, ", ""))}, events()}, "no calendar uses this file"},
		{[]File{{"a.yaml", []byte(strings.ReplaceAll(holidayJob, "holidays:", "2026-12-24:"))}, events()}, "is not a valid calendar name"},
		{[]File{{"a.yaml", []byte(strings.ReplaceAll(holidayJob, "'0 0 * * *'", "never"))}, events()}, "has no effect"},
		{[]File{{"a.yaml", []byte(strings.ReplaceAll(holidayJob, "holidays\n", "1 jan..31 dec\n"))}, events()}, "never due"},
		{[]File{{"a.yaml", []byte(holidayJob)}, events("DTSTART:20260101T100000")}, "1 event ignored for not covering a whole day"},
		{[]File{{"a.yaml", []byte(holidayJob)}, events("DTSTART;VALUE=DATE:20200101")}, "has no future dates: the last one was 2020-01-01"},
	} {
		if r := Parse(c.files); !strings.Contains(r.String(), c.want) {
			t.Errorf("%s\ngives %s, want %q", c.files[0].Data, r, c.want)
		}
	}
	for every, want := range map[string]string{"5 minutes": "'*/5 * * * *' alone", "2 weeks": "from which date"} {
		if r := one(jobText("every: " + every)); r.OK() || !strings.Contains(r.String(), want) {
			t.Errorf("every: %s gives %s, want %q", every, r, want)
		}
	}
}
