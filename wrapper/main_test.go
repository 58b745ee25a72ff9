package wrapper

import (
	"log/slog"
	"os"
	"strconv"
	"testing"
	"time"
)

// TestMain runs a helper process instead of the tests if a test starts this binary with a special argument: a child
// that waits to execute a command, a lock contender, or a wrapper that gets killed.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 {
		switch os.Args[1] {
		case modeChild:
			os.Exit(runChild(childClock))
		case "take-lock":
			os.Exit(runLockContender(os.Args[2:]))
		case "hold":
			suspendUntilKilled()
		case "kill-holders":
			os.Exit(superviseKilledWrappers())
		}
	}
	code := m.Run()
	removeBuilds()
	os.Exit(code)
}

// childClock returns CLOCK_BOOTTIME, plus the milliseconds that a test has passed as the second argument.
func childClock() time.Duration {
	if len(os.Args) < 3 {
		return bootTime()
	}
	ms, err := strconv.Atoi(os.Args[2])
	if err != nil {
		return bootTime()
	}
	return bootTime() + time.Duration(ms)*time.Millisecond
}

func discardLogger(t testing.TB) *slog.Logger {
	t.Helper()
	return slog.New(slog.DiscardHandler)
}
