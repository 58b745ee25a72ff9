package wrapper

import (
	"log/slog"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

// TestMain runs a helper process instead of the tests if a test starts this binary with a special argument: a child
// that waits to execute a command, or a wrapper that gets killed.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 {
		switch os.Args[1] {
		case modeChild:
			os.Exit(runChild(childClock))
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
		return procfs.BootTime()
	}
	ms, err := strconv.Atoi(os.Args[2])
	if err != nil {
		return procfs.BootTime()
	}
	return procfs.BootTime() + time.Duration(ms)*time.Millisecond
}

func discardLogger(t testing.TB) *slog.Logger {
	t.Helper()
	return slog.New(slog.DiscardHandler)
}
