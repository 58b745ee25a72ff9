package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/config"
)

func TestImportCrontab(t *testing.T) {
	dir := t.TempDir()
	crontabPath := filepath.Join(dir, "web.tab")
	mustWriteFile(t, crontabPath, "MAILTO=a@b\n0 3 * * * root /usr/bin/tidy\n@reboot root /usr/bin/greet\n")

	code, out, errs := runSpctl(t.Context(), nil, "", nil, "import", "crontab", "web-1="+crontabPath,
		"web-2="+crontabPath)
	if code != 0 || !strings.Contains(out, "targets:\n    - web-1\n    - web-2\n") ||
		strings.Count(out, "/usr/bin/tidy") != 1 || !strings.Contains(out, "overlap: machine") {
		t.Errorf("exit %d, want 0 and one tidy job that runs independently on web-1 and web-2:\n%s", code, out)
	}
	for _, want := range []string{
		"left out: web-1:" + crontabPath + ":3: @reboot", "no longer mailed", "1 job from 2 crontabs; 2 lines left out",
	} {
		if !strings.Contains(errs, want) {
			t.Errorf("stderr does not contain %q:\n%s", want, errs)
		}
	}

	_, same, errs := runSpctl(t.Context(), nil, "", nil, "import", "crontab", "--write", "-", "web-1="+crontabPath,
		"web-2="+crontabPath)
	if same != out {
		t.Errorf("import to standard output differs from the first import:\n%s%s", same, errs)
	}
	// The test's standard input is empty.
	_, _, errs = runSpctl(t.Context(), nil, "", nil, "import", "crontab", "web-1=-")
	if !strings.Contains(errs, "from 1 crontab") {
		t.Errorf("import from stdin: stderr = %s, want it to report 1 crontab", errs)
	}

	outputDir := filepath.Join(dir, "jobs")
	if err := os.Mkdir(outputDir, 0o755); err != nil {
		t.Fatal(err)
	}
	mustWriteFile(t, filepath.Join(outputDir, "old.yaml"), "tidy: {schedule: never, targets: a, command: b}\n")
	code, _, errs = runSpctl(t.Context(), nil, "", nil, "import", "crontab", "--write", outputDir, crontabPath)
	if code != 0 {
		t.Fatalf("exit %d, want 0: %s", code, errs)
	}
	if r := config.Load(outputDir); !r.OK() || len(r.Jobs) != 2 {
		t.Errorf("written files are not a valid configuration with 2 jobs: %s", r)
	}
	code, _, errs = runSpctl(t.Context(), nil, "", nil, "import", "crontab", "--write", outputDir, crontabPath)
	if code != exitConflict || !strings.Contains(errs, "nothing was written") {
		t.Errorf("second import: exit %d, want a conflict with nothing written: %s", code, errs)
	}
}

// When importing a directory, the files that cron ignores are reported and not converted to jobs.
func TestImportCrontabDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cron.d")
	if err := os.MkdirAll(filepath.Join(dir, "old"), 0o755); err != nil {
		t.Fatal(err)
	}
	mustWriteFile(t, filepath.Join(dir, "tidy"), "0 3 * * * root /usr/bin/tidy\n")
	mustWriteFile(t, filepath.Join(dir, "sweep.off"), "0 4 * * * root /usr/bin/sweep\n")
	for cron, want := range map[string]int{"debian": 1, "cronie": 2} {
		code, out, errs := runSpctl(t.Context(), nil, "", nil, "import", "crontab", "--cron", cron, dir)
		if code != 0 || strings.Count(out, "command: ") != want ||
			strings.Contains(errs, "sweep.off: Debian's cron ignores") != (want == 1) ||
			!strings.Contains(errs, "old: is a subdirectory") {
			t.Errorf("%s: exit %d, want 0, only the jobs this cron runs, and notes on the rest: %s%s",
				cron, code, out, errs)
		}
	}
}

// This test uses a fake salt command that responds like the real one for two machines.
func TestImportCrontabFromMinions(t *testing.T) {
	bin := t.TempDir()
	mustWriteFile(t, filepath.Join(bin, "salt"), `#!/bin/sh
for a; do case "$a" in *zoneinfo*) script=$a;; --preview-target) echo '["web-1", "web-2"]'; exit;; esac; done
mkdir -p "$0.d/etc" && printf '5 4 * * * root /usr/bin/tidy\n' > "$0.d/tab"
answer="zone Europe/Zurich\nfile $(printf /etc/crontab | base64) $(base64 < "$0.d/tab")"
printf '{"web-1": "%s", "web-2": "%s"}' "$answer" "$answer"
`)
	if err := os.Chmod(filepath.Join(bin, "salt"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	code, out, errs := runSpctl(t.Context(), nil, "", nil, "import", "crontab", "--minions", "web-*")
	if code != 0 || !strings.Contains(out, "timezone: Europe/Zurich") || !strings.Contains(out, "- web-2") ||
		!strings.Contains(out, "user: root") {
		t.Errorf("exit %d, want 0 and jobs with the minion's zone, name and user: %s\n%s", code, errs, out)
	}
}

// This test uses a fake salt command that responds to schedule.list like the real one.
func TestImportSalt(t *testing.T) {
	bin := t.TempDir()
	mustWriteFile(t, filepath.Join(bin, "salt"), `#!/bin/sh
case "$*" in
  *"-C web-* schedule.list return_yaml=False show_all=True") ;;
  *"--preview-target -C web-*") echo '["web-4", "web-1", "web-2", "web-3"]'; exit;;
  *) exit 1;;
esac
echo '{"web-1": {"schedule": {"patch": {"function": "state.apply", "hours": 1, "enabled": true,' \
  '"kwargs": {"pillar": {"z": 1.0, "a": 2}}},' \
  '"null": {"function": "a.b", "hours": 1},' \
  '"off": {"function": "a.b", "enabled": false}}}, "web-2": false}'
`)
	if err := os.Chmod(filepath.Join(bin, "salt"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	code, out, errs := runSpctl(t.Context(), nil, "", nil, "import", "salt", "--minions", "web-*", "--timezone",
		"Europe/Zurich")
	if code != 0 || !strings.Contains(out, "timezone: Europe/Zurich") || !strings.Contains(out, "targets: web-1") {
		t.Errorf("exit %d, want 0 and a job for web-1 in Europe/Zurich: %s\n%s", code, errs, out)
	}
	if !strings.Contains(out, `{"z": 1.0, "a": 2}`) {
		t.Errorf("want the pillar in its original order:\n%s", out)
	}
	for _, want := range []string{
		"off: is disabled", "null: is disabled", "web-2: has no schedule",
		"the schedules of 2 minions, which did not answer: web-3, web-4\n", "splay now spreads the starts of 1 job",
		"1 job; 3 left out, and all of 2 minions", "add new minions yourself", "schedule.list hides dry_run",
		"check the arguments of 1 job for secrets",
	} {
		if !strings.Contains(errs, want) {
			t.Errorf("stderr does not contain %q:\n%s", want, errs)
		}
	}
	pillar := filepath.Join(bin, "schedule.sls")
	mustWriteFile(t, pillar, "schedule: {patch: {function: state.apply, days: 2}}\n")
	outputDir := filepath.Join(bin, "jobs")
	if err := os.Mkdir(outputDir, 0o755); err != nil {
		t.Fatal(err)
	}
	code, _, errs = runSpctl(t.Context(), nil, "", nil, "import", "salt", "--write", outputDir, "db-*="+pillar)
	if code != 0 {
		t.Fatalf("exit %d, want 0: %s", code, errs)
	}
	if r := config.Load(outputDir); !r.OK() || len(r.Jobs) != 1 || r.Jobs[0].Targets[0] != "db-*" {
		t.Errorf("written files are not a valid configuration with one job for db-*: %s", r)
	}
	code, _, errs = runSpctl(t.Context(), nil, "", nil, "import", "salt", pillar)
	if code != 0 || !strings.Contains(errs, "1 job will run on all machines") {
		t.Errorf("without targets: exit %d, want 0 and 1 job on all machines: %s", code, errs)
	}
}

func TestImportSaltAsksForWhatScheduleListHides(t *testing.T) {
	bin := t.TempDir()
	const script = `#!/bin/sh
entry() { echo '{"function": "a.b", "hours": 1, "enabled": true, "args": ["'$1'"]}'; }
case "$*" in
  *slsutil.renderer*) echo '{"a": "failed", "b": {"entries": ["j"], "pillar_failed": true,
    "hidden": {"dry": {"dry_run": true}, "empty": {"kwargs": null}}}}'; exit 1;;
  *--preview-target*) echo '["a", "b"]';;
  *) echo '{"a": {"i": '$(entry x)'}, "b": {"j": '$(entry hunter2)', "k": '$(entry y)',
    "dry": '$(entry z)', "empty": '$(entry z)'}}';;
esac
`
	if err := os.WriteFile(filepath.Join(bin, "salt"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	_, out, errs := runSpctl(t.Context(), nil, "", nil, "import", "salt", "--minions", "*")
	if strings.Contains(out+errs, "hunter2") {
		t.Errorf("the output has the secret:\n%s%s", out, errs)
	}
	for _, want := range []string{
		"b: j: has sdb:// arguments", "arguments of 2 jobs for secrets", "dry: has dry_run",
		"check that Salt ran 1 job", "b: its pillar has errors", "2 jobs; 4 left",
	} {
		if !strings.Contains(errs, want) {
			t.Errorf("stderr does not contain %q:\n%s", want, errs)
		}
	}
}

func TestImportSaltFileArguments(t *testing.T) {
	t.Chdir(t.TempDir())
	const schedule = "schedule: {j: {function: site.deploy, hours: 1}}\n"
	mustWriteFile(t, "master", schedule)
	mustWriteFile(t, "other.conf", schedule)
	if err := os.Mkdir("minion.d", 0o755); err != nil {
		t.Fatal(err)
	}
	mustWriteFile(t, "minion.d/master.conf", schedule)
	mustWriteFile(t, "keys.sls", schedule+"interface: eth0\n")
	mustWriteFile(t, "minion", "schedule: {j: {function: cmd.run, args: ['echo {{.Names}}'], hours: 1}}\n")
	mustWriteFile(t, "answers.json", `{"web-1": {"j": {"function": "a.b", "hours": 1}}}`)
	mustWriteFile(t, "nested.sls", `{"salt": {"j": {"function": "a.b", "hours": 1}}}`)
	mustWriteFile(t, "id.conf", "id: web-7\n"+schedule)
	mustWriteFile(t, "broken.json", `{"web-1": {}} {"web-2": `)
	for _, tc := range []struct {
		args string
		ok   bool
		want string
	}{
		{"salt-1=master", true, "command: salt-run site.deploy"},
		{"master", false, "must not run on all machines"},
		{"--master salt-1=other.conf", true, "command: salt-run site.deploy"},
		{"S@10.0.0.0/8=other.conf", true, "targets: S@10.0.0.0/8\n  target_type: compound\n  function: site.deploy"},
		{"minion.d/master.conf", true, "function: site.deploy"},
		{"--master=false master", true, "function: site.deploy"},
		{"--master=false keys.sls", true, "function: site.deploy"},
		{"minion", true, "command: echo {{.Names}}"},
		{"db*=answers.json", true, "the targets db* are ignored"},
		{"db*=nested.sls", false, "salt: j: is not below a top-level"},
		{"id.conf", true, "targets: web-7\n"},
		{"db*=id.conf", true, "targets: db*\n"},
		{"--write missing other.conf", false, "there is no directory missing"},
		{"other.conf broken.json", false, "read broken.json: JSON document 2"},
	} {
		args := append([]string{"import", "salt"}, strings.Fields(tc.args)...)
		code, out, errs := runSpctl(t.Context(), nil, "", nil, args...)
		if (code == 0) != tc.ok || (out != "") != tc.ok || !strings.Contains(out+errs, tc.want) {
			t.Errorf("%s: exit %d, want success %v and %q:\n%s%s", tc.args, code, tc.ok, tc.want, out, errs)
		}
	}
}

func mustWriteFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestImportSaltpeter(t *testing.T) {
	dir := t.TempDir()
	const times = "min: 0, hour: 3, dom: '*', mon: '*', dow: '*', targets: a"
	mustWriteFile(t, filepath.Join(dir, "old.yaml"), "same: {"+times+", command: x | grep y | gzip}\n"+
		"other.one: {"+times+", command: x, hard_timeout: 60}\nbad: {"+times+", command: x, timeout: soon}\n"+
		"other: {"+times+", command: x}\n")
	code, out, errs := runSpctl(t.Context(), apitest.New(), "", nil, "import", "saltpeter", dir)
	for _, want := range []string{
		"same  as before\n  old.yaml:1:76: warning: same.command: can succeed even if x fails",
		"2026-11-24 03:00:00, 2026-11-25 03:00:00", "other.one  different\n  old.yaml:2", "bad  refused\n  old.yaml:3",
		"4 jobs: 2 as before, 1 different, 1 refused",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("stdout does not contain %q:\n%s%s", want, out, errs)
		}
	}
	if code != exitInvalidConfig {
		t.Errorf("exit %d, want exitInvalidConfig", code)
	}
}

func TestParseScriptOutputRejectsMinionWithoutBase64(t *testing.T) {
	_, err := new(crontabImportOptions).parseHostReport("web-1", "zone UTC\nfile  \n")
	if err == nil || !strings.Contains(err.Error(), "web-1 sent a crontab without its name") {
		t.Errorf("err = %v, want it to report a crontab without a name from web-1", err)
	}
}

// The script must expand the pattern for limits.d, but not the * that stands for all users in those files.
func TestDescribeHostReadsLimitsDirectory(t *testing.T) {
	etc := t.TempDir()
	if err := os.MkdirAll(filepath.Join(etc, "security/limits.d"), 0o700); err != nil {
		t.Fatal(err)
	}
	mustWriteFile(t, filepath.Join(etc, "security/limits.conf"), "# comment\n* soft core 0\n")
	mustWriteFile(t, filepath.Join(etc, "security/limits.d/db.conf"), "postgres hard nofile 4096\n")
	cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", strings.ReplaceAll(describeHostScript, "/etc/", "./"))
	cmd.Dir = etc
	output, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	_, limits, _ := strings.Cut(string(output), "\nlimits")
	if got := slices.Sorted(strings.FieldsSeq(limits)); !slices.Equal(got, []string{"*", "postgres"}) {
		t.Errorf("got limits for %q, want * and postgres", got)
	}
}

func TestImportReportsPAMUmask(t *testing.T) {
	for _, tc := range []struct{ name, pam, want string }{
		{"from login.defs", "session optional pam_umask.so", "(0077)"},
		{"from an option", "session optional pam_umask.so umask=0027", "(0027)"},
		{"as in jobs", "session optional pam_umask.so umask=22", ""},
		{"module not used", "# session optional pam_umask.so", ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir := t.TempDir()
			if err := os.Mkdir(filepath.Join(dir, "pam.d"), 0o700); err != nil {
				t.Fatal(err)
			}
			mustWriteFile(t, filepath.Join(dir, "pam.d/cron"), "@include common\n")
			mustWriteFile(t, filepath.Join(dir, "pam.d/common"), tc.pam+"\n")
			mustWriteFile(t, filepath.Join(dir, "login.defs"), "UMASK\t077\n")
			mustWriteFile(t, filepath.Join(dir, "describe"), strings.ReplaceAll(describeHostScript, "/etc/", dir+"/")+
				"echo file $(printf /etc/crontab | base64) $(echo '@daily root true' | base64)")
			salt := "#!/bin/sh\n" + `case "$*" in *preview-target*) echo '["a"]'; exit; esac; ` +
				`printf '{"a": "%s"}' "$(sh ` + dir + `/describe | sed 's/$/\\n/' | tr -d '\n')"`
			if err := os.WriteFile(filepath.Join(dir, "salt"), []byte(salt), 0o755); err != nil {
				t.Fatal(err)
			}
			t.Setenv("PATH", dir+":"+os.Getenv("PATH"))

			code, _, notes := runSpctl(t.Context(), nil, "", nil, "import", "crontab", "--minions", "a")

			if code != 0 || strings.Contains(notes, "PAM's umask "+tc.want) != (tc.want != "") {
				t.Errorf("got exit code %d and %s, want the umask %q", code, notes, tc.want)
			}
		})
	}
}

func TestImportExplainsSaltFailures(t *testing.T) {
	const traceback = `printf 'Traceback (most recent call last):\n  File "salt", line 8\n%s\n' >&2 `
	bin := t.TempDir()
	t.Setenv("PATH", bin)
	for _, tc := range []struct{ minions, script, want string }{
		{"a", "", "run it on a Salt master"},
		{"a", traceback + "'SaltClientError: The master is not responding.'", "check that salt-master is running"},
		{"a", traceback + "'PermissionError: denied'", "exit status 1: PermissionError: denied"},
		{"web-1,db-*", `echo "$*" >&2`, "-C web-1 or db-* schedule.list"},
		{"L@web-1,db-1", `echo "$*" >&2`, "-C L@web-1,db-1 schedule.list"},
	} {
		if tc.script != "" {
			script := []byte("#!/bin/sh\n" + tc.script + "\nexit 1\n")
			if err := os.WriteFile(filepath.Join(bin, "salt"), script, 0o755); err != nil {
				t.Fatal(err)
			}
		}
		code, _, errs := runSpctl(t.Context(), nil, "", nil, "import", "salt", "--minions", tc.minions)
		if code == 0 || !strings.Contains(errs, tc.want) || strings.Contains(errs, "Traceback") {
			t.Errorf("%+v: exit %d, want a failure without a traceback:\n%s", tc, code, errs)
		}
	}
}
