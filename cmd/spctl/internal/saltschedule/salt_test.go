package saltschedule

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
	"github.com/syscollective/saltpeter/config"
)

// convertPillar converts text and returns the jobs as YAML and the notes as lines. It also checks that the YAML is a
// valid configuration.
func convertPillar(t *testing.T, text string) (jobs, notes string) {
	t.Helper()
	return convertSources(t, Source{Name: "p.sls", Targets: "web-*", Text: []byte(text)})
}

// convertSources is like convertPillar. The notes omit those about the whole import.
func convertSources(t *testing.T, sources ...Source) (jobs, notes string) {
	t.Helper()
	jobList, noteList, err := Convert(sources, Options{Today: time.Date(2026, 12, 23, 0, 0, 0, 0, time.UTC)})
	if err != nil {
		t.Fatal(err)
	}
	yaml, err := crontab.EncodeYAML(jobList)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range noteList {
		if n.Source != "" {
			notes += n.String() + "\n"
		}
	}
	if r := config.Parse([]config.File{{Name: "a.yaml", Data: yaml}}); len(jobList) > 0 && !r.OK() {
		t.Errorf("%s\nconverts to an invalid configuration: %s\n%s", sources[0].Text, r, yaml)
	}
	return string(yaml), notes
}

func TestConvertSchedules(t *testing.T) {
	for job, want := range map[string]string{
		"seconds: 10":                "'*/10 * * * * *'",
		"minutes: 30":                "'*/30 * * * *'",
		"seconds: 1800":              "'*/30 * * * *'",
		"minutes: 30, seconds: 1800": "'0 * * * *'",
		"hours: 1":                   "'0 * * * *'",
		"hours: 6":                   "'0 */6 * * *'",
		"days: 1":                    "'0 0 * * *'",
		"days: 3":                    "every: 3 days from 2026-12-23",
		"minutes: 50":                "'0 * * * *'",
		"hours: 36":                  "every: 2 days from",
		"cron: '*/15 * * * *'":       "'*/15 * * * *'",
		"cron: '0 3 1 * 5'":          "day_match: or",
		"cron: '0 3 * * 1 30'":       "'30 0 3 * * 1'",
		"when: '5:00pm'":             "'0 17 * * *'",
		"when: ['5:00pm', '8:00am']": "'0 8,17 * * *'",
		"when: 'Monday 17:30'":       "'30 17 * * mon'",
		"once: 2027-04-22T20:21:00":  "'0 21 20 22 4 * 2027'",
		"minutes: 30, range: {start: 8:00am, end: 5:00pm}":              "'*/30 8-16 * * *'",
		"hours: 4, range: {start: 8:00am, end: 5:00pm}":                 "'0 8,12,16 * * *'",
		"minutes: 30, skip_during_range: {start: 8:00am, end: 5:00pm}":  "'*/30 0-7,17-23 * * *'",
		"minutes: 5, range: {start: 8:00am, end: 5:00pm, invert: True}": "'*/5 0-7,17-23 * * *'",
		"minutes: 5, splay: {start: 10, end: 90}":                       "splay: 1m30s",
		"hours: 1, splay: 600":                                          "splay: 10m",
	} {
		jobs, notes := convertPillar(t, "schedule: {j: {function: test.ping, "+job+"}}")
		if !strings.Contains(jobs, want) {
			t.Errorf("%s converts to\n%s%swant %s", job, jobs, notes, want)
		}
	}
}

func TestConvertCommands(t *testing.T) {
	for _, tc := range []struct{ job, want string }{
		{"function: state.apply", "function: state.apply\n  overlap: machine\n"},
		{
			"function: state.sls, args: [httpd, 'yes', '12', 3], kwargs: {test: True, saltenv: dev}",
			`state.sls httpd '"yes"' '"12"' 3 saltenv=dev test=true`,
		},
		{"function: state.apply, kwargs: {pillar: {a: [1, b]}}", `pillar={"a": [1, "b"]}`},
		{"function: cmd.run, args: ['df -h | mail root']", "command: df -h | mail root\n"},
		{
			"function: cmd.run, args: [x], kwargs: {runas: www, cwd: /srv, env: {A: 1}}",
			"user: www\n  cwd: /srv\n  env:\n    A: \"1\"\n",
		},
		{
			"function: cmd.run, args: [x], kwargs: {stdin: y}",
			"function: cmd.run cmd=x stdin=y\n",
		},
		{`function: test.arg, args: ["it's", $HOME]`, `test.arg '"it'\''s"' '"$HOME"'`},
		{"function: state.apply, kwargs: {test: no, queue: True}", "function: state.apply test=false\n"},
		{"function: state.apply, kwargs: {queue: 5}", "function: state.apply queue=5\n"},
		{"fun: file.set_mode, args: [/etc/a, 0640, 1.0, 17:00]", "function: file.set_mode /etc/a 640 1.0 1020\n"},
		{"function: a.b, args: [2026-01-01, -1]", `function: a.b -- '"2026-01-01"' -1`},
		{"function: a.b, kwargs: {c: '#ops', d: 'a #b'}", `function: a.b 'c=#ops' 'd="a \x23b"'`},
		{`function: a.b, args: ["a\nb", None, ~]`, `function: a.b '"a\nb"' '"None"' null`},
		{"function: cmd.run, args: [LANG=C sort]", "command: LANG=C sort\n"},
		{"function: cmd.run, args: [LANG=C sort], kwargs: {timeout: 0.5}", `cmd.run 'cmd="LANG=C sort"' timeout=0.5`},
		{"function: cmd.run, args: [x], kwargs: {timeout: 90}", "command: x\n  overlap: machine\n  timeout: 1m30s\n"},
		{"function: cmd.run, args: [x], kwargs: {timeout: 86400000}", "timeout: 1000d\n"},
		{"function: cmd.run, args: [x], kwargs: {timeout: null}", "command: x\n  overlap: machine\n  timeout: 0 "},
		{"function: cmd.run, args: [x], kwargs: {shell: /bin/sh, stateful: False}", "command: x\n"},
		{"function: cmd.run, args: [x], kwargs: {env: {A: yes}}", `env={"A": true}`},
		{"function: cmd.run, args: [x], kwargs: {env: {A: ~/bin}}", `env={"A": "~/bin"}`},
	} {
		jobs, notes := convertPillar(t, "schedule: {j: {minutes: 1, "+tc.job+"}}")
		if !strings.Contains(jobs, tc.want) {
			t.Errorf("%s converts to\n%s%swant %s", tc.job, jobs, notes, tc.want)
		}
	}
}

func TestConvertDescription(t *testing.T) {
	for _, keys := range []string{"description: Tidies up", "metadata: {description: Tidies up, team: ops}"} {
		jobs, notes := convertPillar(t, "schedule: {j: {function: a.b, minutes: 1, "+keys+"}}")
		if !strings.Contains(jobs, "\n  description: Tidies up\n") || strings.Contains(notes, "description") {
			t.Errorf("%s: the description was not carried over:\n%s%s", keys, jobs, notes)
		}
	}
}

// Anything that can't be converted, or that behaves differently afterward, is reported in a note.
func TestConvertNotes(t *testing.T) {
	for _, tc := range []struct{ text, want string }{
		{"schedule: {j: {function: a.b, minutes: 50}}", "ran every 50m; the closest regular schedule runs every 1h"},
		{"schedule: {j: {function: a.b, minutes: 1, enabled: False}}", "j: is disabled"},
		{"schedule: {j: {function: a.b}}", "has no time"},
		{"schedule: {j: {function: [a.b, c.d], minutes: 1}}", "has no function, or several"},
		{"schedule: {j: {function: a.b, when: tomorrow}}", "is not a time in a form"},
		{"schedule: {j: {function: a.b, cron: '61 * * * *'}}", "61"},
		{"schedule: {j: {function: a.b, minutes: 1, run_on_start: True, maxrunning: 3, magic: 1}}", "systemd unit"},
		{"schedule: {j: {function: a.b, minutes: 1, range: {start: 8:00am, end: 7:00am}}}", "doesn't end after"},
		{"schedule: {}\n# {{ grains.os }}", "is a template ({{ in line 2)"},
		{"schedule: {j: {function: a.b, hours: 1.5}}", "Salt reads hours: 1.5 as 1,"},
		{"schedule: {j: {function: a.b, hours: 1, Enabled: False}}", "only enabled: False disables"},
		{"schedule: {j: {function: a.b, hours: 1, return_job: False}}", "but Saltpeter stores it"},
		{"schedule: {j: {function: cmd.run hunter2, hours: 1}}", `more words after "cmd.run", so`},
		{"schedule: {j: {function: a.b, hours: 1, args: [{__kwarg__: 1}]}}", "j: an argument with __kwarg__"},
		{"schedule: {j: {function: a.b, when: tea time}}", "a name from whens"},
		{"schedule: {j: {function: cmd.run, args: [a], kwargs: {timeout: '9'}, days: 1}}", "its timeout is text"},
		{"schedule: {j: {function: cmd.run, args: [a], kwargs: {shell: True}, days: 1}}", "its shell is True"},
		{`{"web-1": {"schedule": {"j": {"hours": 1, "name": "j", "enabled": true}}}}`, "hides fun and func"},
		{"schedule: {j: {function: a.b, hours: 1, job_args: [c]}}", "Salt ignores job_args, and so does the job\n"},
		{"schedule: {j: {function: state.apply, hours: 1, test: True}}", "applies its changes for real"},
		{"schedule: {j: {function: a.b, hours: 1, test: True, kwargs: {test: True}}}", "test, and so does the job\n"},
		{
			"schedule: {j: {function: a.b, cron: '0 3 * * *', skip_during_range: {start: 2am, end: 4am}, " +
				"run_after_skip_range: True}}",
			"Salt runs it when the range ends",
		},
		{"web-1: Minion did not return", "web-1: has no schedule"},
	} {
		_, notes := convertPillar(t, tc.text)
		if !strings.Contains(notes, tc.want) {
			t.Errorf("%s: notes =\n%s, want %q", tc.text, notes, tc.want)
		}
	}
}

// Minions with identical entries share a job, whichever format schedule.list used for its response. Salt's internal
// jobs are not converted.
func TestConvertMergesIdenticalEntries(t *testing.T) {
	const sharedSchedule = `"schedule": {"patch": {"function": "state.apply", "hours": 1, "name": "patch"}, ` +
		`"__mine_interval": {"function": "mine.update", "minutes": 60}}`
	jobs, notes := convertPillar(t, `{"web-2": {`+sharedSchedule+`}, `+
		`"web-1": "schedule:\n  patch:\n    function: state.apply\n    hours: 1\n    name: patch\n", `+
		`"web-3": {"schedule": {"patch": {"function": "state.apply", "hours": 2}}}, "web-4": {"schedule": {}},
		"web-5": {}, "web-6": {"enabled": true}, `+
		`"web-7": {"enabled": false, "patch": {"function": "a.b", "hours": 3}}, `+
		`"web-8": {"patch": {"function": "state.apply", "hours": 2}}}`)
	if strings.Count(jobs, "schedule:") != 2 || !strings.Contains(jobs, "targets:\n    - web-1\n    - web-2\n") ||
		!strings.Contains(jobs, "patch-2:") || !strings.Contains(jobs, "- web-8") ||
		notes != "p.sls: web-7: the whole schedule is disabled\n" {
		t.Errorf("want 2 jobs, web-1 and web-2 merged, and a note on web-7; got\n%s\n%s", jobs, notes)
	}
}

// testdata/schedule.list.json is the output of Salt 3007.14 for a minion with a schedule in its configuration:
//
//	salt '*' schedule.list return_yaml=False show_all=True --out=json --static
func TestConvertRealScheduleList(t *testing.T) {
	text, err := os.ReadFile("testdata/schedule.list.json")
	if err != nil {
		t.Fatal(err)
	}
	jobs, notes := convertPillar(t, string(text))
	for name, want := range map[string]string{
		"disk": "schedule: '*/2 * * * *'\n  targets: web-1\n  command: df -h / | tail -1\n  user: nobody\n" +
			"  env:\n    LC_ALL: C\n",
		"highstate": "schedule: '*/30 * * * *'\n  splay: 1m\n  targets: web-1\n" +
			"  function: state.apply\n",
		"nightly": "schedule: '15 2 * * 1-5'\n  targets: web-1\n" +
			"  function: test.arg 1 '\"2\"' three 'a=[1, \"x\"]' test=true\n",
		"quiet":  "schedule: '*/10 0-7,17-23 * * *'\n",
		"spread": "schedule: '0 * * * *'\n  splay: 1m30s\n",
		"sync":   "schedule: '0 8,12,16 * * *'\n",
		"weekly": "schedule: '30 17 * * mon'\n",
	} {
		if !strings.Contains(jobs, "\n"+name+":\n  "+want) {
			t.Errorf("job %s is missing or does not start with\n %s", name, want)
		}
	}
	const want = "p.sls: dormant: is disabled, unless it has enabled: 'false' in quotes, which Salt lists alike " +
		"but runs (on web-1)\n" +
		"p.sls: disk: Salt read the login profile of nobody, but the job doesn't: check PATH\n" +
		"p.sls: disk: ran every 1m30s; the closest regular schedule runs every 2m\n" +
		"p.sls: highstate: Salt added the splay to each interval, so it ran every 30m to 31m; " +
		"the job runs every 30m\n" +
		"p.sls: spread: Salt added the splay to each interval, so it ran every 1h10s to 1h1m30s; " +
		"the job runs every 1h\n"
	if strings.Count(jobs, "schedule:") != 7 || notes != want {
		t.Errorf("want 7 jobs and the expected notes; got\n%s\n%s", jobs, notes)
	}
}

func TestSecretsGetANoteWithAnyFunctionKey(t *testing.T) {
	for _, key := range functionKeys {
		_, notes := convertPillar(t, "schedule: {j: {"+key+": shadow.set_password, hours: 1, args: [root, X]}}")
		if !strings.Contains(notes, "may be secret") {
			t.Errorf("%s: notes = %q, want a note on the secret", key, notes)
		}
	}
}

func TestSecretsGetANote(t *testing.T) {
	for arguments, want := range map[string]string{
		"args: [pg_dump], kwargs: {env: {PGPASSWORD: hunter2, A: b}}": "j: PGPASSWORD may be secret",
		"args: [x], kwargs: {env: [API_KEY: hunter2]}":                "j: API_KEY may be secret",
		"args: [mysqldump --password=hunter2]":                        "j: an argument may be secret",
		"args: ['curl https://me:hunter2@example.org']":               "j: an argument may be secret",
		"args: [sqlplus -s scott/hunter2]":                            "j: an argument may be secret",
		"args: [date], kwargs: {removekeys: True}":                    "",
		"args: [date], kwargs: {key: a}":                              "",
	} {
		_, notes := convertPillar(t, "schedule: {j: {function: cmd.run, hours: 1, "+arguments+"}}")
		if !containsOrBothEmpty(notes, want) || strings.Contains(notes, "hunter2") {
			t.Errorf("%s: notes = %q, want %q and no value", arguments, notes, want)
		}
	}
}
