package config

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// Each directory in testdata has a golden file with its problems, formatted as users see them.
func TestLoadProblemsMatchGoldenFiles(t *testing.T) {
	for _, dir := range []string{"python", "broken", "syntax", "warnings", "conflict", "templates"} {
		t.Run(dir, func(t *testing.T) {
			r := Load(filepath.Join("testdata", dir))
			assertGolden(t, filepath.Join("testdata", dir+".golden"), r.String())
			for _, p := range r.Diagnostics {
				assertValidPosition(t, dir, p)
			}
		})
	}
}

func assertGolden(t *testing.T, name, got string) {
	t.Helper()
	if *update {
		if err := os.WriteFile(name, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("output differs from golden file %s:\n%s", name, got)
	}
}

// assertValidPosition checks that a problem's source line matches the file, and that the underlined range is within
// that line.
func assertValidPosition(t *testing.T, dir string, p model.Diagnostic) {
	t.Helper()
	if p.Line == 0 {
		return
	}
	data, err := os.ReadFile(filepath.Join("testdata", dir, p.File))
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(string(data), "\n")
	if (p.Source == "" && p.Line <= len(lines) && strings.Contains(p.Path, ".env")) ||
		strings.Contains(p.Path, ".elasticsearch") {
		return // the line is omitted because it may contain a secret
	}
	if p.Line > len(lines) || strings.TrimSuffix(lines[p.Line-1], "\r") != p.Source {
		t.Errorf("%v: the line in the file does not match Source %q", p, p.Source)
	}
	if p.Col < 1 || p.Len < 1 || p.Col-1+p.Len > len(p.Source) {
		t.Errorf("%v: %d bytes from column %d are not within %q", p, p.Len, p.Col, p.Source)
	}
}

// loadYAML loads a configuration that consists of one file, x.yaml, with the given text.
func loadYAML(text string) *Result {
	return new(parseCache).load([]File{{"x.yaml", []byte(text)}}, nil)
}

// jobYAML returns a file that defines a minimal job named j, with the given extra keys.
func jobYAML(keys string) string {
	return "j:\n  schedule: '@daily'\n  command: c\n  targets: '*'\n" + indent(keys)
}

func indent(keys string) string {
	var b strings.Builder
	for line := range strings.Lines(keys) {
		b.WriteString("  " + strings.TrimSuffix(line, "\n") + "\n")
	}
	return b.String()
}

func TestJobDefaults(t *testing.T) {
	r := loadYAML(
		"saltpeter_config: {kill_grace: 3, misfire_grace: 5m, output_limit: 64KiB, default_wrapper_path: /opt/w, " +
			"default_wrapper_loglevel: debug, default_wrapper_logdir: /tmp/l, default_saltpeter_server_host: h}\n" +
			jobYAML(""))
	if !r.OK() {
		t.Fatal(r)
	}
	got := *mustFindJob(t, r, "j")
	got.AsWritten = nil
	want := model.Job{
		Name:       "j",
		Group:      "x",
		Command:    "c",
		Targets:    []string{"*"},
		TargetType: "glob",
		Timeout:    time.Hour,
		Schedule: model.Schedule{
			Sec: "0", Min: "0", Hour: "0", Dom: "*", Mon: "*", Dow: "*", Year: "*", AsWritten: "@daily",
		},
		KillGrace:       3 * time.Second,
		MisfireGrace:    5 * time.Minute,
		OutputLimit:     64 << 10,
		WaitForChildren: true,
		UseWrapper:      true,
		StartMode:       model.StartClaim,
		WrapperPath:     "/opt/w",
		WrapperLogLevel: "debug",
		WrapperLogDir:   "/tmp/l",
		ServerHost:      "h",
		Source:          "x.yaml:2",
	}
	if a, b := mustEncode(t, &got), mustEncode(t, &want); a != b {
		t.Errorf("got\n%s\nwant\n%s", a, b)
	}
}

func mustEncode(t *testing.T, j *model.Job) string {
	t.Helper()
	b, err := j.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// Each job key sets the corresponding fields of the job.
func TestJobKeys(t *testing.T) {
	tests := []struct {
		keys string
		ok   func(j *model.Job) bool
	}{
		{"user: root\ncwd: /tmp", func(j *model.Job) bool { return j.User == "root" && j.Cwd == "/tmp" }},
		{"shell: pwsh", func(j *model.Job) bool {
			return j.Shell == model.ShellPwsh && !j.UseWrapper && j.StartMode == model.StartDirect
		}},
		{"shell: /bin/bash", func(j *model.Job) bool { return j.Shell == "" && j.UseWrapper }},
		{"user: 1000", func(j *model.Job) bool { return j.User == "1000" }},
		{"timeout: 0", func(j *model.Job) bool { return j.Timeout == 0 }},
		{"timeout: 1h30m", func(j *model.Job) bool { return j.Timeout == 90*time.Minute }},
		{"timeout: 0.5", func(j *model.Job) bool { return j.Timeout == 500*time.Millisecond }},
		{"timeout: '90'", func(j *model.Job) bool { return j.Timeout == 90*time.Second }},
		{"timeout:", func(j *model.Job) bool { return j.Timeout == time.Hour }},
		{"hard_timeout: 240", func(j *model.Job) bool { return j.Timeout == 4*time.Minute }},
		{"hard_timeout: 0", func(j *model.Job) bool { return j.Timeout == 0 }},
		{"hard_timeout: 240\ntimeout: 1d", func(j *model.Job) bool { return j.Timeout == 24*time.Hour }},
		{"soft_timeout: 120", func(j *model.Job) bool {
			return j.SoftTimeout == 2*time.Minute && j.Timeout == time.Hour
		}},
		{"overlap: machine", func(j *model.Job) bool { return j.OverlapScope == "machine" && j.MayOverlap() }},
		{"overlap: job", func(j *model.Job) bool { return j.OverlapScope == "" }},
		{"batch_size: 5\nstop_after_failures: 3",
			func(j *model.Job) bool { return j.StopAfterFailures == model.MachineLimit{Machines: 3} }},
		{"batch_size: 5\nstop_after_failures: 2.5%",
			func(j *model.Job) bool { return j.StopAfterFailures == model.MachineLimit{Share: 250} }},
		{"splay: 10m", func(j *model.Job) bool { return j.Splay == 10*time.Minute }},
		{"catch_up: 20h", func(j *model.Job) bool { return j.CatchUp == 20*time.Hour }},
		{"catch_up: false", func(j *model.Job) bool { return j.CatchUp == 0 }},
		{"retry: 2", func(j *model.Job) bool { return j.Retry == model.Retry{Times: 2, Delay: time.Minute} }},
		{"retry: {times: 3, delay: 5m, lost: true}", func(j *model.Job) bool {
			return j.Retry == model.Retry{Times: 3, Delay: 5 * time.Minute, IncludesLost: true}
		}},
		{"retry: {times: 0}", func(j *model.Job) bool { return j.Retry == model.Retry{} }},
		{"kill_grace: 0", func(j *model.Job) bool { return j.KillGrace == 0 }},
		{"misfire_grace: 2h", func(j *model.Job) bool { return j.MisfireGrace == 2*time.Hour }},
		{"output_limit: 2MiB", func(j *model.Job) bool { return j.OutputLimit == 2<<20 }},
		{"number_of_targets: 3", func(j *model.Job) bool { return j.NumberOfTargets == 3 }},
		{"batch_size: 7", func(j *model.Job) bool { return j.Batch == model.Batch{Size: 7} }},
		{"batch_size: 10%", func(j *model.Job) bool { return j.Batch == model.Batch{Size: 10, Percent: true} }},
		{"allow_overlap: i know what i am doing!", func(j *model.Job) bool { return j.AllowOverlap }},
		{"allow_overlap: true", func(j *model.Job) bool { return !j.AllowOverlap }},
		{"lockfile: /run/x", func(j *model.Job) bool { return j.Lockfile == "/run/x" }},
		{"wait_for_children: no", func(j *model.Job) bool { return !j.WaitForChildren }},
		{"use_wrapper: off", func(j *model.Job) bool { return !j.UseWrapper && j.StartMode == model.StartDirect }},
		{"use_wrapper: off\nstart: direct",
			func(j *model.Job) bool { return !j.UseWrapper && j.StartMode == model.StartDirect }},
		{"wrapper_path: /w\nwrapper_loglevel: debug\nwrapper_logdir: /l\nsaltpeter_server_host: h",
			func(j *model.Job) bool {
				return j.WrapperPath == "/w" && j.WrapperLogLevel == "debug" && j.WrapperLogDir == "/l" &&
					j.ServerHost == "h"
			}},
		{"finish_within: 3h\nheartbeat_url: 'https://hc.example/x?a=b'", func(j *model.Job) bool {
			return j.FinishWithin == 3*time.Hour && j.HeartbeatURL == "https://hc.example/x?a=b"
		}},
		// See notify_test.go for more cases.
		{"notify: []\nnotify_after: 3",
			func(j *model.Job) bool { return len(j.Notify) == 0 && j.NotifyAfter == 0 }},
		{"notify_output: []", func(j *model.Job) bool { return len(j.NotifyOutput) == 0 }},
		{"group: web", func(j *model.Job) bool { return j.Group == "web" }},
		{"group: ''", func(j *model.Job) bool { return j.Group == "x" }},
		{"group: [a]", func(j *model.Job) bool { return j.Group == "x" }},
		{"soft_timeout: none\ntimeout: None",
			func(j *model.Job) bool { return j.SoftTimeout == 0 && j.Timeout == 0 }},
		{"user: a\nuser: b", func(j *model.Job) bool { return j.User == "b" }},
		{"env: {A: [a, 'b c', 1, yes, ~], B: {k: \"it's\"}, C: [\"\\t'\\\"\"]}", func(j *model.Job) bool {
			return j.Env["A"] == "['a', 'b c', 1, True, None]" && j.Env["B"] == `{'k': "it's"}` &&
				j.Env["C"] == `['\t\'"']`
		}},
		{"timezone: Europe/Bucharest\nday_match: or", func(j *model.Job) bool {
			return j.Schedule.Timezone == "Europe/Bucharest" && j.Schedule.MatchEitherDay
		}},
		{"every: 2 weeks from 2026-01-10\nexcept: [2026-12-24, 25 Dec .. 2 January]", func(j *model.Job) bool {
			return j.Schedule.Every == "2 weeks from 2026-01-10" && j.Schedule.Except == "2026-12-24,25 dec..2 jan"
		}},
		{
			"secrets: {A: {file: /a}, B: {pillar: 'x:y'}}\n" +
				"limits: {memory: 2GiB, cpus: 1.5, nofile: 65536, core: unlimited, cpu: 10m}",
			func(j *model.Job) bool {
				return j.Secrets["A"] == model.Secret{File: "/a"} &&
					j.Secrets["B"] == model.Secret{Pillar: "x:y"} &&
					maps.Equal(j.Limits, model.Limits{
						"memory": 2 << 30, "cpus": 1500, "nofile": 65536, "core": model.Unlimited, "cpu": 600,
					})
			},
		},
		{"overlap: wait\nstart_within: 1h",
			func(j *model.Job) bool {
				return j.OverlapAction == "wait" && j.StartWithin == time.Hour && !j.MayOverlap()
			}},
		{"overlap: replace", func(j *model.Job) bool { return j.OverlapAction == "replace" }},
		{"parameters: {VERSION: '\\d+'}\nenv: {VERSION: 7}",
			func(j *model.Job) bool { return j.Parameters["VERSION"] == `\d+` }},
		{"env: {A: true, B: 010, C: 1.50, D: x}", func(j *model.Job) bool {
			return j.Env["A"] == "true" && j.Env["B"] == "010" && j.Env["C"] == "1.50" && j.Env["D"] == "x"
		}},
		{"number_of_targets: 05", func(j *model.Job) bool { return j.NumberOfTargets == 5 }},
		{"unheard_of: {a: [1, on, 2025-01-01]}", func(j *model.Job) bool {
			return strings.Contains(string(j.AsWritten), `"unheard_of":{"a":[1,true,"2025-01-01"]}`)
		}},
	}
	for _, tt := range tests {
		r := loadYAML(jobYAML(tt.keys))
		if !r.OK() || !tt.ok(mustFindJob(t, r, "j")) {
			t.Errorf("%s\nloads as an invalid or unexpected job: %s\n%s", tt.keys, mustEncode(t, r.Jobs[0]), r)
		}
	}
}

// Numbers in schedule fields are read as the Python Saltpeter read them.
func TestScheduleNumbers(t *testing.T) {
	for text, want := range map[string]string{
		"05":    "5",
		"00":    "0",
		"08":    "08",
		"7":     "7",
		"'010'": "010",
		"1_0":   "10",
		"+5":    "5",
		"'*/5'": "*/5",
		"0,30":  "0,30",
	} {
		r := loadYAML("j: {min: " + text + ", hour: 0, dom: '*', mon: jan, dow: '?', command: c, targets: a}\n")
		if strings.Contains(text, ",") {
			r = loadYAML(
				"j:\n  min: " + text + "\n  hour: 0\n  dom: '*'\n  mon: jan\n  dow: '?'\n  command: c\n  targets: a\n")
		}
		if !r.OK() {
			t.Errorf("%s: load failed: %s", text, r)
			continue
		}
		got := mustFindJob(t, r, "j").Schedule.Min
		if got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestTargets(t *testing.T) {
	tests := []struct {
		keys, want string // want is the targets, joined with |
	}{
		{"targets: 'web*'", "web*"},
		{"targets: [web1]", "web1"},
		{"targets: a, b,c\ntarget_type: list", "a|b|c"},
		{"targets: [a, b]\ntarget_type: list", "a|b"},
		{"targets: [G@os:Debian, and, web*]\ntarget_type: compound", "G@os:Debian and web*"},
		{"targets: 12", "12"},
		{"targets: 'role:db'\ntarget_type: pillar_exact", "role:db"},
	}
	for _, tt := range tests {
		r := loadYAML("j:\n  schedule: '@daily'\n  command: c\n" + indent(tt.keys))
		if !r.OK() {
			t.Errorf("%s: load failed: %s", tt.keys, r)
			continue
		}
		if got := strings.Join(mustFindJob(t, r, "j").Targets, "|"); got != tt.want {
			t.Errorf("%s: targets %q, want %q", tt.keys, got, tt.want)
		}
	}
}

func TestPillarExactWarnsAboutWildcardsInList(t *testing.T) {
	for targets, wantWarning := range map[string]bool{"['role:w*']": true, "['role:web']": false} {
		r := loadYAML("j: {schedule: never, command: c, target_type: pillar_exact, targets: " + targets + "}")
		if !r.OK() || strings.Contains(r.String(), "is matched as a pattern") != wantWarning {
			t.Errorf("%s: problems = %s\nwant no error, and a warning: %t", targets, r, wantWarning)
		}
	}
}

// An explicit "never" gets no warning, but a schedule with an impossible date does.
func TestScheduleWarnsIfNeverDue(t *testing.T) {
	for expr, warnings := range map[string]int{"never": 0, "' never '": 0, "0 0 30 2 *": 1} {
		r := loadYAML("j:\n  schedule: " + expr + "\n  command: c\n  targets: a\n")
		if !r.OK() || len(r.Diagnostics) != warnings {
			t.Errorf("%s: got %v, want %d warnings", expr, r.Diagnostics, warnings)
		}
	}
}

// Targets that the local launcher can't evaluate are rejected at load time, even if another file selects the launcher.
func TestLocalLauncherRejectsUnsupportedTargets(t *testing.T) {
	for keys, want := range map[string]string{
		"targets: 'G@os:Debian', target_type: compound": "a.yaml:1:74: error: j.target_type: " +
			"the local launcher can't match target_type compound (it supports glob, list, pcre",
		"targets: 'os:Debian', target_type: grain": "a.yaml:1:72: error: j.target_type: " +
			"the local launcher can't match target_type grain",
		"targets: 'm[', target_type: pcre": "a.yaml:1:47: error: j.targets: the local launcher can't " +
			"read \"m[\" as pcre: error parsing regexp: missing closing ]: `[`",
		"targets: 'm[', target_type: glob":   "",
		"targets: [a, b], target_type: list": "",
	} {
		job := File{"a.yaml", []byte("j: {schedule: '@daily', command: c, " + keys + "}\n")}
		if r := new(parseCache).load([]File{job}, nil); !r.OK() {
			t.Errorf("%s: rejected with the Salt launcher: %v", keys, r.Diagnostics)
		}
		r := new(parseCache).load([]File{job, {"b.yaml", []byte("saltpeter_config: {launcher: local}\n")}}, nil)
		if r.OK() != (want == "") || (want != "" && !strings.HasPrefix(r.Diagnostics[0].String(), want)) {
			t.Errorf("%s: got %v, want %q", keys, r.Diagnostics, want)
		}
	}
}

// The messages and their positions are part of the user interface, so this test compares them exactly.
func TestProblemMessages(t *testing.T) {
	tests := []struct{ text, want string }{
		{jobYAML("min: 5"),
			"x.yaml:5:8: error: j.min: min can't be combined with schedule: (keep one of the two forms)"},
		{"j: {min: 0, hour: 010, dom: '*', mon: '*', dow: '*', command: c, targets: a}",
			"x.yaml:1:19: error: j.hour: 010 is ambiguous: " +
				"the Python program read it as 8 (octal in YAML), not as 10 " +
				"(write hour: 8 or hour: '10')"},
		{"j: {min: 1:30, hour: 0, dom: '*', mon: '*', dow: '*', command: c, targets: a}",
			"x.yaml:1:10: error: j.min: 1:30 is ambiguous: " +
				"the Python program read it as 90 (base 60 in YAML), not as 1:30 (write min: 90 or min: '1:30')"},
		{jobYAML("allow_overlap: sure"),
			"x.yaml:5:18: warning: j.allow_overlap: overlap stays off: " +
				"the value must match the required sentence exactly (write " +
				"allow_overlap: 'i know what i am doing!')"},
		{jobYAML("utc: false"),
			"x.yaml:5:8: warning: j.utc: has no effect: schedules are in UTC, as they always were (leave it out; " +
				"write timezone: Europe/Bucharest for local time)"},
		{jobYAML("excpt: holidays"),
			"x.yaml:5:3: warning: j.excpt: excpt is not a key of a job: the job also runs on the days that you meant " +
				"to skip (did you mean except?)"},
		{jobYAML("ulimit: 5"),
			"x.yaml:5:3: warning: j.ulimit: ulimit is not a key of a job: the command has no limits (write limits?)"},
		{jobYAML("limit: 5\nlimits: {nofile: 5}"),
			"x.yaml:5:3: warning: j.limit: limit is not a key of a job (did you mean limits?)"},
		{jobYAML("comand: x"),
			"x.yaml:5:3: warning: j.comand: comand is not a key of a job (did you mean command?)"},
		{jobYAML("user: on"),
			"x.yaml:5:9: note: j.user: is on, as written (the Python program got True from YAML) (quote it: 'on')"},
		{"saltpeter_config: {join: [a]}",
			"x.yaml:1:20: warning: saltpeter_config.join: join has no effect here: it differs from node to node, " +
				"and these files are for the whole cluster (write join in /etc/saltpeter-node.yaml, " +
				"or use --join or SALTPETER_JOIN on each node)"},
		{"j:\n  schedule: '*/61 * * * *'\n  command: c\n  targets: a",
			`x.yaml:2:14: error: j.schedule: "*/61": the step is larger than the field's maximum 59 (write "0", ` +
				`the only value that it could match)`},
		{"é: {schedule: '@daily', command: c, targets: {}}",
			"x.yaml:1:47: error: é.targets: is a mapping, expected a string (write a single string)"},
		{"a: &a [*a]", "x.yaml:1:8: error: a[0]: the anchor a contains itself (write the value out)"},
		{"j:\n  hour: *\n",
			"x.yaml:2:9: error: j.hour: unquoted * starts a YAML alias (the Python program dropped this whole file) " +
				"(write hour: '*')"},
	}
	for _, tt := range tests {
		r := loadYAML(tt.text)
		var got []string
		for _, p := range r.Diagnostics {
			got = append(got, p.String())
		}
		if all := strings.Join(got, "\n"); !strings.Contains("\n"+all+"\n", "\n"+tt.want+"\n") {
			t.Errorf("%s\nproblems:\n%s\nwant\n%s", tt.text, all, tt.want)
		}
	}
}

func TestLoadRejectsEmptyTargets(t *testing.T) {
	for _, keys := range []string{
		"targets: []", "targets: ''", "targets: ', ,'\ntarget_type: list", "targets:", "user: x",
	} {
		r := loadYAML("j:\n  schedule: '@daily'\n  command: c\n" + indent(keys))
		if r.Counts.Errors != 1 || !strings.Contains(r.String(), "target") {
			t.Errorf("%s: want one error about the targets; got\n%s", keys, r)
		}
	}
}

// The output of a configuration check may be visible to others, for example in a build log.
func TestProblemsOmitPasswords(t *testing.T) {
	for _, tt := range []struct{ text, other string }{
		{"saltpeter_config: {elasticsearch: 'https://ann:hunter2@es:9200'}\n",
			"saltpeter_config: {elasticsearch: 'https://es'}\n"},
		{"saltpeter_config: {elasticsearch: 'ann:hunter2@es:9200'}\n",
			"saltpeter_config: {elasticsearch: 'https://es'}\n"},
		{"saltpeter_config: {salt_api: [{user: ann, password: hunter2}]}\n", "saltpeter_config: {salt_api: []}\n"},
		{"saltpeter_config:\n  opensearch: https://ann:hunter2@es: 9200\n", ""},
		{jobYAML("env: {DB_PASSWORD: hunter2, X: }") + "  comand: curl ftp://a:hunter2@b\n", ""},
	} {
		r := new(parseCache).load([]File{{"a.yaml", []byte(tt.text)}, {"b.yaml", []byte(tt.other)}}, nil)
		if len(r.Diagnostics) == 0 || strings.Contains(r.String(), "hunter2") {
			t.Errorf("%s: want problems that omit the password; got\n%s", tt.text, r)
		}
	}
}

func TestLoadMergesSections(t *testing.T) {
	a := File{
		"a.yaml",
		[]byte("saltpeter_config: {heartbeat: 2, launcher: local}\nsaltpeter_maintenance: {machines: [b, a]}\n"),
	}
	b := File{
		"b.yaml",
		[]byte(
			"saltpeter_config: {launcher: local, auth: none}\n" +
				"saltpeter_maintenance: {global: true, machines: [b, c]}\n" + jobYAML("")),
	}
	r := new(parseCache).load([]File{a, b}, nil)
	if !r.OK() {
		t.Fatal(r)
	}
	s := r.Settings
	if s.Heartbeat != 2*time.Second || s.Launcher != "local" || s.Auth != "none" ||
		strings.Join(s.LocalMinions, " ") != "local-1 local-2 local-3" {
		t.Errorf("settings = %+v, want a 2s heartbeat, no auth and 3 local minions", s)
	}
	if got := string(s.AsWritten); got != `{"heartbeat":2,"launcher":"local","auth":"none"}` {
		t.Errorf("written settings = %s, want the merged heartbeat, launcher and auth", got)
	}
	if m := r.Maintenance; !m.Global || strings.Join(m.Machines, " ") != "a b c" {
		t.Errorf("maintenance = %+v, want global and machines a, b, c", m)
	}
}

// Maintenance values that the Python Saltpeter ignored must not be errors. A machine that is named in such a value is
// put under maintenance.
func TestMaintenanceAcceptsNonListValues(t *testing.T) {
	for text, want := range map[string]string{
		"[]": "", "false": "", "''": "", "{machines: []}": "", "{machines: ''}": "", "{machines: web1}": "web1",
	} {
		r := loadYAML("saltpeter_maintenance: " + text + "\n" + jobYAML(""))
		if !r.OK() || strings.Join(r.Maintenance.Machines, " ") != want ||
			r.Counts.Warnings != len(r.Maintenance.Machines) {
			t.Errorf("%s: machines = %v, want the listed ones with one warning each\n%s",
				text, r.Maintenance.Machines, r)
		}
	}
}

// PyYAML accepts these files, but the Go YAML library needs a workaround for them.
func TestLoadAcceptsPyYAMLOnlySyntax(t *testing.T) {
	const blocksWithTabs = "j:\n  schedule: '@daily'\n  targets: a\n" +
		"  cwd: |-  # a tab first\n\n      \tc\n  command: |\n    \tb\n"
	for text, want := range map[string]string{
		"%YAML 1.2\n---\n" + jobYAML(""): "c",
		blocksWithTabs:                   "\tb\n",
	} {
		if r := loadYAML(text); !r.OK() || mustFindJob(t, r, "j").Command != want {
			t.Errorf("%q: load failed or the command is wrong: %s", text, r)
		}
	}
}

func TestLoadDirectory(t *testing.T) {
	dir := t.TempDir()
	if r := Load(dir); r.OK() || r.Digest != "" || len(r.Jobs) != 0 {
		t.Errorf("empty directory: got %s, want an error, no digest and no jobs", r)
	}
	if r := Load(filepath.Join(dir, "absent")); r.OK() {
		t.Errorf("missing directory: got %s, want an error", r)
	}
	mustWriteFile(t, dir, "a.yaml", "# all taken out\n")
	if r := Load(dir); r.OK() {
		t.Errorf("empty files: got %s, want an error", r)
	}
	mustWriteFile(t, dir, "b.yaml", jobYAML(""))
	mustWriteFile(t, dir, "c.yaml~", "not: read")
	mustWriteFile(t, dir, ".yaml", "not: read")
	mustWriteFile(t, dir, "._b.yaml", "\x00\x05\x16\x07") // macOS metadata file
	// Emacs creates this lock file while b.yaml is being edited.
	if err := os.Symlink("ann@host.4711:1795392000", filepath.Join(dir, ".#b.yaml")); err != nil {
		t.Fatal(err)
	}
	r := Load(dir)
	if !r.OK() || strings.Join(r.Files, " ") != "a.yaml b.yaml" {
		t.Errorf("files = %v, want a.yaml and b.yaml without errors\n%s", r.Files, r)
	}
	if err := os.Symlink("absent", filepath.Join(dir, "d.yaml")); err != nil {
		t.Fatal(err)
	}
	if r := Load(dir); r.OK() {
		t.Errorf("dangling symlink: got %s, want an error", r)
	}
	if err := os.Remove(filepath.Join(dir, "d.yaml")); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(dir, "d.yaml"), 0o755); err != nil {
		t.Fatal(err)
	}
	if r := Load(dir); r.OK() {
		t.Errorf("directory in place of a file: got %s, want an error", r)
	}
}

func mustWriteFile(t *testing.T, dir, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestDigest(t *testing.T) {
	digestOf := func(files ...File) string { return new(parseCache).load(files, nil).Digest }
	base := digestOf(File{"a.yaml", []byte("x")}, File{"b.yaml", []byte("y")})
	if len(base) != 64 || base != digestOf(File{"a.yaml", []byte("x")}, File{"b.yaml", []byte("y")}) {
		t.Errorf("digest = %q, want 64 characters and the same value each time", base)
	}
	for name, other := range map[string]string{
		"content": digestOf(File{"a.yaml", []byte("x")}, File{"b.yaml", []byte("z")}),
		"name":    digestOf(File{"a.yaml", []byte("x")}, File{"c.yaml", []byte("y")}),
		"cut":     digestOf(File{"a.yaml", []byte("xb.yamly")}),
	} {
		if other == base {
			t.Errorf("files with a different %s have the same digest", name)
		}
	}
}

// Parse returns the same result as Load for the same files, and never ignores a file silently.
func TestParse(t *testing.T) {
	files, _ := ReadDir("testdata/conflict")
	slices.Reverse(files)
	got, want := Parse(files), Load("testdata/conflict")
	if len(files) < 2 || got.String() != want.String() || got.Digest != want.Digest {
		t.Errorf("Parse = %s, want the same problems and digest as Load", got)
	}
	good := File{"a.yaml", []byte("saltpeter_config: {}")}
	for want, files := range map[string][]File{
		"there is no file":             nil,
		"b.yml: error: is not read":    {good, {"b.yml", good.Data}},
		"d/b.yaml: error: is not read": {good, {"d/b.yaml", good.Data}},
		"a.yaml: error: appears twice": {good, good},
	} {
		if got := Parse(files); got.OK() || got.Digest != "" || !strings.Contains(got.String(), want) {
			t.Errorf("want an error with %s and no digest; got %s", want, got)
		}
	}
	if got := Parse([]File{good}); !got.OK() {
		t.Errorf("valid file was rejected: %s", got)
	}
}

// A few lines of aliases must not expand to gigabytes.
func TestLoadRejectsAliasBomb(t *testing.T) {
	var b strings.Builder
	b.WriteString("a0: &a0 {x: 1}\n")
	for i := range 40 {
		anchor, previous := string(rune('A'+i)), string(rune('A'+i-1))
		if i == 0 {
			previous = "a0"
		}
		b.WriteString("k" + anchor + ": &" + anchor + " [*" + previous + ", *" + previous + ", *" + previous + "]\n")
	}
	r := loadYAML(b.String())
	if r.OK() || !strings.Contains(r.String(), "expanding its aliases adds more than 32MiB") {
		t.Errorf("got %.500s, want an error about alias expansion", r)
	}
	long := "a: &a " + strings.Repeat("x", 1<<20) + "\n"
	r = loadYAML(
		long + "b: {x: [" + strings.Repeat("*a , ", 20) + "]}\nc: {x: [" + strings.Repeat("*a , ", 20) + "]}\n")
	if len(r.Diagnostics) != 1 ||
		r.Diagnostics[0].String() !=
			"x.yaml:1:1: error: expanding its aliases adds more than 32MiB (use fewer anchors)" {
		t.Errorf("got %.500s, want only the alias expansion error at x.yaml:1:1", r)
	}
}

// One file can hold as many jobs as a whole cluster, even if each job merges a template.
func TestLoadTenThousandJobsInOneFile(t *testing.T) {
	const keys = "min: 0, hour: 1, dom: '*', mon: '*', user: root, cwd: /, timeout: 600, target_type: glob"
	plain, merged := new(strings.Builder), new(strings.Builder)
	merged.WriteString(".t: &t {" + keys + "}\n")
	for i := range 10_000 {
		fmt.Fprintf(plain, "j%d: {%s, dow: '*', command: x, targets: '*'}\n", i, keys)
		fmt.Fprintf(merged, "j%d: {<<: *t, dow: '*', command: x, targets: '*'}\n", i)
	}
	for _, text := range []*strings.Builder{plain, merged} {
		if r := loadYAML(text.String()); !r.OK() || len(r.Jobs) != 10_000 {
			t.Errorf("got %d jobs, want 10,000 without errors: %.500s", len(r.Jobs), r)
		}
	}
}

// Every unquoted * is reported, and so are the problems later in the file.
func TestSyntaxRecoveryReportsManyErrors(t *testing.T) {
	var b strings.Builder
	for i := range 50 {
		fmt.Fprintf(&b, "j%d:\n  min: 1\n  hour: 2\n  dom: *\n  mon: *\n  dow: *\n  command: a\n  targets: *\n", i)
	}
	b.WriteString("last:\n  schedule: '99 * * * *'\n  command: a\n  targets: b\n")
	r := loadYAML(b.String())
	if r.Counts.Errors != 50*4+1 || r.Counts.Jobs != 51 {
		t.Errorf("summary = %s, want 51 jobs and 201 errors", r.Summary())
	}
	b.WriteString(strings.Repeat("- @x\n", 2*maxSyntaxErrors))
	r = loadYAML(b.String())
	last := r.Diagnostics[len(r.Diagnostics)-1]
	if r.Counts.Errors != maxSyntaxErrors+2 ||
		!strings.Contains(last.Message, "it may have more mistakes") || r.Counts.Jobs != 51 {
		t.Errorf("summary = %s, last problem = %v; want 51 jobs and errors capped with a notice", r.Summary(), last)
	}
}

// A syntax error hides only its own job and the jobs that merge it.
func TestSyntaxRecoveryWithAnchors(t *testing.T) {
	r := loadYAML("a: &a\n  schedule: '@daily'\n  command: a\n  targets: 'b'c'\nb: {<<: *a, command: b}\n" +
		"c: &c {schedule: '@daily', targets: x, command: c}\nd: {<<: *c, command: d, user: on}\nstray\ne: {<<: *c}\n")
	var got []string
	for _, p := range r.Diagnostics {
		got = append(got, fmt.Sprintf("%d:%s", p.Line, p.Message))
	}
	want := "4:this is not YAML: a quote is opened and not closed, or the other way round|" +
		"7:is on, as written (the Python program got True from YAML)|" +
		"8:this is not YAML: expected a key with a colon here"
	if strings.Join(got, "|") != want || r.Counts.Jobs != 3 {
		t.Errorf("got %d jobs and problems %q, want 3 jobs and the expected syntax errors", r.Counts.Jobs, got)
	}
}

// Locating one syntax error in a large file must not parse the whole file repeatedly.
func TestSyntaxRecoveryIsCheapInLargeFile(t *testing.T) {
	text := ""
	for i := range 500 {
		text += fmt.Sprintf("j%d:\n  schedule: '@daily'\n  command: a\n  targets: b\n", i)
	}
	validAllocs := testing.AllocsPerRun(1, func() { loadYAML(text) })
	text = strings.Replace(text, "j490:\n  schedule: '@daily'", "j490:\n  schedule: '@daily", 1)
	if r := loadYAML(text); r.Counts.Errors != 1 || r.Diagnostics[0].Line != 490*4+2 {
		t.Errorf("got %s, want one error on line 1962", r)
	}
	if invalidAllocs := testing.AllocsPerRun(1, func() { loadYAML(text) }); invalidAllocs > 3*validAllocs {
		t.Errorf("%.0f allocations with a syntax error, want at most 3 times the %.0f without",
			invalidAllocs, validAllocs)
	}
}

func TestLoadRejectsOversizedJob(t *testing.T) {
	long := strings.Repeat("machine.example.com,", 10_000)
	for keys, hint := range map[string]string{
		"targets: '*'\nenv: {A: '" + long + "'}":        "a script on the machines",
		"targets: '" + long + "'\ntarget_type: list":    "a nodegroup",
		"targets: '*'\nparameters: {A: '" + long + "'}": "fewer parameters",
	} {
		r := loadYAML("j:\n  schedule: '@daily'\n  command: c\n" + indent(keys))
		if r.OK() || !strings.Contains(r.Diagnostics[0].Message, "the job is too large") ||
			!strings.Contains(r.Diagnostics[0].Hint, hint) {
			t.Errorf("got %.500s, want \"the job is too large\" with a hint about %s", r, hint)
		}
	}
}

// Sections that are too large for an entry of the replicated log are rejected at load time, with their position, rather
// than on activation.
func TestLoadRejectsOversizedSections(t *testing.T) {
	names := func(n, length int) string {
		var list []string
		for i := range n {
			list = append(list, fmt.Sprintf("%0*d", length, i))
		}
		return "['" + strings.Join(list, "', '") + "']"
	}
	for _, tt := range []struct{ text, want string }{
		{"saltpeter_config: {launcher: local, local_minions: " + names(9000, 10) + "}",
			"x.yaml:1:52: error: saltpeter_config.local_minions: the settings are too large"},
		{"saltpeter_maintenance: {machines: " + names(2, maxItemSize+1) + "}",
			"x.yaml:1:37: error: saltpeter_maintenance.machines[0]: has 32769 bytes"},
		{"saltpeter_maintenance: {machines: " + names(maxMaintenanceNames+1, 6) + "}",
			"x.yaml:1:35: error: saltpeter_maintenance.machines: more than 100000 machines"},
	} {
		r := loadYAML(tt.text + "\n" + jobYAML(""))
		if r.OK() || !strings.HasPrefix(r.Diagnostics[0].String(), tt.want) {
			t.Errorf("got %.300s\nwant %s", r, tt.want)
		}
	}
}

// Each case violates one constraint on the settings.
func TestSettingsValidation(t *testing.T) {
	tests := []struct{ keys, want string }{
		{"heartbeat: 10ms", "out of range"},
		{"heartbeat: 5s, lost_after: 9s", "one late heartbeat"},
		{"start_window: 16m", "allowed: 100ms to 15m"},
		{"api_ws_port: 8889", "wrappers also use port 8889"},
		{"machines_ws_port: 8888", "the API also uses port 8888"},
		{"output_total: 1MiB", "at least 1.5 times output_limit"},
		{"history_age: 5m", "allowed: 1h to 3660d"},
		{"auth: off", "\"off\" is not a valid value"},
		{"wrapper_identity: salt", "allowed: salt-key, token"},
		{"salt_launch: module", "allowed: cmd.run_all, saltpeter.launch"},
		{"api_read: closed", "allowed: token, open"},
		{"elasticsearch: 'http://'", "not the address of a search server"},
		{"local_minions: [a, '']", "expected a string"},
	}
	for _, tt := range tests {
		r := loadYAML("saltpeter_config: {" + tt.keys + "}\n")
		if r.OK() || !strings.Contains(r.String(), tt.want) {
			t.Errorf("%s: got\n%swant an error with %q", tt.keys, r, tt.want)
		}
	}
	r := loadYAML(
		"saltpeter_config: {launcher: local, local_minions: [m1, m2], auth: none, api_read: open, " +
			"heartbeat: 200ms, lost_after: 1s, silence_to_ping: 300ms, ping_timeout: 300ms, start_window: 1s, " +
			"default_wrapper_path: /w, history_age: 7d, history_runs: 10, history_targets: 1000, " +
			"output_total: 1GiB, feed_total: 64MiB, wrapper_identity: salt-key, debug: on, resolve_retry: 2s}\n")
	if !r.OK() || len(r.Diagnostics) > 0 {
		t.Errorf("valid settings have problems:\n%s", r)
	}
	r = loadYAML("saltpeter_config: {salt_launch: saltpeter.launch}\n")
	if !r.OK() || len(r.Diagnostics) > 0 || r.Settings.SaltLaunch != model.SaltLaunchModule {
		t.Errorf("settings = %+v, want SaltLaunchModule and no problems\n%s", r.Settings, r)
	}
	r = loadYAML("saltpeter_config: {launcher: local, salt_launch: saltpeter.launch}\n")
	if !r.OK() || !strings.Contains(r.String(), "has no effect with launcher: local") {
		t.Errorf("local launcher: got %s, want a warning that the setting has no effect", r)
	}
}

func TestStartDirectNeedsThePythonWrapper(t *testing.T) {
	dir := t.TempDir()
	text := "j:\n  schedule: '* * * * *'\n  command: 'true'\n  targets: '*'\n  target_type: glob\n  start: direct\n"
	if err := os.WriteFile(filepath.Join(dir, "j.yaml"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	r := Load(dir)
	got := fmt.Sprint(r.Diagnostics)
	if !strings.Contains(got, "j.yaml:6:") || !strings.Contains(got, "use_wrapper: false") {
		t.Error(got)
	}
}

// Jobs in subdirectories don't run, so a warning lists each such file, at any depth.
func TestLoadWarnsAboutFilesInSubdirectories(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"jobs.yaml":             sampleYAML,
		"teams/jobs.yaml":       "",
		"teams/db/eu/jobs.yaml": "",
		"teams/db/old.yml":      "",
		"teams/db/README.md":    "",
		"teams/.git/x.yaml":     "",
		"empty/notes.txt":       "",
		".cache/y.yaml":         "",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for link, target := range map[string]string{"teams/db/up": "..", "top": ".", "linked": "teams/db/eu"} {
		if err := os.Symlink(filepath.Join(dir, target), filepath.Join(dir, link)); err != nil {
			t.Fatal(err)
		}
	}
	r := Load(dir)
	var got []string
	for _, p := range r.Diagnostics {
		got = append(got, p.File+": "+p.Message)
	}
	const text = ": is not read, and neither are the files in it: "
	want := []string{
		"linked" + text + "linked/jobs.yaml",
		"teams" + text + "teams/db/eu/jobs.yaml, teams/db/old.yml, teams/jobs.yaml",
	}
	if !r.OK() || !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}
