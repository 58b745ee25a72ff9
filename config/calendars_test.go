package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model/cronexpr"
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

// newICalFile returns the iCalendar file de.ics with the given events. It uses CRLF line endings, as the standard
// requires.
func newICalFile(events ...string) File {
	text := "BEGIN:VCALENDAR\nVERSION:2.0\nPRODID:x\n"
	for i, e := range events {
		text += fmt.Sprintf("BEGIN:VEVENT\nUID:%d\nDTSTAMP:20200101T000000Z\nSUMMARY:Day %d\n%s\nEND:VEVENT\n",
			i, i, strings.TrimSpace(e))
	}
	return File{"de.ics", []byte(strings.ReplaceAll(text+"END:VCALENDAR\n", "\n", "\r\n"))}
}

func TestCalendarExcludesDaysFromSchedule(t *testing.T) {
	r := Parse([]File{
		{"a.yaml", []byte(holidayJob)}, newICalFile("DTSTART;VALUE=DATE:20261226", "DTSTART;VALUE=DATE:20990101"),
	})
	if !r.OK() || len(r.Diagnostics) > 0 {
		t.Fatal(r)
	}
	s := cronexpr.CompileCached(&mustFindJob(t, r, "j").Schedule)
	next, _ := s.Next(time.Date(2026, 12, 23, 12, 0, 0, 0, time.UTC))
	if got := next.Format(time.DateOnly); got != "2026-12-25" {
		t.Errorf("next due on %s, want 2026-12-25", got)
	}
	if got := s.SkipReason(time.Date(2026, 12, 26, 0, 0, 0, 0, time.UTC)); got != "holidays" {
		t.Errorf("SkipReason(2026-12-26) = %q, want holidays", got)
	}
}

func TestCalendarProblems(t *testing.T) {
	for _, c := range []struct {
		files []File
		want  string
	}{
		{[]File{{"a.yaml", []byte(holidayJob)}}, "there is no file de.ics"},
		{[]File{
			{"a.yaml", []byte(strings.ReplaceAll(holidayJob, "except: holidays", "except: holiday"))}, newICalFile(),
		}, "did you mean holidays?"},
		{[]File{{"a.yaml", []byte(strings.ReplaceAll(holidayJob, "24 dec", "24.12."))}, newICalFile()},
			`"24.12." is not a valid date`},
		{[]File{{"a.yaml", []byte(strings.ReplaceAll(holidayJob, "de.ics, ", ""))}, newICalFile()},
			"no calendar uses this file"},
		{[]File{{"a.yaml", []byte(strings.ReplaceAll(holidayJob, "holidays:", "2026-12-24:"))}, newICalFile()},
			"is not a valid calendar name"},
		{[]File{{"a.yaml", []byte(strings.ReplaceAll(holidayJob, "schedule: '0 0 * * *'", "after: k") +
			"k: {schedule: never, targets: a, command: c}")}, newICalFile()},
			"has no effect"},
		{[]File{{"a.yaml", []byte(strings.ReplaceAll(holidayJob, "holidays\n", "1 jan..31 dec\n"))}, newICalFile()},
			"never due"},
		{[]File{{"a.yaml", []byte(holidayJob)}, newICalFile("DTSTART:20260101T100000")},
			`de.ics:4:1: warning: 1 event ignored for not covering a whole day: "Day 0"`},
		{[]File{{"a.yaml", []byte(strings.ReplaceAll(holidayJob, "24 dec", "26 dec..24 dec"))}, newICalFile()},
			`warning: saltpeter_config.calendars.holidays[1]: "26 dec..24 dec" ends in the following year`},
		{[]File{{"a.yaml", []byte(holidayJob)}, newICalFile("DTSTART;VALUE=DATE:20200101")},
			"has no future dates: the last one was 2020-01-01"},
	} {
		if r := Parse(c.files); !strings.Contains(r.String(), c.want) {
			t.Errorf("%s\nproblems = %s, want %q", c.files[0].Data, r, c.want)
		}
	}
	for every, want := range map[string]string{"5 minutes": "'*/5 * * * *' alone", "2 weeks": "no start date"} {
		if r := loadYAML(jobYAML("every: " + every)); r.OK() || !strings.Contains(r.String(), want) {
			t.Errorf("every: %s: problems = %s, want an error with %q", every, r, want)
		}
	}
}

func TestInvalidCalendarRejectsItsJobs(t *testing.T) {
	text := strings.ReplaceAll(holidayJob, ", 24 dec", "") + "other: {schedule: '@daily', command: c, targets: a}\n"
	complete := newICalFile("DTSTART:20310501").Data
	for _, data := range [][]byte{nil, []byte("<html>"), complete[:len(complete)/2]} {
		r := Parse([]File{{"a.yaml", []byte(text)}, {"de.ics", data}})
		if r.OK() || len(r.Diagnostics) != 1 || r.Diagnostics[0].File != "de.ics" ||
			!slices.Equal(r.InvalidJobs, []string{"j"}) {
			t.Errorf("%q: refused jobs = %v, want only j, with one error in de.ics: %s", data, r.InvalidJobs, r)
		}
	}
}

func TestLongCalendarIsPacked(t *testing.T) {
	for rule, packed := range map[string]bool{"FREQ=WEEKLY;INTERVAL=2": true, "FREQ=WEEKLY;INTERVAL=2;COUNT=9": false} {
		r := Parse([]File{{"a.yaml", []byte(holidayJob)}, newICalFile("DTSTART:20980103\nRDATE:20970101\nRRULE:"+rule,
			"DTSTART:20260109\nRRULE:"+rule)})
		if len(r.Diagnostics) > 0 {
			t.Fatal(r)
		}
		schedule := &mustFindJob(t, r, "j").Schedule
		if schedule.HasCompressedDays != packed || len(schedule.Except) > 2000 {
			t.Errorf("%s: PackedDays = %v with %d bytes; wrong packing or over 2000 bytes",
				rule, schedule.HasCompressedDays, len(schedule.Except))
		}
		next, _ := cronexpr.CompileCached(schedule).Next(time.Date(2026, 1, 22, 12, 0, 0, 0, time.UTC))
		if got := next.Format(time.DateOnly); got != "2026-01-24" {
			t.Errorf("%s: next due on %s, want 2026-01-24", rule, got)
		}
	}
}

func TestCalendarsCountTowardJobSize(t *testing.T) {
	text, names := "saltpeter_config:\n  calendars:\n", ""
	for i := range 20 {
		text += fmt.Sprintf("    c%d: de.ics\n", i)
		names += fmt.Sprintf("c%d,", i)
	}
	text += "j: {schedule: '@daily', command: c, targets: a, except: [" + names + "]}\n"
	r := Parse([]File{{"a.yaml", []byte(text)}, newICalFile("DTSTART:20700101\nRRULE:FREQ=WEEKLY;COUNT=1000")})
	if r.OK() || !strings.Contains(r.String(), "the job's calendars have more than 192KiB") {
		t.Error(r)
	}
}
