package runfiles

import (
	"os"
	"testing"

	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
)

// TestMain runs a lock contender instead of the tests if a test starts this binary with the argument take-lock.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "take-lock" {
		os.Exit(runLockContender(os.Args[2:]))
	}
	os.Exit(m.Run())
}
