package spawn

import (
	"os"
	"testing"

	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

// TestMain runs a helper process instead of the tests if a test starts this binary with a special argument: a child
// that waits to execute a command, a wrapper under a system call filter, a wrapper that gets killed, or the parent of
// such wrappers.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 {
		switch os.Args[1] {
		case ChildMode:
			os.Exit(ChildProcessMain(procfs.TimeSinceBoot))
		case SaltFunctionMode:
			os.Exit(SaltFunctionMain(os.Args[2:], os.Stdout))
		case "filtered":
			os.Exit(printPtraceUseUnderFilter())
		case "hold":
			suspendUntilKilled()
		case "kill-holders":
			os.Exit(superviseKilledWrappers())
		}
	}
	os.Exit(m.Run())
}
