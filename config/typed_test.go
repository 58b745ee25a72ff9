package config

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/syscollective/saltpeter"
)

// forms are texts that YAML takes for something else if they stand without quotes. A form that somebody meets is one more line.
var forms = []string{
	"3.10", "1.0", "0123", "0o17", "08", "1e3", "1E3", "1.5e+3", "0x1F", "0b11", "1_000", ".5", "5.", "+5", "-0", "00", "1:30", "12:30", "190:20:30.15",
	"2024-01-01", "2024-01-01 10:00:00", "2024-01-01T10:00:00Z", "YES", "yes", "No", "off", "On", "true", "FALSE", "y", "n", ".inf", "-.INF", ".nan", "=", "1.2.3",
}

// Wherever a text is meant, a value without quotes is the text in the file.
func TestTextsAsWritten(t *testing.T) {
	places := map[string]struct {
		text string // with $ for the form
		get  func(r *Result) []string
	}{
		"env":           {jobText("env: {A: $}"), func(r *Result) []string { return []string{r.Jobs[0].Env["A"]} }},
		"env, in lines": {jobText("env:\n  A: $  # remark\n  B: x"), func(r *Result) []string { return []string{r.Jobs[0].Env["A"]} }},
		"anchor":        {jobText("env: {B: &a $, A: *a}"), func(r *Result) []string { return []string{r.Jobs[0].Env["A"]} }},
		"merge": {".e: &e {A: $}\n" + jobText("env: {<<: *e, B: x}"), func(r *Result) []string {
			return []string{r.Jobs[0].Env["A"]}
		}},
		"target":        {"j: {schedule: never, command: c, targets: $}\n", func(r *Result) []string { return r.Jobs[0].Targets }},
		"targets":       {"j: {schedule: never, command: c, target_type: list, targets: [$]}\n", func(r *Result) []string { return r.Jobs[0].Targets }},
		"command":       {"j: {schedule: never, command: $, targets: a}\n", func(r *Result) []string { return []string{r.Jobs[0].Command} }},
		"user":          {jobText("user: $"), func(r *Result) []string { return []string{r.Jobs[0].User} }},
		"group":         {jobText("group: $"), func(r *Result) []string { return []string{r.Jobs[0].Group} }},
		"cwd":           {jobText("cwd: $"), func(r *Result) []string { return []string{r.Jobs[0].Cwd} }},
		"server host":   {jobText("saltpeter_server_host: $"), func(r *Result) []string { return []string{r.Jobs[0].ServerHost} }},
		"job's name":    {"$: {schedule: never, command: c, targets: a}\n", func(r *Result) []string { return []string{r.Jobs[0].Name} }},
		"local_minions": {"saltpeter_config: {launcher: local, local_minions: [$]}\n", func(r *Result) []string { return r.Settings.LocalMinions }},
		"log level": {"saltpeter_config: {default_wrapper_loglevel: $}\n" + jobText(""), func(r *Result) []string {
			return []string{r.Jobs[0].WrapperLogLevel}
		}},
		"maintenance": {"saltpeter_maintenance: {machines: [$]}\n", func(r *Result) []string { return r.Maintenance.Machines }},
		"maintenance, in lines": {"saltpeter_maintenance:\n  machines:\n  - $\n", func(r *Result) []string {
			return r.Maintenance.Machines
		}},
	}
	for name, place := range places {
		for _, form := range forms {
			r := one(strings.ReplaceAll(place.text, "$", form))
			if !r.OK() || !slices.Equal(place.get(r), []string{form}) {
				t.Errorf("%s: %s is not itself\n%s", name, form, r)
			}
		}
	}
}

// Nothing, and what YAML takes for nothing: in a variable it is the text; where it can't be told, somebody hears of it.
func TestNothingAsWritten(t *testing.T) {
	for _, form := range []string{"", "~", "null", "Null", "NULL"} {
		if r := one(jobText("env: {A: " + form + "}")); !r.OK() || r.Jobs[0].Env["A"] != form || len(r.Problems) != 1 {
			t.Errorf("variable %q is %v", form, r)
		}
		if r := one(jobText("user: " + form)); !r.OK() || r.Jobs[0].User != "" || !strings.Contains(r.String(), "j.user: is empty, and is treated as not set") {
			t.Errorf("user %q: %s", form, r)
		}
		for _, list := range []string{"saltpeter_maintenance: {machines: [a, $]}\n", "saltpeter_config: {launcher: local, local_minions: [a, $]}\n", "j: {schedule: never, command: c, target_type: list, targets: [a, $]}\n"} {
			if r := one(strings.ReplaceAll(list, "$", form)); form != "" && r.OK() {
				t.Errorf("%s of %q: %s", list, form, r)
			}
		}
		if r := one("j:\n  schedule: " + form + "\n  command: c\n  targets: a\n"); r.OK() || !strings.Contains(r.Problems[0].Message, "is empty") {
			t.Errorf("schedule %q: %s", form, r)
		}
	}
}

// What is told of variables and passwords names the key and never the value: it gets into logs, and before people who only may look.
func TestSecretsAreNotQuoted(t *testing.T) {
	const salt = "saltpeter_config: {salt_api: [{url: 'https://salt:8000', eauth: pam, user: sp, "
	for _, text := range []string{
		jobText("env: {PIN: 0074711}"), jobText("env: {PIN: [74711]}"), jobText("env: {PIN: {a: 74711}}"),
		jobText("env: {PIN: 'a\"''74711'}"), jobText("env: {PIN: “74711”}"), jobText("env: PIN=74711"), jobText("env: [PIN=74711]"),
		jobText("env:\n  PIN: *74711!"), jobText("env:\n  PIN: *x74711"), jobText("env:\n  PIN: !74711"), jobText("env:\n  PIN: #74711"), jobText("env:\n  PIN: &x74711"),
		jobText("env:\n  PIN: @74711"), jobText("env:\n  PIN: '74711'1"), jobText("env:\n  PIN: a: 74711"), jobText("env: {PIN:74711}"), jobText("env:\n  PIN: \"\\d74711\""),
		salt + "password_file: x74711}]}\n", salt + "password_env: x-74711}]}\n", salt + "password_file: [x74711]}]}\n", salt + "password_file: 0074711}]}\n",
		salt + "password_file: “x74711”}]}\n", salt + "password: 74711}]}\n", "saltpeter_config: {elasticsearch: 'ftp://74711@x'}\n", "saltpeter_config: {elasticsearch: ['http://a', 'a:74711@ x']}\n",
	} {
		r := one(text)
		if len(r.Problems) == 0 || strings.Contains(r.String(), "74711") {
			t.Errorf("%s gives\n%s", text, r)
		}
	}
}

const sample = "saltpeter_config: {launcher: salt}\n# Zürich\nnightly:\n  schedule: '30 2 * * *'\n  targets: db-1\n  command: /usr/local/bin/backup\n  env:\n    CITY: Zürich\n"

func wide(text string, order binary.AppendByteOrder, mark bool) string {
	var out []byte
	if mark {
		out = order.AppendUint16(out, 0xFEFF)
	}
	for _, u := range utf16.Encode([]rune(text)) {
		out = order.AppendUint16(out, u)
	}
	return string(out)
}

// Files as editors, web pages and other systems leave them read like clean ones, or the message names the cause and the line.
func TestFilesAsSaved(t *testing.T) {
	latin := func(s string) string { return strings.ReplaceAll(s, "ü", "\xfc") }
	change := strings.NewReplacer
	for name, c := range map[string]struct{ text, want string }{
		"mark":                         {"\uFEFF" + sample, ""},
		"UTF-16":                       {wide(sample, binary.LittleEndian, true), ""},
		"UTF-16, the other order":      {wide(sample, binary.BigEndian, true), ""},
		"UTF-16 without mark":          {wide(sample, binary.LittleEndian, false), ""},
		"UTF-16, cut off":              {wide(sample, binary.LittleEndian, true) + "a", "x.yaml: error: the file is UTF-16 and ends in the middle"},
		"Latin-1":                      {latin(sample), "x.yaml:8:12: error: the file is not UTF-8: it has the byte FC, which is ü in Windows-1252"},
		"Latin-1 in a remark":          {latin(strings.Replace(sample, "CITY: Zürich", "CITY: Bern", 1)), ""},
		"quotes of Windows":            {strings.ReplaceAll(sample, "db-1", "\x93db-1\x94"), "it has the byte 93, which is “ in Windows-1252"},
		"CRLF":                         {strings.ReplaceAll(sample, "\n", "\r\n"), ""},
		"CR":                           {strings.ReplaceAll(sample, "\n", "\r"), ""},
		"tabs after":                   {strings.ReplaceAll(sample, "\n", "\t\n"), ""},
		"tab after a colon":            {strings.ReplaceAll(sample, "targets: ", "targets:\t"), ""},
		"tab indents":                  {strings.ReplaceAll(sample, "  targets", "\ttargets"), "x.yaml:5:1: error: this is not YAML: a tab indents this line"},
		"no-break space after a colon": {strings.ReplaceAll(sample, "targets: ", "targets:\u00a0"), "x.yaml:5:11: warning: there is a no-break space"},
		"no-break space after a name":  {strings.ReplaceAll(sample, "CITY: ", "CITY:\u00a0"), "x.yaml:8:5: error: nightly.env: has a no-break space next to a colon"},
		"no-break space after a job":   {"nightly:\u00a0{schedule: '30 2 * * *', targets: db-1, command: /usr/local/bin/backup, env: {CITY: Zürich}}\n", "x.yaml:1:9: warning: there is a no-break space"},
		"no-break spaces indent":       {change("  schedule", "\u00a0\u00a0schedule", "  targets", "\u00a0 targets").Replace(sample), "x.yaml:4:1: warning: there is a no-break space"},
		"no-break space at the end":    {strings.ReplaceAll(sample, "db-1", "db-1\u00a0"), "x.yaml:5:12: warning: nightly.targets: a no-break space is not part of the value"},
		"no-break space in a schedule": {strings.ReplaceAll(sample, "30 2", "30\u00a02"), "x.yaml:4:16: warning: nightly.schedule: contains a no-break space"},
		"zero width":                   {strings.ReplaceAll(sample, "targets:", "targets\u200b:"), "x.yaml:5:10: warning: there is a zero-width space"},
		"zero width in a machine":      {strings.ReplaceAll(sample, "db-1", "'db\u200b-1'"), "x.yaml:5:15: warning: nightly.targets: contains a zero-width space"},
		"mark in the middle":           {strings.ReplaceAll(sample, "nightly", "\uFEFFnightly"), "x.yaml:3:1: warning: there is a byte-order mark"},
		"curly quotes":                 {strings.ReplaceAll(sample, "db-1", "‘db-1’"), "x.yaml:5:12: warning: nightly.targets: a curly quote is not part"},
		"curly quotes, schedule":       {strings.ReplaceAll(sample, "'30 2 * * *'", "“30 2 * * *”"), "x.yaml:4:13: warning: nightly.schedule: contains a curly quote, which is read"},
		"curly quotes, command":        {strings.ReplaceAll(sample, "/usr/local/bin/backup", "“/usr/local/bin/backup”"), "x.yaml:6:12: warning: nightly.command: a curly quote"},
		"dash in a schedule":           {strings.ReplaceAll(sample, "* * *'", "* * 1–5'"), "x.yaml:4:24: warning: nightly.schedule: contains a dash"},
		"line separator":               {strings.ReplaceAll(sample, "/local/", "/local\u2028/"), "x.yaml:6:22: warning: this line ends with an invisible line separator"},
		"web page's characters":        {sample + "b: {schedule: never, targets: a, command: 'a &amp;&amp; b'}\n", "x.yaml:9:44: warning: b.command: contains &amp;"},
		"stars in one line":            {"j: {schedule: */5 * * * *, command: c, targets: [*]}\n", "x.yaml:1:15: error: j.schedule: unquoted * starts a YAML alias"},
		"no blank after a colon":       {strings.ReplaceAll(sample, "schedule: ", "schedule:"), "x.yaml:4:1: error: this is not YAML: the colon after a key needs a space"},
		"jobs below another key":       {sample + "jobs:\n  a: {schedule: never, command: c, targets: a}\n", "x.yaml:9:1: warning: jobs: is not a job, and its contents are ignored"},
		"full-width colon":             {strings.ReplaceAll(sample, "targets: ", "targets："), "x.yaml:5:10: warning: there is a full-width colon"},
		"case of keys":                 {change("schedule", "Schedule", "targets", "TARGETS", "saltpeter_config", "Saltpeter-Config", "launcher", "Launcher").Replace(sample), "x.yaml:4:3: warning: nightly.schedule: Schedule is read as schedule"},
		"doubled key":                  {strings.ReplaceAll(sample, "  targets:", "  targets: x\n  targets:"), "x.yaml:6:3: warning: nightly.targets: the key targets is written twice"},
		"code fence":                   {"```yaml\n" + sample + "```\n", "x.yaml:1:1: error: this is not YAML: ``` is Markdown"},
		"document mark":                {"---\n" + sample + "...\n", ""},
	} {
		r := one(c.text)
		var all strings.Builder
		for _, p := range r.Problems {
			all.WriteString(p.String() + "\n")
		}
		if c.want == "" && len(r.Problems) > 0 || !strings.Contains(all.String(), c.want) {
			t.Errorf("%s: got\n%swant %q", name, all.String(), c.want)
		}
		if !r.OK() {
			continue
		}
		j := jobOf(t, r, "nightly")
		if j.Schedule.Hour != "2" || j.Targets[0] != "db-1" && name != "zero width in a machine" || j.Command != "/usr/local/bin/backup" || !strings.HasPrefix(j.Env["CITY"], "Zürich") && name != "Latin-1 in a remark" {
			t.Errorf("%s: read %+v", name, j)
		}
	}
}

// An expression that no machine's id looks like is told, with what it probably is.
func TestDoubtfulTargets(t *testing.T) {
	for keys, want := range map[string]string{
		"targets: 'G@role:web'": "target_type: compound", "targets: web-* and not web-9": "target_type: compound", "targets: (E@db or web*)": "target_type: compound",
		"targets: 'not db-1'": "target_type: compound", "targets: web-1,web-2": "target_type: list", "targets: 'web-*, db-*'": "targets: 'web-* or db-*'",
		"targets: web-1 web-2": "commas", "targets: 10.0.0.0/8": "target_type: ipcidr", "targets: 'os:Debian'": "target_type: grain", `targets: 'web-\d+'`: "target_type: pcre",
		"targets: '^web'": "target_type: pcre", "targets: 'web-(1|2)'": "target_type: pcre", "targets: 'web-{1,2}'": "target_type: compound",
		"targets: [web-*, db-1]\ntarget_type: list": "target_type: compound", "targets: web-1,web-2\ntarget_type: compound": "L@web-1,web-2",
		"targets: Debian\ntarget_type: grain": "NAME:VALUE", "targets: [web-1 web-2]\ntarget_type: list": "commas",
		// and these are fine
		"targets: 'web-[1,2]*'": "", "targets: '*'": "", "targets: zürich.example.com": "", "targets: [web-1, db-1]": "", "targets: 10.0.0.1": "", "targets: 'web-?'": "",
		"targets: 'G@role:web and *.example.com'\ntarget_type: compound": "", "targets: 'os:Debian'\ntarget_type: grain": "", "targets: web-1,web-2\ntarget_type: list": "", "targets: band": "", "targets: or-1": "",
	} {
		r := one("j:\n  schedule: never\n  command: c\n" + indent(keys))
		if !r.OK() || (len(r.Problems) > 0) != (want != "") || want != "" && !strings.Contains(r.Problems[0].Hint, want) {
			t.Errorf("%s: got %v, want %q", keys, r.Problems, want)
		}
	}
	r := one("j: {schedule: never, command: c, targets: [web-1, db-1]}\n")
	if j := jobOf(t, r, "j"); j.TargetType != "list" || len(j.Targets) != 2 {
		t.Errorf("a list of machines is %s %q", j.TargetType, j.Targets)
	}
}

// What worked with the Python program works, and what a job did otherwise there is told: as a warning where the files come from there.
func TestPythonDidOtherwise(t *testing.T) {
	for keys, want := range map[string]string{
		`command: find . -name \*.tmp`: "doubled the backslashes", `command: grep 'a\.b'`: "", `command: sed 's/"//'`: "never started", "command: |\n  a\n  b": "each line break",
		"command: \"a\\tb\"": "each tab", "timeout: 0": "ended it at once", "timeout: 1": "", "env: {A: 'x\\y'}": "doubled the backslashes", "env: {A: yes}": "as it is written",
		"use_wrapper: no\ncommand: a\\b": "", "use_wrapper: no\ntimeout: 0": "",
	} {
		text := "j:\n  schedule: never\n  targets: a\n"
		if !strings.Contains(keys, "command:") {
			text += "  command: c\n"
		}
		r := one(text + indent(keys))
		if !r.OK() || (len(r.Problems) > 0) != (want != "") || want != "" && (!strings.Contains(r.Problems[0].Message, want) || r.Problems[0].Level != LevelNote || !r.Problems[0].Python) {
			t.Errorf("%s: got %v, want %q", keys, r.Problems, want)
		}
		if r = one("saltpeter_config: {default_wrapper_loglevel: quiet}\n" + text + indent(keys)); want != "" && r.Problems[0].Level != LevelWarning {
			t.Errorf("%s, in a file that comes from there: %v", keys, r.Problems)
		}
	}
	for keys, want := range map[string]string{
		"elasticsearch: ['http://a:9200', 'b:9200']": "http://a:9200,b:9200", "elasticsearch: 'http://a:9200'": "http://a:9200", "elasticsearch: ''": "", "elasticsearch: no": "", "elasticsearch: []": "",
		"elasticsearch: 'a:9200,b:9200'": "a:9200,b:9200", "my_own: 5": "", "data_dir: /x": "", "api_ws_bind_addr: localhost": "", "elasticsearch_index: Big Index": "", "api_ws: 'yes'": "", "default_wrapper_loglevel: off": "",
	} {
		if r := one("saltpeter_config: {" + keys + "}\n"); !r.OK() || r.Settings.Elasticsearch != want {
			t.Errorf("%s: %q\n%s", keys, r.Settings.Elasticsearch, r)
		}
	}
}

// Settings that let others in are told.
func TestExposed(t *testing.T) {
	const salt = "salt_api: [{eauth: pam, user: sp, password_file: /nowhere/x, "
	for keys, want := range map[string]string{
		"auth: none, api_ws: true": "can start commands", "api_read: open, api_ws: true": "can read commands", "wrapper_identity: token": "anyone who can see the Salt job",
		salt + "url: 'http://salt:8000'}]": "unencrypted", salt + "url: 'https://salt:8000', insecure: true}]": "impersonate the master",
		"auth: none": "", "api_read: open": "", "auth: none, api_ws: true, api_ws_bind_addr: 127.0.0.1": "", salt + "url: 'http://localhost:8000'}]": "", salt + "url: 'https://salt:8000'}]": "",
	} {
		r := one("saltpeter_config: {" + keys + "}\n")
		if !r.OK() || (r.Counts.Warnings == 1) != (want != "") || !strings.Contains(r.String(), want) {
			t.Errorf("%s: want %q\n%s", keys, want, r)
		}
	}
	n := Node{API: true, sources: map[string]string{"api": "--api"}}
	s := saltpeter.DefaultSettings()
	if got := n.Exposed(s); len(got) != 0 {
		t.Errorf("with tokens: %v", got)
	}
	s.Auth, s.APIRead = "none", "open"
	if got := n.Exposed(s); len(got) != 2 {
		t.Errorf("without: %v", got)
	}
}

// What people write who come from other programs is told in the words that are known here.
func TestOtherWords(t *testing.T) {
	for text, want := range map[string]string{
		"schedule: daily": "write schedule: '@daily'", "schedule: 12:30": "write schedule: '30 12 * * *'", "schedule: '09:05'": "'5 9 * * *'", "schedule: every 5 minutes": "'*/5 * * * *'",
		"schedule: 2h": "'0 */2 * * *'", "schedule: every hour": "'@hourly'", "schedule: every 7 minutes": "write 5 (min hour dom mon dow)", "schedule: 10s": "'*/10 * * * * *'",
		"schedule: never\ncmd: x": "write command: instead", "schedule: never\nhosts: a": "write targets: instead", "cron: '@daily'": "write schedule: instead",
		"schedule: never\nenabled: false": "the job still runs", "schedule: never\ntz: CET": "write timezone?", "schedule: never\ntargets: all": "write targets: '*'",
	} {
		if !strings.Contains(text, "cmd:") {
			text += "\ncommand: c"
		}
		if !strings.Contains(text, "hosts:") && !strings.Contains(text, "targets:") {
			text += "\ntargets: a"
		}
		if r := one("j:\n" + indent(text)); !strings.Contains(r.String(), want) {
			t.Errorf("%s\ngives\n%swant %s", text, r, want)
		}
	}
}

// Files that look as if they were to be read, and are not, are told; those that are left out on purpose are not.
func TestOverlookedFiles(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "a.yaml", jobText(""))
	for _, sub := range []string{"web", ".git", "empty"} {
		if err := os.Mkdir(filepath.Join(dir, sub), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	want := map[string]string{"b.yml": "rename it to b.yaml", "C.YAML": "rename it to C.yaml", "d.yaml.txt": "rename it to d.yaml", "web": "move the files up"}
	for _, name := range []string{"b.yml", "C.YAML", "d.yaml.txt", "web/e.yaml", ".git/f.yaml", "g.yaml~", "h.yaml.bak", "i.yaml.rpmsave", ".#j.yml", "empty/k.txt"} {
		write(t, dir, name, "not: read")
	}
	r := Load(dir)
	for _, p := range r.Problems {
		if hint, ok := want[p.File]; !ok || !strings.Contains(p.Hint, hint) || p.Level != LevelWarning {
			t.Errorf("%v", p)
		}
		delete(want, p.File)
	}
	if len(want) > 0 || !r.OK() {
		t.Errorf("nothing is said of %v", want)
	}
}

// Of one key in two forms the usual one counts, else the first; the other does nothing, and is told.
func TestKeysInTwoForms(t *testing.T) {
	for keys, want := range map[string]string{"User: a\nuser: b": "b", "User: a\nUSER: b": "a"} {
		r := one(jobText(keys))
		if j := jobOf(t, r, "j"); j.User != want || !strings.Contains(r.String(), "is not a key of a job") {
			t.Errorf("%s: user %s\n%s", keys, j.User, r)
		}
	}
}
