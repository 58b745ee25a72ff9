package saltschedule

import (
	"fmt"
	"strings"
	"testing"
)

func TestUnknownFunctions(t *testing.T) {
	for _, tc := range []struct {
		function      string
		master, isJob bool
		note          string
	}{
		{"state.hihgstate", false, false, "did you mean state.highstate?"},
		{"state.everything", false, false, "doesn't exist"},
		{"file.managed", false, false, "is a state, not a function"},
		{"states.apply", false, true, "did you mean state.apply?"},
		{"state.highstate", false, true, ""},
		{"status.uptime", false, true, ""},
		{"state.highstate", true, false, "is not one of Salt's runners"},
		{"state.apply", true, false, "is not one of Salt's runners"},
		{"cmd.run", true, false, "is not one of Salt's runners"},
		{"saltutil.refresh_pillar", true, false, "is not one of Salt's runners"},
		{"state.orchestarte", true, false, "did you mean state.orchestrate?"},
		{"saltutil.sync_all", true, true, "salt-run -d"},
		{"state.sls", true, true, "salt-run -d"},
		{"custom.report", true, true, "salt-run -d"},
	} {
		text := "schedule: {j: {function: " + tc.function + ", hours: 1}}"
		jobs, notes := convertSources(t, Source{Name: "a", Targets: "salt-1", Master: tc.master, Text: []byte(text)})
		if (jobs != "") != tc.isJob || !containsOrBothEmpty(notes, tc.note) {
			t.Errorf("%+v: got\n%s%s", tc, jobs, notes)
		}
	}
}

func TestNotesOnCalls(t *testing.T) {
	for call, note := range map[string]string{
		"cmd.run, args: [a], kwargs: {timeout: 2}":        "also kills the processes",
		"cmd.script, args: [a], kwargs: {timeout: 2}":     "set the job's timeout",
		"cmd.run, args: [a], kwargs: {hide_output: True}": "output is stored",
		"a.b, args: ['sdb://vault/x']":                    "passes them as text",
		"cmd.run, args: [a], kwargs: {shell: powershell}": "for Windows",
		"cmd.powershell, args: [a]":                       "for Windows",
		"chocolatey.upgrade, args: [a]":                   "for Windows",
		"schedule.disable_job, args: [a]":                 "no effect on jobs",
		"cmd.run, args: [mysqldump -uroot -pX db]":        "may be secret",
		"shadow.set_password, args: [root, X]":            "may be secret",
		"cmd.run, args: ['curl -s -u a:b c']":             "may be secret",
		"a.b, kwargs: {h: {Authorization: x}}":            "may be secret",
		"a.b, kwargs: {pw: x}":                            "may be secret",
		"slack.call_hook, kwargs: {identifier: T/B/x}":    "may be secret",
		"cmd.run, args: [a], kwargs: {bg: True}":          "the job waits for it",
		"cmd.run_bg, args: [a]":                           "the job waits for it",
		"state.highstate, args: [True]":                   "where a state would change",
		"cmd.run, args: [mkdir -p /srv/mysql]":            "",
		"pkg.install, args: [powershell]":                 "",
		"a.b, kwargs: {timeout: 2}":                       "",
	} {
		jobs, notes := convertPillar(t, "schedule: {j: {hours: 1, function: "+call+"}}")
		if jobs == "" || !containsOrBothEmpty(notes, note) {
			t.Errorf("%s: got\n%s%swant a job and the note %q", call, jobs, notes, note)
		}
	}
}

func TestStateOptionsArePassedByName(t *testing.T) {
	for call, want := range map[string]string{
		"state.highstate, args: [null, True]":        "function: state.highstate\n",
		"state.sls, args: [web, False, null, False]": "function: state.sls web queue=false test=false\n",
	} {
		if jobs, _ := convertPillar(t, "schedule: {j: {hours: 1, function: "+call+"}}"); !strings.Contains(jobs, want) {
			t.Errorf("%s: got\n%swant %s", call, jobs, want)
		}
	}
}

func TestShortIntervalOnMasterIsReported(t *testing.T) {
	text := []byte("schedule: {j: {function: fileserver.update, seconds: 30}}")
	_, notes := convertSources(t, Source{Name: "a", Targets: "salt-1", Master: true, Text: text})
	if !containsOrBothEmpty(notes, "only every loop_interval") {
		t.Errorf("notes = %q, want one on loop_interval", notes)
	}
}

func TestScheduleReturnerIsReported(t *testing.T) {
	_, notes := convertPillar(t, hourlyPillar+"schedule_returner: mysql")
	if !containsOrBothEmpty(notes, returnerNote) {
		t.Errorf("notes = %q, want %q", notes, returnerNote)
	}
}

func TestStateJobsGetTimeout(t *testing.T) {
	for _, call := range []string{"state.highstate", "state.sls, args: [a]", "saltutil.runner, args: [state.orch]"} {
		text := "schedule: {j: {hours: 1, function: " + call + "}}"

		jobs, notes, err := Convert([]Source{{Name: "a", Text: []byte(text)}}, Options{})

		if len(jobs) != 1 || jobs[0].Timeout != "1h" || !strings.Contains(fmt.Sprint(notes), "a state can hang") {
			t.Errorf("%s: got %+v, %v, %v, want a timeout and a note", call, jobs, notes, err)
		}
	}
}
