//go:build kernel

package guest

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/test/await"
)

// maxWait is how long a test waits for any one condition, by the guest's clock.
const maxWait = await.Limit

// TestMain refuses to run any test outside the guest. The host may only list them.
func TestMain(m *testing.M) {
	flag.Parse()
	if onlyLists := flag.Lookup("test.list").Value.String() != ""; !onlyLists {
		if err := checkMark("/proc/cmdline"); err != nil {
			fmt.Fprintln(os.Stderr, "refusing to run:", err)
			os.Exit(1)
		}
	}
	os.Exit(m.Run())
}

// tryShell runs a script that stops at its first error, and returns its output without the surrounding space.
func tryShell(script string) (string, error) {
	cmd := exec.Command("timeout", fmt.Sprint(maxWait.Seconds()), "sh", "-ec", script)
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func shell(t *testing.T, script string) string {
	t.Helper()
	out, err := tryShell(script)
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

// readFile returns the content of a file without the surrounding space.
func readFile(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(content))
}

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
}

func waitFor(t *testing.T, what string, isDone func() bool) {
	t.Helper()
	for deadline := time.Now().Add(maxWait); !isDone(); time.Sleep(250 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("waited %v for %s", maxWait, what)
		}
	}
}

// readManualBlock returns the first code block below a heading of a page in docs.
func readManualBlock(t *testing.T, page, heading string) string {
	t.Helper()
	_, section, _ := strings.Cut(readFile(t, "/rig/docs/"+page), "\n"+heading+"\n")
	parts := strings.Split(section, "```")
	if len(parts) < 3 {
		t.Fatalf("%s has no code block below %q", page, heading)
	}
	_, block, _ := strings.Cut(parts[1], "\n") // the first line names the language
	return block
}
