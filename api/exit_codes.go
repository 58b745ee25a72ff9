package api

import (
	"fmt"

	"github.com/syscollective/saltpeter/internal/model"
)

// signalExitCodeBase is added to a signal's number to form an exit code: a command killed by signal N exits with 128+N.
const signalExitCodeBase = 128

// noSignal stands in for a signal number when no signal was recorded.
const noSignal = 0

// signalDescriptions describes the signals that commonly end a command, by their numbers on Linux.
var signalDescriptions = map[int]string{
	1:  "SIGHUP",
	2:  "SIGINT",
	3:  "SIGQUIT",
	4:  "SIGILL, a crash",
	6:  "SIGABRT, a crash",
	7:  "SIGBUS, a crash",
	8:  "SIGFPE, a crash",
	9:  "SIGKILL, often out of memory",
	11: "SIGSEGV, a crash",
	13: "SIGPIPE, a closed pipe",
	14: "SIGALRM",
	15: "SIGTERM",
	24: "SIGXCPU, a CPU time limit",
	25: "SIGXFSZ, a file size limit",
}

// SignalText names the signal that ended a failed command. If the signal argument is 0, it guesses from the exit code.
// For example, code 143 gives "probably SIGTERM". It returns "" if it can't guess.
func SignalText(code, signal int) string {
	if description, ok := signalDescriptions[signal]; ok {
		return description
	}
	if signal != noSignal {
		return fmt.Sprintf("signal %d", signal)
	}

	// The rest is only a guess, because a command can exit with any code.
	const sigkill = 9
	guess := code - signalExitCodeBase
	if guess == sigkill {
		// The same exit code is recorded for a command that a reboot interrupted.
		return "probably SIGKILL, often out of memory or a reboot"
	}
	if description, ok := signalDescriptions[guess]; ok {
		return "probably " + description
	}
	return ""
}

// ExitCodeText describes the exit code of a failed command, such as "exit code 143 (probably SIGTERM)". See
// [SignalText].
func ExitCodeText(code, signal int) string {
	if text := SignalText(code, signal); text != "" {
		return fmt.Sprintf("exit code %d (%s)", code, text)
	}
	return fmt.Sprintf("exit code %d", code)
}

// FailureText returns the text to show for a machine's failure, which is normally just the given message. If the
// command itself failed, the text includes the exit code in two cases: the message is empty, or the code suggests that
// a signal killed the command.
func FailureText(state string, code int, message string) string {
	switch {
	case state != model.Failed.String():
		return message
	case message == "":
		return ExitCodeText(code, noSignal)
	case SignalText(code, noSignal) != "":
		return ExitCodeText(code, noSignal) + ": " + message
	default:
		return message
	}
}
