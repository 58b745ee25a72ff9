package saltclient

import (
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestShellPublication(t *testing.T) {
	for _, c := range []struct {
		shell, command, wantCommand string
		wantShell                   any
		wantPythonShell             bool
	}{
		{"", "ls\n", "ls\n", "/bin/sh", true},
		{model.ShellCmd, "dir \"C:\\a b\" | sort\n", `dir "C:\a b" | sort`, "cmd", true},
		{model.ShellPowerShell, `"100%" | Out-Host`, `"100%" | Out-Host`, "powershell", false},
		{model.ShellPwsh, "'é😀'", pwshCommandPrefix + "JwDpAD3YAN4nAA==", nil, false},
	} {
		job := &model.Job{Shell: c.shell, Command: c.command, TargetType: "glob", Targets: []string{"*"}}
		got := wrapperlessPublication(&model.Launch{}, job, time.Time{}).Kwargs
		if got["cmd"] != c.wantCommand || got["shell"] != c.wantShell || got["python_shell"] != c.wantPythonShell {
			t.Errorf("%q: kwargs = %v, want cmd %q, shell %v and python_shell %v",
				c.shell, got, c.wantCommand, c.wantShell, c.wantPythonShell)
		}
	}
}

// A minion that doesn't match the target must get a script in the job's shell, or it could exit with 0.
func TestUnmatchedScriptUsesJobShell(t *testing.T) {
	powerShellScript := "Write-Output '" + unmatchedText + "'; exit 125"
	for shell, want := range map[string]string{
		model.ShellCmd:        "echo " + unmatchedText + "& exit 125",
		model.ShellPowerShell: powerShellScript,
		model.ShellPwsh:       pwshCommandPrefix + encodePowerShellScript(powerShellScript),
	} {
		job := &model.Job{Shell: shell, Command: "dir", TargetType: "grain", Targets: []string{"os:Windows"}}
		got := wrapperlessPublication(&model.Launch{}, job, time.Time{}).Kwargs["cmd"].(string)
		if !strings.HasSuffix(got, "{% else %}"+want+"{% endif %}") {
			t.Errorf("%s: template = %q, want %q if unmatched", shell, got, want)
		}
	}
	if strings.ContainsAny(unmatchedText, `'"&|<>^%()`) {
		t.Errorf("unmatchedText = %q, want no characters that need escaping in cmd or PowerShell", unmatchedText)
	}
	if got := (Return{Code: unmatchedCode, Stdout: unmatchedText + "\r\n"}).toWrapperlessResult("cmd"); !got.Unmatched {
		t.Errorf("result with CRLF = %+v, want unmatched", got)
	}
}

func TestMissingWindowsShellIsExplained(t *testing.T) {
	refusal := Return{Minion: "win", Code: 1, SaltError: "ERROR: shell binary not found: None"}
	if got := refusal.errorText(); got != windowsHint {
		t.Errorf("error of a wrapper launch = %q, want %q", got, windowsHint)
	}
	for shell, want := range map[string]string{
		"":                    windowsHint,
		model.ShellPowerShell: "powershell is not in the minion's PATH",
	} {
		got := refusal.toWrapperlessResult(shell)
		if got.Code != 1 || got.Text != want || string(got.Output) != refusal.SaltError+"\n"+want {
			t.Errorf("%q: result = %+v, want a failure that says %q", shell, got, want)
		}
	}
}

func TestShellStartErrorOmitsEnvironment(t *testing.T) {
	const context = "ERROR: Unable to run command 'REDACTED' with the context '{'env': {'TOKEN': 'canary'}}"
	const reason = "[Errno 2] No such file or directory: 'pwsh'"
	for saltError, want := range map[string]string{
		context + "', reason: " + reason:   "can't start pwsh: " + reason,
		context:                            "can't start pwsh", // cut off by the output limit
		"ERROR: User 'x' is not available": "ERROR: User 'x' is not available",
	} {
		got := Return{Code: 1, SaltError: saltError}.toWrapperlessResult(model.ShellPwsh)
		if got.Code != 1 || got.Text != "salt: "+want || string(got.Output) != want {
			t.Errorf("%q: result = %+v, want a failure that says %q", saltError, got, want)
		}
	}
}

func TestTimeoutMessageOmitsEncodedCommand(t *testing.T) {
	const timedOut = "Timed out after 5 seconds"
	for message, want := range map[string]string{
		"['pwsh', '-EncodedCommand', 'cwBsAGUAZQBwAA=='] : " + timedOut: timedOut,
		"sleep 9 : " + timedOut: "sleep 9 : " + timedOut,
	} {
		result := Return{Code: 1, TimedOut: true, Stdout: message}.toWrapperlessResult(model.ShellPwsh)
		if string(result.Output) != want {
			t.Errorf("output = %q, want %q", result.Output, want)
		}
	}
}

func TestTrimmedOutputIsExplained(t *testing.T) {
	for stdout, want := range map[string]string{
		"VALUE_TRIMMED":      trimmedOutputText,
		"saw VALUE_TRIMMED.": "saw VALUE_TRIMMED.",
	} {
		got := Return{Code: 3, Stdout: stdout}.toWrapperlessResult("")
		if string(got.Output) != want || got.Code != 3 {
			t.Errorf("%q: code %d with output %q, want 3 with %q", stdout, got.Code, got.Output, want)
		}
	}
}
