package saltschedule

import (
	"strings"
	"testing"
)

const checkNote = "check that this one ran"

func TestEntriesAfterAnUnreadableValue(t *testing.T) {
	for keys, want := range map[string]int{
		"when: 3:00am UTC":                            1,
		"cron: ['0 3 * * *']":                         1,
		"cron: ":                                      1,
		"hours: 1, splay: [10, 20]":                   1,
		"hours: 1, until: never":                      1,
		"hours: 1, after: tomorrow":                   1,
		"when: 3am, until: 17:00":                     1,
		"hours: 1, range: {start: 8am UTC, end: 9am}": 1,
		"hours: 1, range: {start: 9am, end: 8am}":     0,
		"hours: 1, until: '2020-01-01'":               0,
		"hours: 1, enabled: False":                    0,
	} {
		jobs, notes := convertPillar(t,
			"schedule: {before: "+hourly+", bad: {function: a.b, "+keys+"}, after: "+hourly+"}")
		if strings.Count(jobs, "schedule:") != 2 || strings.Count(notes, checkNote) != want ||
			strings.Count(notes, "after: Salt's scheduler may fail on bad") != want {
			t.Errorf("%s: got\n%s%swant 2 jobs and %d notes", keys, jobs, notes, want)
		}
	}
}

func TestBlockerInAnotherFile(t *testing.T) {
	for _, blocker := range []string{
		"schedule: {bad: {function: a.b, when: 17:00}}",
		"schedule: {bad: {function: a.b, hours: 1, until: never}}",
		"schedule: {bad: 5}",
		"bad: {schedule.present: [function: a.b, when: 17:00]}",
	} {
		for targets, want := range map[string]int{"": 1, "G@os:Debian": 1, "db-*": 0} {
			jobs, notes := convertSources(t, Source{Name: "a.sls", Targets: "web-*", Text: []byte(hourlyState)},
				Source{Name: "b.sls", Targets: targets, Text: []byte(blocker)})
			if jobs == "" || strings.Count(notes, checkNote) != want {
				t.Errorf("%s=%s: got\n%s%swant a job and %d notes", targets, blocker, jobs, notes, want)
			}
		}
	}
}
