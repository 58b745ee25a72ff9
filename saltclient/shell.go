package saltclient

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strings"
	"unicode/utf16"

	"github.com/syscollective/saltpeter/internal/model"
)

// A job that runs without the wrapper is executed by Salt's function cmd.run_all, in the job's shell: /bin/sh, cmd,
// Windows PowerShell or PowerShell 7 (pwsh). This file builds the arguments that each shell needs, and shortens the
// errors that Salt reports for them.

// pwshCommandPrefix starts PowerShell 7 with the options that Salt uses for Windows PowerShell. It includes
// -OutputFormat, because an encoded command would otherwise print its errors as XML.
const pwshCommandPrefix = "pwsh -NonInteractive -NoProfile -ExecutionPolicy Bypass -OutputFormat Text -EncodedCommand "

// windowsHint is shown instead of Salt's error when a job tries to use /bin/sh on a Windows minion.
const windowsHint = "this machine runs Windows: set shell to cmd, powershell or pwsh in the job"

// shellKwargs returns the keyword arguments that make Salt's cmd.run_all use the given shell. Build the command itself
// with [shellCommandLine].
func shellKwargs(shell string) map[string]any {
	switch shell {
	case model.ShellCmd:
		return map[string]any{"shell": "cmd", "python_shell": true}
	case model.ShellPowerShell:
		// Salt builds PowerShell's arguments itself. With python_shell, cmd.exe would interpret them first, and the
		// timeout would kill only cmd.exe.
		return map[string]any{"shell": "powershell", "python_shell": false}
	case model.ShellPwsh:
		// Outside Windows, Salt accepts a shell only by its full path, which we don't know. So pwsh is started as an
		// ordinary program from PATH.
		return map[string]any{"python_shell": false}
	default:
		return map[string]any{"shell": "/bin/sh", "python_shell": true}
	}
}

// shellCommandLine returns the command line that makes Salt's cmd.run_all run script in the given shell.
func shellCommandLine(shell, script string) string {
	switch shell {
	case model.ShellCmd:
		return strings.TrimSpace(script) // a YAML block ends with a line break
	case model.ShellPwsh:
		// Salt splits this line into words, by rules that vary with its version and the operating system. An encoded
		// script needs no quoting under any of them.
		return pwshCommandPrefix + encodePowerShellScript(script)
	default:
		return script
	}
}

// encodePowerShellScript encodes script for PowerShell's -EncodedCommand option: as UTF-16LE, and then as base64.
func encodePowerShellScript(script string) string {
	var encoded []byte
	for _, unit := range utf16.Encode([]rune(script)) {
		encoded = binary.LittleEndian.AppendUint16(encoded, unit)
	}
	return base64.StdEncoding.EncodeToString(encoded)
}

// targetMismatchCommandLine returns a command line, in the given shell's syntax, that reports "this minion does not
// match the target". A minion runs it instead of the job's command if its grains or pillar don't match.
func targetMismatchCommandLine(shell, reason string) string {
	switch shell {
	case model.ShellCmd:
		// In cmd, a semicolon doesn't separate commands, and echo prints quotes.
		return fmt.Sprintf("echo %s& exit %d", reason, unmatchedCode)
	case model.ShellPowerShell, model.ShellPwsh:
		return shellCommandLine(shell, fmt.Sprintf("Write-Output '%s'; exit %d", reason, unmatchedCode))
	default:
		return declineScript(reason)
	}
}

// IsWindowsShellMissing reports whether a Windows minion could not run a command because it lacks the requested shell.
// It does not detect a missing shell on other systems, where Salt's error message is different.
func (r *Return) IsWindowsShellMissing() bool {
	saltError := r.SaltError
	// Salt's reply has no code for this error.
	return strings.Contains(saltError, "shell binary not found")
}

// missingShellMessage explains why a Windows minion could not find a job's shell. Salt's own error doesn't name the
// shell.
func missingShellMessage(shell string) string {
	if shell == "" { // the job sets no shell, so it uses /bin/sh
		return windowsHint
	}
	return shell + " is not in the minion's PATH"
}

// shortenShellStartError shortens Salt's "Unable to run command" error to "can't start SHELL: REASON". The full error
// can contain the minion's whole environment. Other errors are returned unchanged.
func shortenShellStartError(shell, saltError string) string {
	if !strings.Contains(saltError, "Unable to run command") {
		return saltError
	}
	text := "can't start " + shell
	if _, reason, found := strings.CutLast(saltError, "', reason: "); found {
		text += ": " + reason
	}
	return text
}

// shortenTimeoutMessage removes an encoded PowerShell command from Salt's timeout message, because nobody can read it.
// Other messages are returned unchanged.
func shortenTimeoutMessage(message string) string {
	i := strings.LastIndex(message, "Timed out after ")
	if i < 0 || !strings.Contains(message[:i], "-EncodedCommand") {
		return message
	}
	return message[i:]
}
