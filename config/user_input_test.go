package config

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/syscollective/saltpeter/internal/model"
)

// ambiguousScalars lists strings that YAML may read as another type when they are unquoted. Add new cases as users run
// into them.
var ambiguousScalars = []string{
	"3.10", "1.0", "0123", "0o17", "08", "1e3", "1E3", "1.5e+3", "0x1F", "0b11", "1_000", ".5", "5.", "+5", "-0", "00",
	"1:30", "12:30", "190:20:30.15",
	"2024-01-01", "2024-01-01 10:00:00", "2024-01-01T10:00:00Z", "YES", "yes", "No", "off", "On", "true", "FALSE", "y",
	"n", ".inf", "-.INF", ".nan", "=", "1.2.3",
}

// Wherever a string is expected, an unquoted value keeps the text that is in the file.
func TestStringKeysKeepTextAsWritten(t *testing.T) {
	cases := map[string]struct {
		text string // $ is replaced by each ambiguous scalar
		get  func(r *Result) []string
	}{
		"env": {jobYAML("env: {A: $}"), func(r *Result) []string { return []string{r.Jobs[0].Env["A"]} }},
		"env, in lines": {jobYAML("env:\n  A: $  # remark\n  B: x"),
			func(r *Result) []string { return []string{r.Jobs[0].Env["A"]} }},
		"anchor": {jobYAML("env: {B: &a $, A: *a}"),
			func(r *Result) []string { return []string{r.Jobs[0].Env["A"]} }},
		"merge": {".e: &e {A: $}\n" + jobYAML("env: {<<: *e, B: x}"), func(r *Result) []string {
			return []string{r.Jobs[0].Env["A"]}
		}},
		"target": {"j: {schedule: never, command: c, targets: $}\n",
			func(r *Result) []string { return r.Jobs[0].Targets }},
		"targets": {"j: {schedule: never, command: c, target_type: list, targets: [$]}\n",
			func(r *Result) []string { return r.Jobs[0].Targets }},
		"command": {"j: {schedule: never, command: $, targets: a}\n",
			func(r *Result) []string { return []string{r.Jobs[0].Command} }},
		"user":  {jobYAML("user: $"), func(r *Result) []string { return []string{r.Jobs[0].User} }},
		"group": {jobYAML("group: $"), func(r *Result) []string { return []string{r.Jobs[0].Group} }},
		"cwd":   {jobYAML("cwd: $"), func(r *Result) []string { return []string{r.Jobs[0].Cwd} }},
		"server host": {jobYAML("saltpeter_server_host: $"),
			func(r *Result) []string { return []string{r.Jobs[0].ServerHost} }},
		"job's name": {"$: {schedule: never, command: c, targets: a}\n",
			func(r *Result) []string { return []string{r.Jobs[0].Name} }},
		"local_minions": {"saltpeter_config: {launcher: local, local_minions: [$]}\n",
			func(r *Result) []string { return r.Settings.LocalMinions }},
		"log level": {"saltpeter_config: {default_wrapper_loglevel: $}\n" + jobYAML(""), func(r *Result) []string {
			return []string{r.Jobs[0].WrapperLogLevel}
		}},
		"maintenance": {"saltpeter_maintenance: {machines: [$]}\n",
			func(r *Result) []string { return r.Maintenance.Machines }},
		"maintenance, in lines": {"saltpeter_maintenance:\n  machines:\n  - $\n", func(r *Result) []string {
			return r.Maintenance.Machines
		}},
	}
	for name, tt := range cases {
		for _, input := range ambiguousScalars {
			r := loadYAML(strings.ReplaceAll(tt.text, "$", input))
			if !r.OK() || !slices.Equal(tt.get(r), []string{input}) {
				t.Errorf("%s: %s was not kept as written\n%s", name, input, r)
			}
		}
	}
}

// An environment variable keeps the text of a null value. In other keys the intent is unclear, so a problem is
// reported.
func TestNullValues(t *testing.T) {
	for _, input := range []string{"", "~", "null", "Null", "NULL"} {
		r := loadYAML(jobYAML("env: {A: " + input + "}"))
		if !r.OK() || r.Jobs[0].Env["A"] != input || len(r.Diagnostics) != 1 {
			t.Errorf("env value %q: got %v, want it kept as written, with one problem", input, r)
		}
		r = loadYAML(jobYAML("user: " + input))
		if !r.OK() || r.Jobs[0].User != "" ||
			!strings.Contains(r.String(), "j.user: is empty, and is treated as not set") {
			t.Errorf("user %q: got %s, want it reported and treated as not set", input, r)
		}
		for _, list := range []string{
			"saltpeter_maintenance: {machines: [a, $]}\n",
			"saltpeter_config: {launcher: local, local_minions: [a, $]}\n",
			"j: {schedule: never, command: c, target_type: list, targets: [a, $]}\n",
		} {
			if r := loadYAML(strings.ReplaceAll(list, "$", input)); input != "" && r.OK() {
				t.Errorf("%s with entry %q: got %s, want an error", list, input, r)
			}
		}
		r = loadYAML("j:\n  schedule: " + input + "\n  command: c\n  targets: a\n")
		if r.OK() || !strings.Contains(r.Diagnostics[0].Message, "is empty") {
			t.Errorf("schedule %q: got %s, want an \"is empty\" error", input, r)
		}
	}
}

// Problems with variables and passwords name the key but never the value, because they are logged and shown to
// read-only users.
func TestProblemsOmitSecretValues(t *testing.T) {
	const salt = "saltpeter_config: {salt_api: [{url: 'https://salt:8000', eauth: pam, user: sp, "
	for _, text := range []string{
		jobYAML("env: {PIN: 0074711}"), jobYAML("env: {PIN: [74711]}"), jobYAML("env: {PIN: {a: 74711}}"),
		jobYAML("env: {PIN: 'a\"''74711'}"), jobYAML("env: {PIN: “74711”}"), jobYAML("env: PIN=74711"),
		jobYAML("env: [PIN=74711]"),
		jobYAML("env:\n  PIN: *74711!"), jobYAML("env:\n  PIN: *x74711"), jobYAML("env:\n  PIN: !74711"),
		jobYAML("env:\n  PIN: #74711"), jobYAML("env:\n  PIN: &x74711"),
		jobYAML("env:\n  PIN: @74711"), jobYAML("env:\n  PIN: '74711'1"), jobYAML("env:\n  PIN: a: 74711"),
		jobYAML("env: {PIN:74711}"), jobYAML("env:\n  PIN: \"\\d74711\""),
		salt + "password_file: x74711}]}\n", salt + "password_env: x-74711}]}\n", salt + "password_file: [x74711]}]}\n",
		salt + "password_file: 0074711}]}\n",
		salt + "password_file: “x74711”}]}\n", salt + "password: 74711}]}\n",
		"saltpeter_config: {elasticsearch: 'ftp://74711@x'}\n",
		"saltpeter_config: {elasticsearch: ['http://a', 'a:74711@ x']}\n",
	} {
		r := loadYAML(text)
		if len(r.Diagnostics) == 0 || strings.Contains(r.String(), "74711") {
			t.Errorf("%s: want problems that omit the secret; got\n%s", text, r)
		}
	}
}

const sampleYAML = "saltpeter_config: {launcher: salt}\n# Zürich\nnightly:\n  schedule: '30 2 * * *'\n" +
	"  targets: db-1\n  command: /usr/local/bin/backup\n  env:\n    CITY: Zürich\n"

func encodeUTF16(text string, order binary.AppendByteOrder, withBOM bool) string {
	var out []byte
	if withBOM {
		out = order.AppendUint16(out, 0xFEFF)
	}
	for _, u := range utf16.Encode([]rune(text)) {
		out = order.AppendUint16(out, u)
	}
	return string(out)
}

// A file that was altered by an editor, a web page or another system either loads like a clean one, or gets a message
// with the cause and the line.
func TestLoadHandlesEncodingsAndPastedText(t *testing.T) {
	toLatin1 := func(s string) string { return strings.ReplaceAll(s, "ü", "\xfc") }
	newReplacer := strings.NewReplacer
	for name, c := range map[string]struct{ text, want string }{
		"mark":                    {"\uFEFF" + sampleYAML, ""},
		"UTF-16":                  {encodeUTF16(sampleYAML, binary.LittleEndian, true), ""},
		"UTF-16, the other order": {encodeUTF16(sampleYAML, binary.BigEndian, true), ""},
		"UTF-16 without mark":     {encodeUTF16(sampleYAML, binary.LittleEndian, false), "is not UTF-8"},
		"UTF-16, cut off": {encodeUTF16(strings.TrimSpace(sampleYAML), binary.LittleEndian, true) + "a",
			"is not UTF-8"},
		"Latin-1": {toLatin1(sampleYAML),
			"x.yaml:8:12: error: the file is not UTF-8: it has the byte FC, which is ü in Windows-1252"},
		"Latin-1 in a remark": {toLatin1(strings.Replace(sampleYAML, "CITY: Zürich", "CITY: Bern", 1)), ""},
		"quotes of Windows": {strings.ReplaceAll(sampleYAML, "db-1", "\x93db-1\x94"),
			"it has the byte 93, which is “ in Windows-1252"},
		"CRLF":              {strings.ReplaceAll(sampleYAML, "\n", "\r\n"), ""},
		"CR":                {strings.ReplaceAll(sampleYAML, "\n", "\r"), ""},
		"tabs after":        {strings.ReplaceAll(sampleYAML, "\n", "\t\n"), ""},
		"tab after a colon": {strings.ReplaceAll(sampleYAML, "targets: ", "targets:\t"), ""},
		"tab indents": {strings.ReplaceAll(sampleYAML, "  targets", "\ttargets"),
			"x.yaml:5:1: error: this is not YAML: a tab indents this line"},
		"no-break space after a colon": {strings.ReplaceAll(sampleYAML, "targets: ", "targets:\u00a0"),
			"x.yaml:5:11: warning: there is a no-break space"},
		"no-break space after a name": {strings.ReplaceAll(sampleYAML, "CITY: ", "CITY:\u00a0"),
			"x.yaml:8:5: error: nightly.env: has a no-break space next to a colon"},
		"no-break space after a job": {
			"nightly:\u00a0{schedule: '30 2 * * *', targets: db-1, command: /usr/local/bin/backup, env: {CITY: " +
				"Zürich}}\n", "x.yaml:1:9: warning: there is a no-break space",
		},
		"no-break spaces indent": {newReplacer("  schedule", "\u00a0\u00a0schedule", "  targets",
			"\u00a0 targets").Replace(sampleYAML), "x.yaml:4:1: warning: there is a no-break space"},
		"no-break space at the end": {strings.ReplaceAll(sampleYAML, "db-1", "db-1\u00a0"),
			"x.yaml:5:12: warning: nightly.targets: a no-break space is not part of the value"},
		"no-break space in a schedule": {strings.ReplaceAll(sampleYAML, "30 2", "30\u00a02"),
			"x.yaml:4:16: warning: nightly.schedule: contains a no-break space"},
		"zero width": {strings.ReplaceAll(sampleYAML, "targets:", "targets\u200b:"),
			"x.yaml:5:10: warning: there is a zero-width space"},
		"zero width in a machine": {strings.ReplaceAll(sampleYAML, "db-1", "'db\u200b-1'"),
			"x.yaml:5:15: warning: nightly.targets: contains a zero-width space"},
		"mark in the middle": {strings.ReplaceAll(sampleYAML, "nightly", "\uFEFFnightly"),
			"x.yaml:3:1: warning: there is a byte-order mark"},
		"curly quotes": {strings.ReplaceAll(sampleYAML, "db-1", "‘db-1’"),
			"x.yaml:5:12: warning: nightly.targets: a curly quote is not part"},
		"curly quotes, schedule": {strings.ReplaceAll(sampleYAML, "'30 2 * * *'", "“30 2 * * *”"),
			"x.yaml:4:13: warning: nightly.schedule: contains a curly quote, which is read"},
		"curly quotes, command": {strings.ReplaceAll(sampleYAML, "/usr/local/bin/backup",
			"“/usr/local/bin/backup”"), "x.yaml:6:12: warning: nightly.command: a curly quote"},
		"dash in a schedule": {strings.ReplaceAll(sampleYAML, "* * *'", "* * 1–5'"),
			"x.yaml:4:24: warning: nightly.schedule: contains an en dash (–)"},
		"line separator": {strings.ReplaceAll(sampleYAML, "/local/", "/local\u2028/"),
			"x.yaml:6:22: warning: this line ends with an invisible line separator"},
		"web page's characters": {sampleYAML + "b: {schedule: never, targets: a, command: 'a &amp;&amp; b'}\n",
			"x.yaml:9:44: warning: b.command: contains &amp;"},
		"stars in one line": {"j: {schedule: */5 * * * *, command: c, targets: [*]}\n",
			"x.yaml:1:15: error: j.schedule: unquoted * starts a YAML alias"},
		"no blank after a colon": {strings.ReplaceAll(sampleYAML, "schedule: ", "schedule:"),
			"x.yaml:4:1: error: this is not YAML: the colon after a key needs a space"},
		"jobs below another key": {sampleYAML + "jobs:\n  a: {schedule: never, command: c, targets: a}\n",
			"x.yaml:9:1: warning: jobs: is not a job, and its contents are ignored"},
		"full-width colon": {strings.ReplaceAll(sampleYAML, "targets: ", "targets："),
			"x.yaml:5:10: warning: there is a full-width colon"},
		"case of keys": {
			newReplacer("schedule", "Schedule", "targets", "TARGETS", "saltpeter_config", "Saltpeter-Config",
				"launcher", "Launcher").Replace(sampleYAML),
			"x.yaml:4:3: warning: nightly.schedule: Schedule is read as schedule",
		},
		"doubled key": {strings.ReplaceAll(sampleYAML, "  targets:", "  targets: x\n  targets:"),
			"x.yaml:6:3: warning: nightly.targets: the key targets is written twice"},
		"code fence": {"```yaml\n" + sampleYAML + "```\n",
			"x.yaml:1:1: error: this is not YAML: ``` is Markdown"},
		"document mark": {"---\n" + sampleYAML + "...\n", ""},
	} {
		r := loadYAML(c.text)
		var problems strings.Builder
		for _, p := range r.Diagnostics {
			problems.WriteString(p.String() + "\n")
		}
		if (c.want == "" && len(r.Diagnostics) > 0) || !strings.Contains(problems.String(), c.want) {
			t.Errorf("%s: got\n%swant %q", name, problems.String(), c.want)
		}
		if !r.OK() {
			continue
		}
		j := mustFindJob(t, r, "nightly")
		if j.Schedule.Hour != "2" || (j.Targets[0] != "db-1" && name != "zero width in a machine") ||
			j.Command != "/usr/local/bin/backup" ||
			(!strings.HasPrefix(j.Env["CITY"], "Zürich") && name != "Latin-1 in a remark") {
			t.Errorf("%s: job = %+v, want its hour, target, command and env read intact", name, j)
		}
	}
}

// An expression that does not look like a minion ID gets a warning that suggests the likely fix.
func TestSuspiciousTargetsGetHints(t *testing.T) {
	for keys, want := range map[string]string{
		"targets: 'G@role:web'":                       "target_type: compound",
		"targets: web-* and not web-9":                "target_type: compound",
		"targets: (E@db or web*)":                     "target_type: compound",
		"targets: 'not db-1'":                         "target_type: compound",
		"targets: web-1,web-2":                        "target_type: list",
		"targets: 'web-*, db-*'":                      "targets: 'web-* or db-*'",
		"targets: web-1 web-2":                        "commas",
		"targets: 10.0.0.0/8":                         "target_type: ipcidr",
		"targets: 'os:Debian'":                        "target_type: grain",
		`targets: 'web-\d+'`:                          "target_type: pcre",
		"targets: '^web'":                             "target_type: pcre",
		"targets: 'web-(1|2)'":                        "target_type: pcre",
		"targets: 'web-{1,2}'":                        "target_type: compound",
		"targets: [web-*, db-1]\ntarget_type: list":   "target_type: compound",
		"targets: web-1,web-2\ntarget_type: compound": "L@web-1,web-2",
		"targets: Debian\ntarget_type: grain":         "NAME:VALUE",
		"targets: [web-1 web-2]\ntarget_type: list":   "commas",
		// These get no warning.
		"targets: 'web-[1,2]*'":       "",
		"targets: '*'":                "",
		"targets: zürich.example.com": "",
		"targets: [web-1, db-1]":      "",
		"targets: 10.0.0.1":           "",
		"targets: 'web-?'":            "",
		"targets: 'G@role:web and *.example.com'\ntarget_type: compound": "",
		"targets: 'os:Debian'\ntarget_type: grain":                       "",
		"targets: web-1,web-2\ntarget_type: list":                        "",
		"targets: band": "",
		"targets: or-1": "",
	} {
		r := loadYAML("j:\n  schedule: never\n  command: c\n" + indent(keys))
		if !r.OK() || (len(r.Diagnostics) > 0) != (want != "") ||
			(want != "" && !strings.Contains(r.Diagnostics[0].Hint, want)) {
			t.Errorf("%s: got %v, want %q", keys, r.Diagnostics, want)
		}
	}
	r := loadYAML("j: {schedule: never, command: c, targets: [web-1, db-1]}\n")
	if j := mustFindJob(t, r, "j"); j.TargetType != "list" || len(j.Targets) != 2 {
		t.Errorf("targets = %s %q, want a list of 2 machines", j.TargetType, j.Targets)
	}
}

// Files that worked with the Python Saltpeter still load. Differences in behavior are notes, or warnings if
// the files were written for the Python Saltpeter.
func TestLoadReportsDifferencesFromPython(t *testing.T) {
	for keys, want := range map[string]string{
		`command: find . -name \*.tmp`:   "doubled the backslashes",
		`command: grep 'a\.b'`:           "",
		`command: sed 's/"//'`:           "failed to start",
		"command: |\n  a\n  b":           "each line break",
		"command: \"a\\tb\"":             "each tab",
		"timeout: 0":                     "", // the job has a schedule key, which is new
		"timeout: 1":                     "",
		"env: {A: 'x\\y'}":               "doubled the backslashes",
		"env: {A: yes}":                  "as it is written",
		"use_wrapper: no\ncommand: a\\b": "",
		"use_wrapper: no\ntimeout: 0":    "",
	} {
		text := "j:\n  schedule: never\n  targets: a\n"
		if !strings.Contains(keys, "command:") {
			text += "  command: c\n"
		}
		r := loadYAML(text + indent(keys))
		if !r.OK() || (len(r.Diagnostics) > 0) != (want != "") ||
			(want != "" && (!strings.Contains(r.Diagnostics[0].Message, want) || r.Diagnostics[0].Level != LevelNote ||
				!r.Diagnostics[0].IsPythonDifference)) {
			t.Errorf("%s: got %v, want a Python compatibility note with %q (none if empty)", keys, r.Diagnostics, want)
		}
		r = loadYAML("saltpeter_config: {default_wrapper_loglevel: quiet}\n" + text + indent(keys))
		if want != "" && r.Diagnostics[0].Level != LevelWarning {
			t.Errorf("%s in a Python-style file: problems = %v, want a warning", keys, r.Diagnostics)
		}
	}
	for keys, want := range map[string]string{
		"elasticsearch: ['http://a:9200', 'b:9200']": "http://a:9200,b:9200",
		"elasticsearch: 'http://a:9200'":             "http://a:9200",
		"elasticsearch: ''":                          "",
		"elasticsearch: no":                          "",
		"elasticsearch: []":                          "",
		"elasticsearch: 'a:9200,b:9200'":             "a:9200,b:9200",
		"my_own: 5":                                  "",
		"data_dir: /x":                               "",
		"api_ws_bind_addr: localhost":                "",
		"elasticsearch_index: Big Index":             "",
		"api_ws: 'yes'":                              "",
		"default_wrapper_loglevel: off":              "",
	} {
		if r := loadYAML("saltpeter_config: {" + keys + "}\n"); !r.OK() || r.Settings.Elasticsearch != want {
			t.Errorf("%s: load failed or the server is wrong: Elasticsearch = %q\n%s",
				keys, r.Settings.Elasticsearch, r)
		}
	}
}

// Settings that weaken access control get a warning.
func TestSecurityWarnings(t *testing.T) {
	const salt = "salt_api: [{eauth: pam, user: sp, password_file: /nowhere/x, "
	for keys, want := range map[string]string{
		"auth: none, api_ws: true":                          "can start commands",
		"api_read: open, api_ws: true":                      "can read commands",
		"wrapper_identity: token":                           "anyone who can see the Salt job",
		salt + "url: 'http://salt:8000'}]":                  "unencrypted",
		salt + "url: 'https://salt:8000', insecure: true}]": "impersonate the master",
		"auth: none":     "",
		"api_read: open": "",
		"auth: none, api_ws: true, api_ws_bind_addr: 127.0.0.1": "",
		salt + "url: 'http://localhost:8000'}]":                 "",
		salt + "url: 'https://salt:8000'}]":                     "",
	} {
		r := loadYAML("saltpeter_config: {" + keys + "}\n")
		if !r.OK() || (r.Counts.Warnings == 1) != (want != "") || !strings.Contains(r.String(), want) {
			t.Errorf("%s: want the warning %q, got\n%s", keys, want, r)
		}
	}
	n := Node{ExposeAPI: true, sources: map[string]string{"api": "--api"}}
	s := model.DefaultSettings()
	if got := n.SecurityWarnings(s); len(got) != 0 {
		t.Errorf("with tokens: warnings = %v, want none", got)
	}
	s.Auth, s.APIRead = "none", "open"
	if got := n.SecurityWarnings(s); len(got) != 2 {
		t.Errorf("without tokens: warnings = %v, want 2", got)
	}
}

// Keys and schedules in the style of other schedulers get a hint with the Saltpeter equivalent.
func TestKeySynonymsGetHints(t *testing.T) {
	for text, want := range map[string]string{
		"schedule: daily":                 "write schedule: '@daily'",
		"schedule: 12:30":                 "write schedule: '30 12 * * *'",
		"schedule: '09:05'":               "'5 9 * * *'",
		"schedule: '0:30'":                "'30 0 * * *'",
		"schedule: '00:00'":               "'0 0 * * *'",
		"schedule: every 5 minutes":       "'*/5 * * * *'",
		"schedule: 2h":                    "'0 */2 * * *'",
		"schedule: every hour":            "'@hourly'",
		"schedule: every 7 minutes":       "write 5 (min hour dom mon dow)",
		"schedule: 10s":                   "'*/10 * * * * *'",
		"schedule: 60s":                   "'* * * * *'",
		"schedule: every 60 minutes":      "'@hourly'",
		"schedule: 24h":                   "'@daily'",
		"schedule: never\ncmd: x":         "write command: instead",
		"schedule: never\nhosts: a":       "write targets: instead",
		"cron: '@daily'":                  "write schedule: instead",
		"schedule: never\nenabled: false": "the job still runs",
		"schedule: never\ntz: CET":        "write timezone?",
		"schedule: never\ntargets: all":   "write targets: '*'",
	} {
		if !strings.Contains(text, "cmd:") {
			text += "\ncommand: c"
		}
		if !strings.Contains(text, "hosts:") && !strings.Contains(text, "targets:") {
			text += "\ntargets: a"
		}
		if r := loadYAML("j:\n" + indent(text)); !strings.Contains(r.String(), want) {
			t.Errorf("%s\nproblems:\n%swant %s", text, r, want)
		}
	}
}

// Files that look like configuration but are not read get a warning. Backups and hidden files don't.
func TestLoadWarnsAboutIgnoredFiles(t *testing.T) {
	dir := t.TempDir()
	mustWriteFile(t, dir, "a.yaml", jobYAML(""))
	for _, sub := range []string{"web", ".git", "empty"} {
		if err := os.Mkdir(filepath.Join(dir, sub), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	want := map[string]string{
		"b.yml":      "rename it to b.yaml",
		"C.YAML":     "rename it to C.yaml",
		"d.yaml.txt": "rename it to d.yaml",
		"web":        "move the files up",
	}
	for _, name := range []string{
		"b.yml", "C.YAML", "d.yaml.txt", "web/e.yaml", ".git/f.yaml", "g.yaml~", "h.yaml.bak", "i.yaml.rpmsave",
		".#j.yml", "empty/k.txt",
	} {
		mustWriteFile(t, dir, name, "not: read")
	}
	r := Load(dir)
	for _, p := range r.Diagnostics {
		if hint, ok := want[p.File]; !ok || !strings.Contains(p.Hint, hint) || p.Level != LevelWarning {
			t.Errorf("problem = %v, want a warning with a hint about an ignored file", p)
		}
		delete(want, p.File)
	}
	if len(want) > 0 || !r.OK() {
		t.Errorf("load failed or warnings are missing for %v", want)
	}
}

// If a key appears in two spellings, the canonical one applies, or else the first. The other is reported as unknown.
func TestKeyInTwoSpellings(t *testing.T) {
	for keys, want := range map[string]string{"User: a\nuser: b": "b", "User: a\nUSER: b": "a"} {
		r := loadYAML(jobYAML(keys))
		if j := mustFindJob(t, r, "j"); j.User != want || !strings.Contains(r.String(), "is not a key of a job") {
			t.Errorf("%s: wrong user %s, or the other spelling is not reported\n%s", keys, j.User, r)
		}
	}
}

func TestZeroTimeoutWarnsOnlyInPythonJobs(t *testing.T) {
	const job = "j: {min: 0, hour: 3, dom: '*', mon: '*', dow: '*', targets: a, timeout: 0, "
	for keys, want := range map[string]bool{"command: c}": true, "function: test.ping}": false} {
		if got := problemsAtPath(loadYAML(job+keys), "j.timeout"); strings.Contains(got, "ended it at once") != want {
			t.Errorf("%s: problems = %q, want a warning: %v", keys, got, want)
		}
	}
}

func TestDottedEntryWarnsOnlyIfItRuns(t *testing.T) {
	for _, tc := range []struct {
		name, keys string
		runs       bool
	}{
		{"complete", "schedule: '@daily', targets: '*', command: x", true},
		{"without targets", "schedule: '@daily', command: x", false},
		{"without schedule", "targets: '*', command: x", false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := loadYAML(".base: &base {" + tc.keys + "}\nj: {<<: *base, schedule: never, targets: m1}\n")

			warns := strings.Contains(problemsAtPath(r, ".base"), "warning: is a job and runs")
			if !r.OK() || warns != tc.runs || (len(r.Jobs) == 2) != tc.runs {
				t.Errorf("want a job .base and a warning: %t; got:\n%s", tc.runs, r)
			}
		})
	}
}
