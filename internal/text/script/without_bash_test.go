//go:build system

package script

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/test/testenv"
)

func TestCommandsOnMachineWithoutBash(t *testing.T) {
	testenv.RequireRoot(t)
	dash, bash := testenv.RequireProgram(t, "dash"), testenv.RequireProgram(t, "bash")
	for _, test := range []struct {
		command, want string
		wantCode      int
	}{
		{"seq 3 | cksum | wc -l", "1\n", 0},
		{"false &> /dev/null && echo deleting", "needs Bash, because of &>", 127},
		{"#!" + bash + "\necho deleting", bash, 126},
	} {
		const hideBash = `mount --bind /dev/null "$1" && exec "$2" -c "$3"`
		cmd := exec.CommandContext(t.Context(), "unshare", "--mount", dash, "-c", hideBash, "sh", bash, dash,
			CommandLine(test.command, nil))

		out, err := cmd.CombinedOutput()

		if _, hasExited := errors.AsType[*exec.ExitError](err); err != nil && !hasExited {
			t.Fatal(err)
		}
		if code := cmd.ProcessState.ExitCode(); code != test.wantCode || !strings.Contains(string(out), test.want) ||
			strings.Contains(string(out), "deleting") {
			t.Errorf("%s: got %q and code %d, want %q and %d", test.command, out, code, test.want, test.wantCode)
		}
	}
}
