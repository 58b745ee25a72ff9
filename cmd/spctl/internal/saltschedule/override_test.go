package saltschedule

import (
	"strings"
	"testing"
)

const (
	hourlyPillar = "schedule: {j: " + hourly + "}\n"
	hourlyState  = "id: {schedule.present: [name: j, function: a.b, hours: 1]}\n"
)

func TestOverridesFromAnotherFile(t *testing.T) {
	const disabled, daily = "schedule: {j: {enabled: False}}", "schedule: {j: {function: a.b, days: 1}}"
	for _, tc := range []struct {
		first, targets, second string
		jobs                   int
		note                   string
	}{
		{hourlyPillar, "web-*", disabled, 0, "a.sls: j: b.sls disables it"},
		{hourlyPillar, "G@os:Debian", disabled, 0, "b.sls disables it"},
		{hourlyPillar, "web-1", disabled, 0, "b.sls disables it"},
		{hourlyPillar, "db-*,web", disabled, 1, "b.sls: j: is disabled"},
		{hourlyPillar, "", "schedule: {j: {hours: 2}}", 0, "b.sls defines a part of it"},
		{hourlyPillar, "", "schedule: {j: ~}", 0, "b.sls replaces it"},
		{hourlyPillar, "", "schedule: {enabled: False}", 0, "b.sls disables the whole schedule"},
		{hourlyPillar, "", "minion_blackout: True", 0, "b.sls sets minion_blackout"},
		{hourlyPillar, "", "j: schedule.absent", 0, "b.sls has a schedule.absent state"},
		{hourlyPillar, "web-*", daily, 0, "b.sls: j: a.sls defines it differently"},
		{hourlyPillar, "*-1", daily, 2, "will run both jobs"},
		{hourlyPillar, "db-*", daily, 2, ""},
		{hourlyPillar, "", `{"web-1": {"schedule": {"j": {"enabled": false}}}}`, 1, "b.sls: j: is disabled"},
		{hourlyState, "", "extend: {id: {schedule.present: [enabled: False]}}", 0, "b.sls changes it with extend"},
		{hourlyState, "", "exclude: [sls: a]", 0, "b.sls excludes it"},
		{hourlyState, "", "exclude: [sls: c, id: k]", 1, "has no schedule"},
	} {
		jobs, notes := convertSources(t, Source{Name: "a.sls", Targets: "web-*", Text: []byte(tc.first)},
			Source{Name: "b.sls", Targets: tc.targets, Text: []byte(tc.second)})
		if strings.Count(jobs, "schedule:") != tc.jobs || !containsOrBothEmpty(notes, tc.note) {
			t.Errorf("%s=%s: got\n%s%swant %d jobs and %q", tc.targets, tc.second, jobs, notes, tc.jobs, tc.note)
		}
	}
}

func TestOverridesInTheSameFile(t *testing.T) {
	for text, note := range map[string]string{
		hourlyState + "extend: {id: {schedule.present: [enabled: False]}}":       "changes it with extend",
		hourlyState + "exclude: [id: id]":                                        "excludes it",
		hourlyState + "x: {schedule.absent: [names: [j, zz]]}":                   "j: has a schedule.absent state",
		hourlyState + "x: {schedule.absent: [names: [j: [persist: True]]]}":      "j: has a schedule.absent state",
		hourlyPillar + "minion_blackout: True":                                   "sets minion_blackout",
		hourlyPillar + "minion_blackout: True\nminion_blackout_whitelist: [a.b]": "",
	} {
		jobs, notes := convertPillar(t, text)
		if (jobs == "") == (note == "") || !containsOrBothEmpty(notes, note) {
			t.Errorf("%s: got\n%s%swant either a job or the note %q", text, jobs, notes, note)
		}
	}
}

func TestOverrideCheckAddsNoNotes(t *testing.T) {
	_, notes := convertPillar(t, "schedule: {j: {function: a.b, hours: 1, when: 1am}}")
	if strings.Count(notes, "Salt ignores") != 1 {
		t.Errorf("want one note on when; got\n%s", notes)
	}
}

func TestInheritedKeysOfAnotherFile(t *testing.T) {
	const skip, splay = "schedule: {skip_during_range: {start: 7pm, end: 11pm}}", "schedule: {splay: 60}"
	for _, tc := range []struct {
		first, targets, second string
		warned                 bool
	}{
		{hourlyPillar, "", skip, true},
		{hourlyState, "web-1", splay, true},
		{"schedule: {splay: 30, j: " + hourly + "}", "", splay, true},
		{"schedule: {splay: 60, j: " + hourly + "}", "", splay, false},
		{"schedule: {j: {function: a.b, hours: 1, splay: 30}}", "", splay, false},
		{hourlyPillar, "db-*", skip, false},
	} {
		jobs, notes := convertSources(t, Source{Name: "a.sls", Targets: "web-*", Text: []byte(tc.first)},
			Source{Name: "b.sls", Targets: tc.targets, Text: []byte(tc.second)})
		if jobs == "" || strings.Contains(notes, "j: b.sls sets") != tc.warned ||
			!strings.Contains(notes, "but the import doesn't") {
			t.Errorf("%+v: got\n%s%s", tc, jobs, notes)
		}
	}
}

func TestDropInFileReplacesTheMainSchedule(t *testing.T) {
	for name, want := range map[string]int{"etc/minion.d/a.conf": 1, "etc/master.d/a.conf": 2, "minion.d/a.conf": 2} {
		jobs, notes := convertSources(t, Source{Name: "./etc/minion", Rendered: true, Text: []byte(hourlyPillar)},
			Source{Name: name, Rendered: true, Text: []byte("schedule: {k: " + hourly + "}")})
		if strings.Count(jobs, "schedule:") != want || strings.Contains(notes, "replaces this file's") != (want == 1) {
			t.Errorf("%s: got\n%s%swant %d jobs", name, jobs, notes, want)
		}
	}
}
