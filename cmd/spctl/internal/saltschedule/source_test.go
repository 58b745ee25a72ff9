package saltschedule

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
)

const (
	hourly     = "{function: a.b, hours: 1}"
	hourlyJSON = `{"function": "a.b", "hours": 1}`
)

func TestSourceForms(t *testing.T) {
	const braces = `{"j": {"function": "cmd.run", "args": ["echo {{.Names}}"], "hours": 1}}`
	const listed = `"schedule:\n  j: {function: cmd.run, args: ['echo {{.Names}}'], hours: 1, ` +
		`enabled: true, saved: `
	for _, tc := range []struct{ name, text, job, note string }{
		{"braces in a response", `{"a": ` + braces + `}`, "echo {{.Names}}", ""},
		{"braces in a response as YAML", `a: ` + listed + `true}"`, "echo {{.Names}}", ""},
		{"braces in a pillar", "schedule: " + braces, "", "is a template"},
		{"braces in a nested pillar", "app:\n  schedule: " + braces, "", "is a template"},
		{"several documents", `{"b": ` + listed + "true}\"}\n" + `{"a": ` + listed + `false}"}`, "- a\n    - b", ""},
		{"salt-call's output", `{"local": ` + braces + `}`, "targets: web-*", ""},
		{"merge key", "d: &d {hours: 1}\nschedule: {j: {<<: *d, function: a.b}}", "'0 * * * *'", ""},
		{"whole schedule off", "schedule: {enabled: off, j: " + hourly + "}", "", "whole schedule is disabled"},
		{"whole schedule's splay", "schedule: {splay: 900, j: {function: a.b, when: 1am}}", "splay: 15m", ""},
		{
			"whole schedule's range", "schedule: {skip_during_range: {start: 9am, end: 5pm}, j: " + hourly + "}",
			"'0 0-8,17-23 * * *'", "",
		},
		{"after a faulty entry", "schedule: {z: {function: a.b, when: 17:00}, j: " + hourly + "}", "", "it restarts"},
		{"before a faulty entry", "schedule: {j: " + hourly + ", a: 5}", "j:", "a: is not a mapping"},
		{"beside a faulty entry", `{"web-1": {"a": 5, "j": ` + hourlyJSON + "}}", "j:", "check that this one ran"},
		{
			"state", "schedule:\n  schedule.present: [function: a.b, hours: 1, job_args: [c], job_kwargs: {d: 1}]",
			"function: a.b c d=1\n", "",
		},
		{"state in long form", "id: {schedule: [present, name: j, function: a.b, days: 1]}", "\nj:", ""},
		{"state with args", "j: {schedule.present: [function: a.b, days: 1, args: [c]]}", "a.b\n", "ignores args"},
		{"conditional state", "j: {schedule.present: [function: a.b, days: 1, onlyif: c]}", "", "depends on onlyif"},
		{"refused state", "j: {schedule.present: [function: a.b, days: 1, when: 1am]}", "", "refuses"},
		{
			"disabled state", "j: {schedule.present: [function: a.b, days: 1]}\nk: {schedule.disabled: [name: j]}",
			"", "has a schedule.disabled state",
		},
		{"sorted keys", `a: "schedule: {j: {function: a.b, hours: 1, args: [{c: 1, d: 2}]}}"`, "j:", "sorted the keys"},
		{"two documents", hourlyPillar + "---\na: 1", "", "has 2 documents"},
		{"no Jinja renderer", "#!yaml\nschedule: " + braces, "echo {{.Names}}", ""},
		{"Jinja renderer", "#!jinja|yaml\nschedule: " + braces, "", "is a template"},
		{"include", hourlyPillar + "include: [more]", "j:", `includes ["more"]`},
		{"user's entry with underscores", "schedule: {__backup: " + hourly + "}", "\n__backup:", ""},
		{"Salt's own entry", "schedule: {__master_alive_salt-1: " + hourly + "}", "", ""},
		{"section's name", "schedule: {saltpeter_config: " + hourly + "}", "\nsalt-saltpeter_config:", ""},
		{"negative interval", "schedule: {j: {function: a.b, minutes: -5}}", "", "has a negative interval"},
		{"other pillar", "salt: {minion: {a: 1}}", "", `salt: has no schedule: {"minion": {"a": 1}}`},
		{"error from Salt", "web-1: Passed invalid arguments", "", "has no schedule in its response: Passed"},
		{
			"runas", "schedule: {j: {function: cmd.run, args: [a], kwargs: {runas: app}, hours: 1}}",
			"user: app", "login profile of app",
		},
		{
			"orchestration", "worker_threads: 5\nschedule: {j: {function: state.orch, args: [a], hours: 1}}",
			"salt-run state.orch a", "prints diffs",
		},
		{"empty value", "a:", "", "a: has no schedule\n"},
		{"timeout", hourlyPillar, "timeout: 0 # no limit, as before the import\n", ""},
		{"other states", "nginx: {pkg.installed: []}", "", "nginx: has no schedule"},
	} {
		jobs, notes := convertPillar(t, tc.text)
		if !containsOrBothEmpty(jobs, tc.job) || !containsOrBothEmpty(notes, tc.note) {
			t.Errorf("%s: got\n%s%swant the job %q and the note %q", tc.name, jobs, notes, tc.job, tc.note)
		}
	}
}

func containsOrBothEmpty(text, part string) bool {
	return strings.Contains(text, part) && (text == "") == (part == "")
}

func TestUnreadableTextIsAnError(t *testing.T) {
	for _, text := range []string{"a: [", `{"a": {}} ERROR`, "some words", "a: 1\na: 2", "a: &a [*a]"} {
		if _, _, err := Convert([]Source{{Name: "p.sls", Text: []byte(text)}}, Options{}); err == nil {
			t.Errorf("%q: got no error, want one", text)
		}
	}
}

func TestTargets(t *testing.T) {
	for _, tc := range []struct {
		targets []string
		want    string
	}{
		{[]string{"web-*", "db-*"}, "db-* or web-*\n  target_type: compound"},
		{[]string{"web-1,db-1"}, "- db-1\n    - web-1\n  target_type: list"},
		{[]string{"G@os:Debian"}, "G@os:Debian\n  target_type: compound"},
		{[]string{"web-* and not web-1", "db-1"}, "db-1 or ( web-* and not web-1 )\n  target_type: compound"},
		{[]string{"web-*", ""}, "targets: '*'\n  function"},
	} {
		var sources []Source
		for _, targets := range tc.targets {
			sources = append(sources, Source{Targets: targets, Text: []byte("schedule: {j: " + hourly + "}")})
		}
		if jobs, _ := convertSources(t, sources...); !strings.Contains(jobs, tc.want) {
			t.Errorf("%q converts to\n%swant %s", tc.targets, jobs, tc.want)
		}
	}
}

func TestRunners(t *testing.T) {
	const schedule = "schedule: {o: {function: state.orchestrate, args: [orch.x], hours: 1}}"
	const job = "'0 * * * *'\n  targets: salt-1\n  command: salt-run state.orchestrate orch.x\n"
	for _, tc := range []struct {
		src       Source
		job, note string
	}{
		{Source{Targets: "salt-1", Master: true, Text: []byte(schedule)}, job, "exits with 0"},
		{Source{Targets: "salt-1", Text: []byte("worker_threads: 9\n" + schedule)}, job, "exits with 0"},
		{Source{Master: true, Text: []byte(schedule)}, "", "must not run on all machines"},
		{Source{Text: []byte(schedule)}, "", "looks like a runner"},
		{Source{Targets: "a", Text: []byte(schedule)}, "function: state.orchestrate", "looks like a runner"},
	} {
		tc.src.Name = "file"
		jobs, notes := convertSources(t, tc.src)
		if !containsOrBothEmpty(jobs, tc.job) || !strings.Contains(notes, tc.note) {
			t.Errorf("%+v converts to\n%s%swant the job %q and the note %q", tc.src, jobs, notes, tc.job, tc.note)
		}
	}
}

func TestMappingArgumentsKeepTheirOrder(t *testing.T) {
	const steps = `{"stop": 1, "migrate": 2, "begin": 3}`
	for _, text := range []string{
		"schedule: {j: {function: a.b, hours: 1, args: [{stop: 1, migrate: 2, begin: 3}]}}",
		"schedule: {j: {function: a.b, hours: 1, args: [{migrate: 2, <<: {begin: 0, stop: 1}, begin: 3}]}}",
		`{"web-1": {"j": {"function": "a.b", "hours": 1, "kwargs": {"pillar": {"steps": ` + steps + `}}}}}`,
	} {
		if jobs, notes := convertPillar(t, text); !strings.Contains(jobs, steps) {
			t.Errorf("%s converts to\n%s%swant %s", text, jobs, notes, steps)
		}
	}
}

func TestByteOrderMarks(t *testing.T) {
	const text = "\ufeff" + `{"a": {"é": {"function": "a.b", "hours": 1}}}` + "\r\n" + `{"b": {}}`
	var little, big []byte
	for _, r := range text {
		little = binary.LittleEndian.AppendUint16(little, uint16(r))
		big = binary.BigEndian.AppendUint16(big, uint16(r))
	}
	for _, encoded := range []string{text, string(little), string(big)} {
		if jobs, notes := convertPillar(t, encoded); !strings.Contains(jobs, "\né:") || notes != "" {
			t.Errorf("%q converts to\n%s%swant the job é", encoded, jobs, notes)
		}
	}
}

func TestEntriesOutsideTheScheduleKey(t *testing.T) {
	const misplaced = `j: is not below a top-level "schedule" key`
	const listed = "{function: a.b, hours: 1, name: j, enabled: true}"
	for _, tc := range []struct {
		text      string
		saltFile  bool
		job, note string
	}{
		{"j: " + hourly, false, "", misplaced},
		{"schedule:\nj: " + hourly, false, "", misplaced},
		{"schedule: " + hourly, false, "", "schedule: is not below"},
		{"salt: {schedule: {j: " + hourly + "}}", true, "", "salt: " + misplaced},
		{"web-1: {schedule: {j: " + hourly + "}}", false, "", "a minion in the output of pillar.items"},
		{"schedule: [j: " + hourly + "]", true, "", "schedule: is a list, so Salt runs none"},
		{"schedule: [" + hourly + "]", false, "", "schedule: is a list, so Salt runs none"},
		{`{"web-1": {"schedule": {"j": {"function": "**********", "hours": 1}}}}`, false, "", "values are masked"},
		{`{"web-1": {"minion_blackout": true, "schedule": {"j": ` + hourlyJSON + "}}}", false, "", "minion_blackout"},
		{"Schedule: {j: " + hourly + "}", false, "", "Schedule: " + misplaced},
		{"local: {j: " + hourly + "}", false, "", "local: " + misplaced},
		{"schedules: {j: " + listed + "}", true, "", "schedules: " + misplaced},
		{"#!json\n" + `{"schedules": {"j": ` + hourlyJSON + "}}", false, "", "schedules: " + misplaced},
		{"password: hunter2", true, "", "password: is not a top-level \"schedule\" key\n"},
		{"web-1: {schedule: {j: " + listed + "}}", false, "targets: web-1", ""},
		{"j: " + listed, false, "targets: web-*", ""},
		{`{"web-1": "schedule: {j: ` + hourly + `}"}`, true, "targets: web-1", ""},
	} {
		jobs, notes := convertSources(t,
			Source{Name: "file", Targets: "web-*", Text: []byte(tc.text), SaltFile: tc.saltFile})
		if !containsOrBothEmpty(jobs, tc.job) || !containsOrBothEmpty(notes, tc.note) {
			t.Errorf("%s: got\n%s%swant the job %q and the note %q", tc.text, jobs, notes, tc.job, tc.note)
		}
	}
}

func TestUTF16PillarIsLeftOut(t *testing.T) {
	var text []byte
	for _, r := range "\ufeff" + hourlyPillar {
		text = binary.LittleEndian.AppendUint16(text, uint16(r))
	}
	if jobs, notes := convertPillar(t, string(text)); jobs != "" || !strings.Contains(notes, "is UTF-16") {
		t.Errorf("got\n%s%swant only a note on UTF-16", jobs, notes)
	}
}

func TestRenderers(t *testing.T) {
	const pgp = `{function: a.b, hours: 1, args: ["-----BEGIN PGP MESSAGE-----\nhF4D\n-----END PGP MESSAGE-----"]}`
	for _, tc := range []struct{ text, job, note string }{
		{"#!yaml|gpg\nschedule: {j: " + pgp + "}", "", "j: has an encrypted value"},
		{"#!jinja | yaml | gpg\r\nschedule: {j: " + hourly + ", k: " + pgp + "}", "\nj:", "k: has an encrypted value"},
		{"schedule: {j: {function: a.b, hours: 1, kwargs: {a: ['NACL[eA==]']}}}", "", "has an encrypted value"},
		{"#!py\ndef run():\n  return {}", "", `needs the renderer "py"`},
		{"#!mako|yaml\n" + hourlyPillar, "", `needs the renderer "mako|yaml"`},
		{"#!yaml|pass\n" + hourlyPillar, "", "needs the renderer"},
		{"#!jinja\n" + hourlyPillar, "", "needs the renderer"},
		{"#!json\n" + hourlyPillar, "", "is not JSON"},
		{"#!json\n" + `{"schedule": {"j": ` + hourlyJSON + "}}", "\nj:", ""},
		{"#!yaml_jinja\n" + hourlyPillar + "a: '{{ b }}'", "", "is a template"},
		{"#!/usr/bin/env salt\n" + hourlyPillar, "\nj:", ""},
	} {
		jobs, notes := convertPillar(t, tc.text)
		if !containsOrBothEmpty(jobs, tc.job) || !containsOrBothEmpty(notes, tc.note) {
			t.Errorf("%s: got\n%s%swant the job %q and the note %q", tc.text, jobs, notes, tc.job, tc.note)
		}
	}
}

func TestChangesByScheduleList(t *testing.T) {
	const entry = `{"j": {"function": "a.b", "hours": 1, `
	for _, tc := range []struct{ response, job, note string }{
		{entry + `"kwargs": {"pillar": {"ports": {"80": "http"}}}}}`, "\nj:", `if "80" in its arguments had no quotes`},
		{entry + `"args": [[{"true": 1}]]}}`, "\nj:", `if "true" in its arguments`},
		{entry + `"args": [{"080": "80"}]}}`, "\nj:", ""},
		{`"schedule: {j: {function: a.b, hours: 1, args: [{80: http}]}}"`, `{80: "http"}`, ""},
		{entry + `"enabled": false}}`, "", "unless it has enabled: 'false' in quotes"},
		{`"schedule: {j: {function: a.b, hours: 1, saved: false}}"`, "", "j: is disabled (on web-1)\n"},
		{`"Passed invalid arguments to schedule.list: argument of type 'int' is not iterable"`, "", "splay: 30"},
	} {
		jobs, notes := convertPillar(t, `{"web-1": `+tc.response+"}")
		if !containsOrBothEmpty(jobs, tc.job) || !containsOrBothEmpty(notes, tc.note) {
			t.Errorf("%s: got\n%s%swant the job %q and the note %q", tc.response, jobs, notes, tc.job, tc.note)
		}
	}
}

func TestAllMachinesNoteSurvivesMerging(t *testing.T) {
	_, notes, err := Convert(
		[]Source{{Targets: "web-*", Text: []byte(hourlyPillar)}, {Text: []byte(hourlyPillar)}}, Options{})
	if err != nil || !strings.Contains(fmt.Sprint(notes), "will run on all machines") {
		t.Errorf("got %v, %v; want a note on all machines", notes, err)
	}
}

func TestGrainWithoutPrefixGetsAHint(t *testing.T) {
	for targets, want := range map[string]string{"os:Debian": "write G@os:Debian", "G@os:Debian": ""} {
		_, notes := convertSources(t, Source{Name: "p.sls", Targets: targets, Text: []byte(hourlyPillar)})
		if !containsOrBothEmpty(notes, want) {
			t.Errorf("%s: notes = %q, want %q", targets, notes, want)
		}
	}
}

func TestNamedTimes(t *testing.T) {
	const schedule = "schedule: {j: {function: a.b, when: [lunch, 6pm]}, k: " + hourly + "}\n"
	const pillarJSON = `{"whens": {"lunch": "1pm"}, "schedule": {"j": {"function": "a.b", "when": ["lunch", "6pm"]}}}`
	const resolved, unknown = `j: whens defines "lunch" as "1pm"`, `j: when: "lunch" is not a time`
	for _, tc := range []struct {
		text     string
		isConfig bool
		note     string
	}{
		{schedule + "whens: {lunch: 1pm}", false, resolved},
		{schedule + "grains: {whens: {lunch: 1pm}}", true, resolved},
		{`{"a": ` + pillarJSON + `, "b": ` + pillarJSON + "}", false, resolved},
		{schedule + "whens: {lunch: 1pm}", true, unknown},
		{schedule + "grains: {whens: {lunch: 1pm}}", false, unknown},
	} {
		jobs, notes := convertSources(t, Source{Name: "a", Text: []byte(tc.text), Rendered: tc.isConfig})
		if strings.Contains(jobs, "'0 13,18 * * *'") != (tc.note == resolved) ||
			strings.Count(notes, tc.note) != 1 || strings.Contains(notes, "may fail") {
			t.Errorf("%+v: got\n%s%s", tc, jobs, notes)
		}
	}
}
