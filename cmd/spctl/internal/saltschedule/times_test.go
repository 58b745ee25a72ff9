package saltschedule

import (
	"strings"
	"testing"
)

func convertKeys(t *testing.T, keys string) (jobs, notes string) {
	t.Helper()
	return convertPillar(t, "schedule: {j: {function: a.b, "+keys+"}}")
}

// These entries need no note.
func TestExactTimes(t *testing.T) {
	for keys, want := range map[string]string{
		"minutes: 010":                    "'*/10 * * * *'",
		"seconds: 2592000":                "every: 30 days from 2026-12-23",
		"cron: '0 3 */2 * 1'":             "'0 3 1-31/2 * 1'\n  day_match: or",
		"cron: '0 3 1-31 * */3'":          "'0 3 * * 0,3,6'",
		"cron: '0 9 * * L5'":              "'0 9 * * 5L'",
		"when: ['Mon 5pm', 'Friday 5pm']": "'0 17 * * mon,fri'",
		"when: '2027-03-04 10:00'":        "'0 0 10 4 3 * 2027'",
		"once: '2035-03-04 10:00:00', once_fmt: '%Y-%d-%m %H:%M:%S'":   "'0 0 10 3 4 * 2035'",
		"cron: '0 * * * *', skip_during_range: {start: 9am, end: 5pm}": "'0 0-8,17-23 * * *'",
		"hours: 2, range: {start: '9:30', end: '14:00'}":               "'30 9,11,13 * * *'",
		"when: 2:00am, splay: {start: 1800, end: 3600}":                "'30 2 * * *'\n  splay: 30m",
		"minutes: 10, after: '2035-01-01 00:00'":                       "every: 1 day from 2035-01-01",
		"when: 3am, until: '6/30/2027 11:59pm'":                        "except: 2027-07-01..2099-12-31",
		"hours: 1, run_on_start: False, dry_run: no, returner: null":   "'0 * * * *'",
	} {
		if jobs, notes := convertKeys(t, keys); !strings.Contains(jobs, want) || notes != "" {
			t.Errorf("%s converts to\n%s%swant %s and no note", keys, jobs, notes, want)
		}
	}
}

func TestNamedDifferences(t *testing.T) {
	for _, tc := range []struct{ keys, job, note string }{
		{"days: 7, hours: 1", "every: 7 days", "ran every 7d1h; the closest regular schedule runs every 7d"},
		{"hours: 23", "'0 0 * * *'", "ran every 23h"},
		{"minutes: 5, when: 3:00am", "'*/5 * * * *'", `Salt ignores "when"`},
		{"minutes: 15, splay: 900", "splay: 15m", "ran every 15m to 30m"},
		{"hours: 1, after: '2027-01-01 12:00'", "from 2027-01-02", "doesn't run on that day"},
		{"hours: 1, after: 2020-01-01, range: {start: 8am, end: 9am}", "'0 * * * *'", `Salt ignores "range"`},
		{"cron: '50 8 * * *', splay: 900, range: {start: 8am, end: 9am}", "splay: 10m", "shortened to 10m"},
		{"cron: '*/5 * * * *', splay: 900", "splay: 15m", "the job skips those that pass"},
		{"cron: '*/5 * * * *', splay: {start: 300, end: 360}", "splay: 1m", "for the splay; the job doesn't"},
		{"seconds: 10, splay: 60", "splay: 1m", "the job is due every 10s, but skips"},
		{"hours: 1, after: '2099-12-31 23:59'", "", "starts after 2099-12-31"},
		{"once: '2100-01-01T00:00:00'", "", "starts after 2099-12-31"},
		{"cron: '0 3 1,31 * *'", "'0 3 1,31 * *'", "can skip March 1"},
		{"when: ['8:15', '17:30']", "j:\n  schedule:\n    - '15 8 * * *'\n    - '30 17 * * *'", ""},
		{"once: '2027-01-01T00:00:00', splay: 60", "2027'\n  targets", `Salt ignores "splay"`},
	} {
		jobs, notes := convertKeys(t, tc.keys)
		if !strings.Contains(jobs, tc.job) || !strings.Contains(notes, tc.note) {
			t.Errorf("%s converts to\n%s%swant %s and the note %q", tc.keys, jobs, notes, tc.job, tc.note)
		}
	}
}

func TestEntriesLeftOut(t *testing.T) {
	for keys, want := range map[string]string{
		"when: 3am, enabled: no":                          "is disabled",
		"when: 3am, enabled: 0":                           "is disabled",
		"when: 3am, dry_run: True":                        "has dry_run",
		"minutes: 10, until: '2019-06-30 23:59'":          "has passed",
		"when: 5am, cron: '0 6 * * *'":                    "has both cron and when",
		"when: 17:00":                                     "Salt reads this time as 1020",
		"when: 5pm, range: {start: 8am, end: 9am}":        "range excludes all its times",
		"when: 5pm, splay: 60, after: 2030-01-01":         "Salt stops running it",
		"once: '2019-01-01T00:00:00'":                     "no start left",
		"once: '2035-01-01 00:00:00'":                     "can't be read with the format",
		"once: '2035-100', once_fmt: '%Y-%j'":             "can't be read with the format",
		"cron: '0 3 LW * *'":                              "is invalid",
		"hours: 0.5":                                      "nonstop",
		"hours: 1, splay: {start: 9, end: 1}":             "splay:",
		"hours: 1, skip_explicit: []":                     "has skip_explicit",
		"hours: 1, args: [a=b]":                           "as a keyword",
		"hours: 1, args: httpd":                           "args is not a list",
		"hours: 1, kwargs: {a: [!!binary aGk=]}":          "can't be carried over",
		"when: Mon 11pm, splay: {start: 3600, end: 3700}": "moves it to another day",
	} {
		if jobs, notes := convertKeys(t, keys); jobs != "" || !strings.Contains(notes, want) {
			t.Errorf("%s converts to\n%s%swant no job and the reason %q", keys, jobs, notes, want)
		}
	}
}

func TestClockChangeNotes(t *testing.T) {
	for keys, want := range map[string]bool{
		"when: 2:30am": true, "when: 3:30am": false, "cron: '*/10 2 * * *'": true, "cron: '30 2 * * *'": false,
		"once: '2027-03-28T02:30:00'": true, "once: '2027-06-28T02:30:00'": false,
	} {
		text := "schedule: {j: {function: a.b, " + keys + "}}"
		_, notes := convertSources(t, Source{Name: "p.sls", Zone: "Europe/Zurich", Text: []byte(text)})
		if strings.Contains(notes, "clock change") != want {
			t.Errorf("%s: notes = %q, want one about clock changes: %v", keys, notes, want)
		}
	}
}
