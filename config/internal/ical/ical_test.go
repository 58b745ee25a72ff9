package ical

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

// makeCalendar returns an iCalendar file with the given events, which all share a UID. In each event, a space separates
// lines and an underscore represents a space.
func makeCalendar(events ...string) string {
	text := "BEGIN:VCALENDAR VERSION:2.0 "
	for i, e := range events {
		text += fmt.Sprintf("BEGIN:VEVENT %s UID:1@google.com SUMMARY:Day_%d END:VEVENT ", e, i)
	}
	return strings.NewReplacer(" ", "\r\n", "_", " ").Replace(text + "END:VCALENDAR ")
}

// readSummary parses text and returns its first three spans and its warnings as strings. It omits the year from dates
// in 2031.
func readSummary(t *testing.T, text string) (spans, warnings string) {
	t.Helper()
	cal, err := new(Reader).Read(text)
	if err != nil {
		t.Errorf("Read(%q): %v", text, err)
		return "", ""
	}
	format := func(day int64) string { return strings.TrimPrefix(dayNumberToTime(day).Format(time.DateOnly), "2031-") }
	for _, span := range cal.DaysOff[:min(len(cal.DaysOff), 3)] {
		spans += " " + format(span[0])
		if span[1] > span[0] {
			spans += ".." + format(span[1])
		}
	}
	for _, w := range cal.Warnings {
		warnings += w.Message + "\n"
	}
	return strings.TrimSpace(spans), warnings
}

const outlookAllDay = " X-MICROSOFT-CDO-ALLDAYEVENT:TRUE"

// eventCases lists calendar files with their expected spans and warning. A | separates the events of a file.
var eventCases = []struct{ events, spans, warning string }{
	// Whole days.
	{"DTSTART;VALUE=DATE:20310501", "05-01", ""},
	{"DTSTART;VALUE=DATE:20310501 DTEND;VALUE=DATE:20310501", "05-01", ""},
	{"DTSTART;VALUE=DATE:20310501 DTEND;VALUE=DATE:20310505", "05-01..05-04", ""},
	{"DTSTART:20310501 DURATION:P1W2D", "05-01..05-09", ""},
	{"DTSTART:20310501 DURATION:2D", "05-01..05-02", ""},
	{"DTSTART:20310501 DURATION:P0D", "05-01", ""},
	{"dtstart:2031-05-01", "05-01", ""},
	{"DTSTART:20310501T000000 DTEND:20310501T000000", "05-01", ""},
	{"DTSTART:20310501T000000 DTEND:20310501T235959", "05-01", ""},
	{"DTSTART:20310501T000000 DTEND:20310501T240000", "05-01", ""},
	{"DTSTART:20310501T000100 DTEND:20310503T235900", "05-01..05-03", ""},
	{"DTSTART:20310501T000000Z DURATION:PT23H59M", "05-01", ""},
	{`DTSTART;TZID="(UTC+01:00)_Bern":20310501T000000 DTEND;TZID="(UTC+01:00)_Bern":20310502T000000`, "05-01", ""},
	{"DTSTART;TZID=Europe/Berlin:20310501T000000 DTEND:20310501T220000Z", "05-01", ""},
	{"DTSTART:20310505T220000Z DTEND:20310508T220000Z" + outlookAllDay, "05-06..05-08", ""},
	{"DTSTART:20310329T230000Z DTEND:20310330T220000Z" + outlookAllDay, "03-30", ""},
	{"DTSTART:20310505T070000Z DTEND:20310506T070000Z" + outlookAllDay, "05-05", ""},
	{"DTSTART:20310105T110000Z DTEND:20310106T110000Z" + outlookAllDay, "01-06", ""},
	{"DTSTART:20310505T140000 DTEND:20310505T150000" + outlookAllDay, "05-05", ""},
	{"DTSTART:20310501 BEGIN:VALARM DURATION:P3D END:VALARM", "05-01", ""},

	// The supported years.
	{"DTSTART:19650301|DTSTART:21000101|DTSTART:20310501", "05-01", ""},
	{"DTSTART:19691231 DTEND:19700103|DTSTART:20991231 DURATION:P9D", "1970-01-01..1970-01-02 2099-12-31", ""},
	{"DTSTART:16010501 RRULE:FREQ=YEARLY", "1970-05-01 1971-05-01 1972-05-01", ""},
	{"DTSTART:20981224 DTEND:20990102 RRULE:FREQ=YEARLY", "2098-12-24..2099-01-01 2099-12-24..2099-12-31", ""},

	// Repetitions.
	{"DTSTART:20350308 RRULE:FREQ=YEARLY", "2035-03-08 2036-03-08 2037-03-08", ""},
	{"DTSTART:20311127 RRULE:FREQ=YEARLY;BYMONTH=11;BYDAY=4TH", "11-27 2032-11-25 2033-11-24", ""},
	{"DTSTART:20310103 RRULE:freq=weekly;_interval=2;X-A=1;", "01-03 01-17 01-31", ""},
	{`DTSTART:20310101 RRULE:FREQ=DAILY\;COUNT=2`, "01-01..01-02", ""},
	{"DTSTART:20310101 RRULE:FREQ=DAILY", "01-01..2099-12-31", ""},
	{"DTSTART:20310101 RRULE:FREQ=DAILY;INTERVAL=9223372036854775807", "01-01", ""},
	{"DTSTART:20310106 RRULE:FREQ=MONTHLY;BYDAY=1MO,FR", "01-06 01-10 01-17", ""},
	{"DTSTART:20310101 RRULE:FREQ=WEEKLY;BYDAY=FR;COUNT=1", "01-01 01-03", ""},
	{"DTSTART:20310101 RRULE:FREQ=YEARLY;UNTIL=20340101 EXDATE:20310101,20330101", "2032-01-01 2034-01-01", ""},
	{"DTSTART:20310101 RRULE:FREQ=DAILY;UNTIL=20310102T230000Z", "01-01..01-03", ""},
	{"DTSTART:20310101 RRULE:FREQ=DAILY;UNTIL=20310102T235959Z", "01-01..01-02", ""},
	{"DTSTART:20310101 RRULE:FREQ=DAILY;UNTIL=20310103T045959Z", "01-01..01-02", ""}, // New York
	{"DTSTART:20310101 RRULE:FREQ=DAILY;UNTIL=20310102T182959Z", "01-01..01-02", ""}, // India
	{"DTSTART:20310101 RRULE:FREQ=DAILY;UNTIL=20310102T105959Z", "01-01..01-02", ""}, // New Zealand
	{"DTSTART:20310101 RRULE:FREQ=DAILY;COUNT=7 EXRULE:FREQ=WEEKLY;BYDAY=SA,SU", "01-01..01-03 01-06..01-07", ""},
	{"DTSTART:20310101 RDATE:20310201,20310301 EXDATE:20310201", "01-01 03-01", ""},
	{"DTSTART:20310101T000000 RDATE;VALUE=PERIOD:20310201T000000/P2D", "01-01 02-01..02-02", ""},
	{"DTSTART;TZID=Europe/Berlin:20310101T000000 RRULE:FREQ=DAILY;COUNT=3 EXDATE:20310101T230000Z", "01-01 01-03", ""},
	{"DTSTART:20310102T230000Z DURATION:P1D RRULE:FREQ=WEEKLY;BYDAY=FR" + outlookAllDay, "01-03 01-10 01-17", ""},
	{"DTSTART:20310102T230000Z DURATION:P1D RRULE:FREQ=WEEKLY;BYDAY=TH EXDATE:20310109T230000Z" + outlookAllDay,
		"01-03 01-17 01-24", ""},
	{"DTSTART:20310101 RRULE:FREQ=MONTHLY|RECURRENCE-ID:20310201 DTSTART:20310203", "01-01 02-03 03-01", ""},
	{"DTSTART:20310101 RRULE:FREQ=MONTHLY|RECURRENCE-ID:20310201 STATUS:CANCELLED", "01-01 03-01 04-01", ""},

	// Rules in units below a day.
	{"DTSTART:20310501 RRULE:FREQ=HOURLY;INTERVAL=48;COUNT=2", "05-01 05-03", ""},
	{"DTSTART:20310501 RRULE:FREQ=HOURLY;COUNT=24", "05-01", ""},
	{"DTSTART:20310501 RRULE:FREQ=HOURLY;INTERVAL=12;COUNT=5", "05-01..05-03", ""},
	{"DTSTART:20310501 RRULE:FREQ=MINUTELY;UNTIL=20310504", "05-01..05-04", ""},

	// Revisions.
	{"DTSTART:20310101 DURATION:P9D|DTSTART:20310101 SEQUENCE:1|DTSTART:20310501 SEQUENCE:2", "01-01 05-01", ""},
	{"DTSTART:20310101 RRULE:FREQ=MONTHLY EXDATE:20310201 SEQUENCE:1|RECURRENCE-ID:20310201 DTSTART:20310203",
		"01-01 03-01 04-01", ""},

	// Warnings.
	{"DTSTART:20310501 RRULE:FREQ=YEARLY;COUNT=0", "05-01 2032-05-01 2033-05-01", "invalid COUNT"},
	{"DTSTART:20310501 RRULE:FREQ=YEARLY;COUNT=-1", "05-01 2032-05-01 2033-05-01", "invalid COUNT"},
	{"DTSTART:20310501 RRULE:FREQ=YEARLY;INTERVAL=0", "05-01 2032-05-01 2033-05-01", "invalid COUNT"},
	{"DTSTART:20310501 RRULE:FREQ=YEARLY;UNTIL=", "05-01 2032-05-01 2033-05-01", "invalid COUNT"},
	{"DTSTART:20310501 RRULE:FREQ=DAILY;UNTIL=20310430", "", "matches no day"},
	{"DTSTART:20310501T120000Z DURATION:PT2H RRULE:FREQ=HOURLY", "", `ignored for not covering a whole day: "Day 0"`},
	{"DTSTART:20310501T120000 DTEND:20310503T000000", "05-02", `cut to whole days`},
	{"DTSTART:20310501T000000 DTEND:20310502T120000", "05-01", `cut to whole days`},
	{"DTSTART:20310103T180000 DURATION:PT60H RRULE:FREQ=WEEKLY;BYDAY=FR;COUNT=2", "01-04..01-05 01-11..01-12", "cut"},
	{"DTSTART:20310501 DTEND:20310401", "05-01", "end before the start"},
	{"DTSTART:20310501 STATUS:CANCELLED", "", "canceled"},
	{"DTSTART:20310101 RRULE:FREQ=DAILY STATUS:CANCELLED|RECURRENCE-ID:20310201 DTSTART:20310203", "", "canceled"},
	{"DTSTART:20310504 SUMMARY:Fair|DTSTART:20310506 SUMMARY:Fair SEQUENCE:1", "05-06", "later revision"},
	{"DTSTART:20310501 RRULE:FREQ=DAILY;BYMONTH=2;BYMONTHDAY=30", "05-01", "matches no day"},
	{"DTSTART:20310501 RRULE:FREQ=YEARLY;BYMONTHDAY=1;COUNT=2", "05-01 2032-05-01", "without BYMONTH"},
	{"RECURRENCE-ID;RANGE=THISANDFUTURE:20310201 DTSTART:20310203", "02-03", "one occurrence only"},

	// Working days.
	{"DTSTART:20311031 DESCRIPTION:Observance|DTSTART:20311225 DESCRIPTION:Public_holiday", "12-25",
		`1 event ignored for being marked as an observance or working day: "Day 0"`},
	{`DTSTART:20311031 DESCRIPTION:Observance_in_Ohio\nMore`, "", "observance"},
	{"DTSTART:20311031 DESCRIPTION:Local_observance_-_A_fair", "", "observance"},
	{`DTSTART:20311031 DESCRIPTION:Gedenktag\nAusblenden:_Google_Kalender_>_Feiertage`, "", "observance"},
	{"DTSTART:20311031 CATEGORIES:Observances", "", "observance"},
	{"DTSTART:20311011 X-APPLE-SPECIAL-DAY:ALTERNATE-WORKDAY", "", "working day"},
	{"DTSTART:20311225 DESCRIPTION:Observance_of_Christmas:_closed", "12-25", ""},
	{"DTSTART:20311031 SUMMARY:Halloween", "10-31", `probably on working days: "Halloween"`},
	{"DTSTART:20311001 X-APPLE-SPECIAL-DAY:WORK-HOLIDAY|DTSTART:20311008", "10-01 10-08", `working days: "Day 1"`},
}

func TestReadEvents(t *testing.T) {
	for _, tc := range eventCases {
		spans, warnings := readSummary(t, makeCalendar(strings.Split(tc.events, "|")...))
		if spans != tc.spans || !strings.Contains(warnings, tc.warning) || (warnings == "") != (tc.warning == "") {
			t.Errorf("%s\ngot  %q, %q\nwant %q, %q", tc.events, spans, warnings, tc.spans, tc.warning)
		}
	}
}

func TestReadUsesCalendarZone(t *testing.T) {
	text := makeCalendar("DTSTART:20310430T220000Z DTEND:20310501T220000Z", "DTSTART:20310601T000000Z DURATION:P1D")
	text = strings.Replace(text, "VERSION:2.0", "X-WR-TIMEZONE:Europe/Zurich", 1)
	if spans, warnings := readSummary(t, text); spans != "05-01 06-01" || warnings != "" {
		t.Errorf("spans = %q, warnings = %q; want 05-01 06-01 and no warnings", spans, warnings)
	}
}

func TestReadIgnoresCancellationMessage(t *testing.T) {
	text := strings.Replace(makeCalendar("DTSTART:20310501"), "VERSION:2.0", "METHOD:CANCEL", 1)
	if spans, warnings := readSummary(t, text); spans != "" || !strings.Contains(warnings, "canceled") {
		t.Errorf("spans = %q, warnings = %q; want no spans and a cancellation warning", spans, warnings)
	}
}

func TestReadAcceptsNonstandardFiles(t *testing.T) {
	first, second := makeCalendar("DTSTART:20310501"), makeCalendar("DTSTART:20310601")
	both := first + second
	for _, text := range []string{
		both,
		both + "X-COMMENT:Cached",
		strings.TrimSpace(first) + second,
		first + "\uFEFF" + second,
		"\n " + both + "\n\x1a",
		both + "\x00\x00",
		strings.ReplaceAll(both, "\r\n", " \t\n"),
		strings.ReplaceAll(both, "\r\n", "\r"),
		strings.ReplaceAll(both, "\r\n", "\n\n"),
		strings.ReplaceAll(both, "2031", "20\r\n\t31"),
		strings.ReplaceAll(both, "Day 0", "Day\nnot folded \xe4"),
		strings.ToLower(both),
	} {
		if spans, warnings := readSummary(t, text); spans != "05-01 06-01" || warnings != "" {
			t.Errorf("%q: spans = %q, warnings = %q; want 05-01 06-01 and no warnings", text, spans, warnings)
		}
	}
}

func TestReadRejectsInvalidFiles(t *testing.T) {
	good := makeCalendar("DTSTART:20310501")
	withRule := func(rule string) string { return makeCalendar("DTSTART:20311220 RRULE:" + rule) }
	for text, want := range map[string]string{
		" \n":                            "0: is empty",
		"<html>Not found</html>":         "1: is not an iCalendar file",
		good[:30] + "\x00" + good[31:]:   "3: is damaged",
		good + "<html>":                  `9: has "<html>" after END:VCALENDAR`,
		good[:30] + good:                 "3: is incomplete: expected END:VCALENDAR",
		makeCalendar("CLASS:PUBLIC"):     `3: event "Day 0": has no DTSTART`,
		makeCalendar("DTSTART:20310230"): `3: event "Day 0": DTSTART: "20310230" is not a valid date`,
		makeCalendar("DTSTART_20310230"): "4: DTSTART has no value",
		withRule("FREQ=SOMETIMES"):       `3: event "Day 0": RRULE`,
		withRule("FREQ=DAILY;UNTIL=x"):   `3: event "Day 0": RRULE: UNTIL`,

		makeCalendar("DTSTART:20310501 DURATION:PXD"): `3: event "Day 0": DURATION`,
		withRule("FREQ=YEARLY;RSCALE=CHINESE"):        `3: event "Day 0": RRULE`,
		withRule("FREQ=YEARLY;BYMONTH=12;BYDAY=51MO"): "at most five",
		withRule("FREQ=MONTHLY;BYDAY=-6FR"):           "at most five",
		withRule("FREQ=HOURLY;INTERVAL=24;BYHOUR=9"):  "repeats by hours",
		withRule("FREQ=HOURLY;INTERVAL=36"):           "repeats by hours",
		withRule("FREQ=SECONDLY;BYSETPOS=2"):          "repeats by hours",
	} {
		_, err := new(Reader).Read(text)
		if e, ok := errors.AsType[*Error](err); !ok || !strings.Contains(fmt.Sprintf("%d: %v", e.Line, e), want) {
			t.Errorf("%q: got %#v, want %q", text, err, want)
		}
	}
}

func TestReadWarnsIfOnlyLastLineIsMissing(t *testing.T) {
	text := strings.TrimSuffix(makeCalendar("DTSTART:20310501", "DTSTART:20310601"), "END:VCALENDAR\r\n")

	spans, warnings := readSummary(t, text)

	if spans != "05-01 06-01" || !strings.Contains(warnings, "has no END:VCALENDAR") {
		t.Errorf("spans = %q, warnings = %q; want 05-01 06-01 and a warning", spans, warnings)
	}
}

func TestReadReportsEveryTruncation(t *testing.T) {
	text := strings.TrimSpace(makeCalendar("DTSTART:20310501", "DTSTART:20310502"))
	for n := range len(text) {
		if cal, err := new(Reader).Read(text[:n]); err == nil && len(cal.Warnings) == 0 {
			t.Errorf("truncated file %q was accepted without a warning", text[:n])
		}
	}
}

func TestReaderSharesBudgetBetweenFiles(t *testing.T) {
	r := Reader{steps: maxSteps - 40_000}
	text := makeCalendar("DTSTART:20310501 RRULE:FREQ=WEEKLY")
	if _, err := r.Read(text); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Read(text); err == nil || !strings.Contains(err.Error(), "too many repeating events") {
		t.Errorf("second file: err = %v, want \"too many repeating events\"", err)
	}
}

func TestReadLimitsEntries(t *testing.T) {
	_, err := new(Reader).Read("BEGIN:VCALENDAR\n" + strings.Repeat("BEGIN:X\n", maxEntries))
	if err == nil || !strings.Contains(err.Error(), "more than 500000 events and dates") {
		t.Error(err)
	}
}

func TestWarningListsOnlyFirstEvents(t *testing.T) {
	_, got := readSummary(t, makeCalendar(strings.Split(strings.Repeat("|DTSTART:20310501T120000", 30)[1:], "|")...))
	if !strings.HasPrefix(got, "30 events ignored") || !strings.HasSuffix(got, `"Day 19" and others`+"\n") {
		t.Error(got)
	}
}

// FuzzRead checks that no input causes a panic, and that the spans are sorted and within the supported years.
func FuzzRead(f *testing.F) {
	for _, tc := range eventCases {
		f.Add(makeCalendar(strings.Split(tc.events, "|")...))
	}
	f.Add(makeCalendar("DTSTART:00000101 RRULE:FREQ=YEARLY;BYWEEKNO=-53;BYYEARDAY=366;BYEASTER=-1;BYSETPOS=-1;WKST=SU"))
	f.Fuzz(func(t *testing.T, text string) {
		r := Reader{steps: maxSteps - 200_000} // a small budget keeps each input fast
		cal, err := r.Read(text)
		if err != nil {
			if e, ok := errors.AsType[*Error](err); !ok || e.Message == "" {
				t.Fatalf("err = %#v, want an *Error with a message", err)
			}
			return
		}
		earliest := int64(0)
		for _, span := range cal.DaysOff {
			if span[0] < earliest || span[1] < span[0] || span[1] > maxDay {
				t.Fatalf("span = %v, want an ordered range between day %d and maxDay", span, earliest)
			}
			earliest = span[1] + 2
		}
	})
}
