package spawn

import (
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// executorWithSaltCall returns an executor that finds a fake salt-call, which runs the given shell script.
func executorWithSaltCall(t *testing.T, script string) *LocalExecutor {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "salt-call"), []byte("#!/bin/sh\n"+script+"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	return &LocalExecutor{
		usePtrace: true, ChildCommand: selfReexecCommand(), minion: SaltMinion{ConfigDir: "/etc/my salt"},
		stateDir: dir,
		Env:      []string{"PATH=" + dir + ":/usr/bin:/bin"},
	}
}

func TestFunctionRunsSaltCall(t *testing.T) {
	const (
		printArgs = `printf '%s|' "$@" | sed 's/module-dirs=[^|]*/module-dirs/'`
		options   = `-c|/etc/my salt|--retcode-passthrough|--module-dirs|--module-executors=saltpeter|` +
			`--set-metadata={"saltpeter_run":"j_1"}|`
		busy      = `echo '{"local": ["The function \"state.sls\" is running as PID 7"]}'; `
		applying  = `echo '{"stage": "applying", "function": "cmd.run", "id": "a: b"}' >&3; `
		interrupt = "kill $PPID; while kill -0 $PPID; do sleep 0.1; done"
	)
	for _, tc := range []struct{ name, function, script, want string }{
		{
			name: "other function", function: `test.arg /* "$WORDS" 'a  b'`, script: printArgs,
			want: options + "test.arg|/*|x; y|a  b|",
		},
		{
			name: "state arguments", function: "state.apply a queue=True",
			script: "shift 6; " + printArgs + " >&2; exit 1",
			want: "error: no usable result from salt-call (exit code 1): " +
				"--out=json|--out-indent=-1|state.apply|a|queue=False|\n",
		},
		{
			name: "daemon holds the output open", function: "state.apply",
			script: `echo '{"local": {"x_|-a_|-a_|-y": {"result": null}}}'; (while kill -0 $PPID; do sleep 0.1; ` +
				`done) &`,
			want: "would change x.y a\n",
		},
		{
			name: "busy at first", function: "state.apply",
			script: `mkdir "$0.called" && { ` + busy + `exit 1; }; echo '{"local": ["Second call"]}'`,
			want:   "error: Second call\n",
		},
		{
			name: "busy without waiting", function: "state.apply queue=False", script: busy,
			want: `error: The function "state.sls" is running as PID 7` + "\n",
		},
		{
			name: "a state's own call is busy", function: "state.apply", script: applying + busy + "kill -9 $$",
			want: `error: The function "state.sls" is running as PID 7` + "\n",
		},
		{
			name: "interrupted at the start", function: "state.apply", script: interrupt,
			want: "error: stopped while starting salt-call, which may be waiting for the master\n",
		},
		{
			name: "interrupted in a state", function: "state.apply", script: applying + interrupt,
			want: `error: stopped while applying cmd.run "a: b"` + "\n",
		},
		{
			name: "interrupted after other states", function: "state.apply",
			script: `echo '"pkg_|-web_|-nginx_|-installed": {"result": true, "changes": {"omitted": true}}' >&3; ` +
				`echo '{"stage": "applying", "function": "cmd.run", "id": "mysql -px", "is_id_name": true}' >&3; ` +
				interrupt,
			want: "changed pkg.installed web\nerror: stopped while applying cmd.run mysql…\n",
		},
		{
			name: "killed after a long diff", function: "state.apply",
			script: "{ echo '[ERROR   ] File changed:'; yes +secret | head -n 2000; } >&2; kill -9 $$",
			want:   "error: no usable result from salt-call (exit code -1): signal: killed\n",
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			tempDir := t.TempDir()
			spec := &model.CommandSpec{
				Run: "j_1", Command: model.TooOldCommand, Function: tc.function,
				Env: map[string]string{"WORDS": "x; y", "TMPDIR": tempDir},
			}

			got, _ := runAndReadOutput(t, executorWithSaltCall(t, tc.script), spec)

			if got != tc.want {
				t.Errorf("output = %q, want %q", got, tc.want)
			}
			if left, _ := os.ReadDir(tempDir); len(left) > 0 {
				t.Errorf("%s was left behind", left[0].Name())
			}
		})
	}
}

//go:embed testdata/fake_salt_call.py
var fakeSaltCall string

func TestEverySaltPythonRunsExecutor(t *testing.T) {
	testenv.ForEachSaltPython(t, func(t *testing.T, python string) {
		executor := executorWithSaltCall(t, "exec "+python+` -W error -c "$SCRIPT" "$@"`)
		spec := &model.CommandSpec{
			Run: "j_1", Function: "state.apply", Env: map[string]string{"SCRIPT": fakeSaltCall},
		}

		got, _ := runAndReadOutput(t, executor, spec)

		if !strings.HasPrefix(got, "changed pkg.installed first\n") {
			t.Errorf("output = %q, want the state that the executor has reported", got)
		}
	})
}

// /bin/sh is Bash on RHEL and SUSE.
func TestFunctionKeepsBracesInEveryShell(t *testing.T) {
	for _, shell := range []string{"sh", "bash"} {
		t.Run(shell, func(t *testing.T) {
			argv := newTestExecutor().saltFunctionArgv(&model.CommandSpec{Function: "test.arg x={a:1,b:2}"})
			argv[3] = testenv.RequireProgram(t, "echo") // in place of sp_wrapper
			cmd := exec.Command(testenv.RequireProgram(t, shell))
			cmd.Args = argv

			out, err := cmd.CombinedOutput()

			got := string(out)
			const wantEnd = " test.arg x={a:1,b:2}\n"
			if err != nil || !strings.HasPrefix(got, "function ") || !strings.HasSuffix(got, wantEnd) {
				t.Errorf("arguments = %q (%v), want the braces unchanged", got, err)
			}
		})
	}
}

func TestFunctionRunsWithoutTempDir(t *testing.T) {
	const script = `test -s "${4#*=}/executors/saltpeter.py" && echo >&3 && ` +
		`echo '{"local": {"x_|-a_|-a_|-y": {"result": null}}}'`
	spec := &model.CommandSpec{Function: "state.apply", Env: map[string]string{"TMPDIR": "/proc"}}

	got, _ := runAndReadOutput(t, executorWithSaltCall(t, script), spec)

	if want := "would change x.y a\n"; got != want {
		t.Errorf("output = %q, want %q", got, want)
	}
}

func TestFunctionWithoutSaltCall(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	var out strings.Builder
	code := SaltFunctionMain([]string{"{}", "state.apply"}, &out)
	if code != 1 || !strings.Contains(out.String(), "PATH") {
		t.Errorf("got exit code %d with %q, want 1 with a note about PATH", code, out.String())
	}
}

func TestStateRunMasksSecretsBeforeShortening(t *testing.T) {
	answer := func(format string) string { return `printf '{"local": ` + format + `}' "$TOKEN"` }
	failure := func(fields string) string { return answer(`{"cmd_|-a_|-a_|-run": {"result": false, ` + fields + `}}`) }
	const noResult = "error: no usable result from salt-call (exit code 1): "
	padding := strings.Repeat("x", 390)
	cases := []struct{ script, want string }{
		{failure(`"changes": {"retcode": 1, "stderr": "401 %s"}`), "failed cmd.run a: exit code 1: 401 ***"},
		{failure(`"changes": {"retcode": 1, "stdout": "401 %s"}`), "failed cmd.run a: exit code 1: 401 ***"},
		{failure(`"comment": "` + padding + `%s"`), "failed cmd.run a: " + padding + "***"},
		{answer(`{"x_|-\\t%s_|-a_|-y": {"result": null}}`), `would change x.y "\t***"`},
		{answer(`{"x_|-a_|-%s_|-y": {"result": null}, "x_|-a_|-b_|-y": {"result": true}}`), "would change x.y a (***)"},
		{answer(`["Bad %s"]`), "error: Bad ***"},
		{answer(`"Bad %s"`), "error: Bad ***"},
		{
			`printf '{"stage": "applying", "function": "x.y", "id": "\\t%s"}\n' "$TOKEN" >&3; exit 1`,
			`error: salt-call ended while applying x.y "\t***" (exit code 1)`,
		},
		{`printf '[ERROR   ] Bad %s, too' "$TOKEN" >&2; exit 1`, noResult + "Bad ***, too"},
	}
	for _, token := range []string{strings.Repeat("long", 2000), "two  spaces", "with_|-separator"} {
		file := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
			t.Fatal(err)
		}
		spec := &model.CommandSpec{
			Command: model.TooOldCommand, Function: "state.apply",
			Secrets: map[string]model.Secret{"TOKEN": {File: file}},
		}
		for _, tc := range cases {
			if got, _ := runAndReadOutput(t, executorWithSaltCall(t, tc.script), spec); got != tc.want+"\n" {
				t.Errorf("%s with the token %.20q: output = %q, want %q", tc.script, token, got, tc.want)
			}
		}
	}
}
