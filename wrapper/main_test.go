package wrapper

import (
	"log/slog"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
	"github.com/syscollective/saltpeter/wrapper/internal/spawn"
)

// TestMain runs a child that waits to execute a command, instead of the tests, if an executor has started this binary
// as one. It also runs the wrapper of TestProgramSetsEveryDependency.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == modeChild {
		os.Exit(spawn.ChildProcessMain(childClock))
	}
	if len(os.Args) > 1 && os.Args[1] == modeWaiting {
		os.Exit(Main(os.Args, "test", Streams{os.Stdout, os.Stderr}, printUnsetDependenciesAndExit))
	}
	code := m.Run()
	removeBuilds()
	os.Exit(code)
}

// childClock returns CLOCK_BOOTTIME, plus the milliseconds that a test has passed as the second argument.
func childClock() time.Duration {
	if len(os.Args) < 3 {
		return procfs.TimeSinceBoot()
	}
	ms, err := strconv.Atoi(os.Args[2])
	if err != nil {
		return procfs.TimeSinceBoot()
	}
	return procfs.TimeSinceBoot() + time.Duration(ms)*time.Millisecond
}

func discardLogger(t testing.TB) *slog.Logger {
	t.Helper()
	return slog.New(slog.DiscardHandler)
}
