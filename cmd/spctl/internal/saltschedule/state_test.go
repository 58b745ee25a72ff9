package saltschedule

import (
	"strings"
	"testing"
)

func TestStatesThatDoNotAddTheirEntry(t *testing.T) {
	const state = "j: {schedule.present: [function: a.b, hours: 1, "
	for _, tc := range []struct{ text, job, note string }{
		{state + "test: True]}", "", "has test, so schedule.present doesn't add it"},
		{state + "test: 'False']}", "", "has test"},
		{state + "test: False]}", "\nj:", ""},
		{state + "require: [a]]}", "\nj:", "only where the states in require succeeded"},
		{state + "name: '']}", "", "refuses an empty name"},
		{state + "splay: {}]}", "", "refuses a splay"},
		{state + "offline: True]}", "\nj:", "the minion's next start"},
		{"j: {schedule.present: {function: a.b, hours: 1}}", "", "are not a list"},
		{"j: {schedule.present: [{function: a.b, hours: 1}]}", "\nj:", ""},
		{hourlyState + "k: {test.nop: [onchanges_in: [schedule: id]]}", "", "names it in onchanges_in of k"},
		{hourlyState + "k: {test.nop: [onfail_in: [j]]}", "", "names it in onfail_in of k"},
		{hourlyState + "k: {test.nop: [use_in: [sls: p]]}", "", "names it in use_in of k"},
		{hourlyState + "k: {test.nop: [onchanges_in: [file: id, schedule: other]]}", "\nj:", ""},
	} {
		jobs, notes := convertPillar(t, tc.text)
		if !containsOrBothEmpty(jobs, tc.job) || !containsOrBothEmpty(notes, tc.note) {
			t.Errorf("%s: got\n%s%swant the job %q and the note %q", tc.text, jobs, notes, tc.job, tc.note)
		}
	}
}

func TestRemovalStateWithNamesGetsOneNotePerName(t *testing.T) {
	for _, function := range []string{"absent", "disabled"} {
		_, notes := convertPillar(t, "x: {schedule."+function+": [names: [a, b]]}")
		if strings.Count(notes, "has a schedule."+function+" state") != 2 || strings.Contains(notes, "x: ") {
			t.Errorf("schedule.%s: got\n%swant notes on a and b only", function, notes)
		}
	}
}

func TestRequisiteWithSeveralKeysExcludesEntry(t *testing.T) {
	for range 100 { // the result must not depend on the order of map iteration
		jobs, notes := convertPillar(t, hourlyState+"k: {test.nop: [onchanges_in: {sls: other, schedule: id}]}")
		if jobs != "" || !strings.Contains(notes, "names it in onchanges_in of k") {
			t.Fatalf("got\n%s%swant no job, and a note on onchanges_in", jobs, notes)
		}
	}
}

func TestStatesThatCallTheScheduleModule(t *testing.T) {
	for _, tc := range []struct {
		state, function string
		keepsJob        bool
	}{
		{"k: {module.run: [schedule.add: [name: i, function: a.b, hours: 1]]}", "add", true},
		{"k: {module: [run, name: schedule.add, m_name: i]}", "add", true},
		{"k: {module.wait: [schedule.disable_job: [name: j]]}", "disable_job", false},
		{"schedule.purge: {module.run: []}", "purge", false},
		{"k: {cmd.run: [name: salt-call schedule.delete j]}", "delete", false},
	} {
		jobs, notes := convertPillar(t, hourlyState+tc.state)
		if (jobs != "") != tc.keepsJob || !strings.Contains(notes, "p.sls: calls schedule."+tc.function+" in ") {
			t.Errorf("%s: got\n%s%swant a note on the call, and the job: %v", tc.state, jobs, notes, tc.keepsJob)
		}
	}
}
