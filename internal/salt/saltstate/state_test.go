package saltstate

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestFailedStateHidesCommandsAndQueries(t *testing.T) {
	for _, tc := range []struct{ key, comment, stderr, want string }{
		{
			key:  "cmd_|-login -p hunter2_|-login -p hunter2_|-run",
			want: "failed cmd.run login…: exit code 2",
		},
		{
			key: "cmd_|-a_|-cd /\necho (hunter2_|-run", stderr: "bash: -c: line 2: `echo (hunter2'",
			want: "failed cmd.run a: exit code 2: bash: -c: line 2: `…'",
		},
		{
			key: "file_|-a_|-a_|-managed", comment: "Source file salt://a?token=hunter2 not found",
			want: "failed file.managed a: Source file salt://a?… not found",
		},
	} {
		t.Run(tc.want, func(t *testing.T) {
			state := map[string]any{"result": false, "comment": tc.comment}
			if tc.comment == "" {
				state["changes"] = map[string]any{"retcode": 2, "stderr": tc.stderr}
			}
			output, err := json.Marshal(map[string]any{"local": map[string]any{tc.key: state}})
			if err != nil {
				t.Fatal(err)
			}

			result := ReadCallResult(strings.NewReader(string(output)), func(text string) string { return text })
			lines, _ := result.Summarize(SaltCallExit{ExitCode: 2}, false)

			if got := strings.Join(lines, "\n"); got != tc.want {
				t.Errorf("summary = %q, want %q", got, tc.want)
			}
		})
	}
}

// Each failed state is a problem of its own, so two states must never get the same line.
func TestCommandsWithSameFirstWordStayDistinct(t *testing.T) {
	summarize := func(firstResult, secondResult string) string {
		output := `{"local": {` +
			`"cmd_|-apt update_|-apt update_|-run": {"__run_num__": 0, "result": ` + firstResult + `},` +
			`"cmd_|-apt upgrade_|-apt upgrade_|-run": {"__run_num__": 1, "result": ` + secondResult + `}}}`
		result := ReadCallResult(strings.NewReader(output), func(text string) string { return text })
		lines, _ := result.Summarize(SaltCallExit{ExitCode: 2}, false)
		return strings.Join(lines, "\n")
	}

	first, second := summarize("false", "true"), summarize("true", "false")

	if first == second || strings.Contains(first+second, "apt up") {
		t.Errorf("the summaries are %q and %q, want different ones without the commands", first, second)
	}
}
