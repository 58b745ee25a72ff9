package spawn

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter"
)

// executorWithSaltCall returns an executor that finds a fake salt-call, which runs the given shell script.
func executorWithSaltCall(t *testing.T, script string) *LocalExecutor {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "salt-call"), []byte("#!/bin/sh\n"+script+"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	return &LocalExecutor{
		usePtrace: true, ChildCommand: selfReexecCommand(), saltConfigDir: "/etc/my salt",
		Env: []string{"PATH=" + dir + ":/usr/bin:/bin"},
	}
}

func TestFunctionRunsSaltCall(t *testing.T) {
	const printArgs = `printf '%s|' "$@"`
	for _, tc := range []struct{ name, function, script, want string }{
		{
			name: "other function", function: `test.arg /* "$WORDS" 'a  b'`, script: printArgs,
			want: "-c|/etc/my salt|--retcode-passthrough|test.arg|/*|x; y|a  b|",
		},
		{
			name: "state arguments", function: "state.apply a queue=True", script: printArgs + " >&2; exit 1",
			want: "error: no usable result from salt-call (exit code 1): " +
				"-c|/etc/my salt|--retcode-passthrough|--out=json|--out-indent=-1|state.apply|a|queue=100|\n",
		},
		{
			name: "daemon holds the output open", function: "state.apply",
			script: `echo '{"local": {"x_|-a_|-a_|-y": {"result": null}}}'; (while kill -0 $PPID; do sleep 0.1; ` +
				`done) &`,
			want: "would change x.y a\n",
		},
		{
			name: "interrupted", function: "state.apply",
			script: "kill $PPID; while kill -0 $PPID; do sleep 0.1; done",
			want:   interruptedResult.lines[0] + "\n",
		},
		{
			name: "killed after a long diff", function: "state.apply",
			script: "{ echo '[ERROR   ] File changed:'; yes +secret | head -n 2000; } >&2; kill -9 $$",
			want:   "error: no usable result from salt-call (exit code -1): signal: killed\n",
		},
	} {
		spec := &saltpeter.CommandSpec{
			Command: saltpeter.TooOldCommand, Function: tc.function, Env: map[string]string{"WORDS": "x; y"},
		}
		if got, _ := runAndReadOutput(t, executorWithSaltCall(t, tc.script), spec); got != tc.want {
			t.Errorf("%s: output = %q, want %q", tc.name, got, tc.want)
		}
	}
}

func TestFunctionWithoutSaltCall(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	var out strings.Builder
	code := SaltFunctionMain([]string{"", "", "state.apply"}, &out)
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
		{`printf '[ERROR   ] Bad %s, too' "$TOKEN" >&2; exit 1`, noResult + "Bad ***, too"},
	}
	for _, token := range []string{strings.Repeat("long", 2000), "two  spaces", "with_|-separator"} {
		file := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
			t.Fatal(err)
		}
		spec := &saltpeter.CommandSpec{
			Command: saltpeter.TooOldCommand, Function: "state.apply",
			Secrets: map[string]saltpeter.Secret{"TOKEN": {File: file}},
		}
		for _, tc := range cases {
			if got, _ := runAndReadOutput(t, executorWithSaltCall(t, tc.script), spec); got != tc.want+"\n" {
				t.Errorf("%s with the token %.20q: output = %q, want %q", tc.script, token, got, tc.want)
			}
		}
	}
}
