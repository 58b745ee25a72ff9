//go:build system

package saltrig

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/test/await"
)

func TestRigRunsCommandsAndCleansUp(t *testing.T) {
	t.Parallel()
	unusualID := "Büro 1,'x'$(y)"
	rig := Start(t, Options{Masters: 1, Minions: 2, IDs: []string{unusualID}})
	if rig.Minions[0].ID != unusualID || rig.Minions[1].ID != "mn02" || len(rig.Masters) != 1 {
		t.Fatalf("rig = %+v, want 1 master and minions with the custom ID and mn02", rig)
	}
	ctx := await.Context(t)
	out, err := rig.Call(ctx, rig.Minions[0], "grains.get", "id")
	var got struct{ Local string }
	if err == nil {
		err = json.Unmarshal([]byte(out), &got)
	}
	if err != nil || got.Local != unusualID {
		t.Fatalf("grains.get id: error %v, output %s; want the custom ID", err, out)
	}
	pidFile := filepath.Join(t.TempDir(), "pid")
	salt := exec.CommandContext(ctx, filepath.Join(rig.Bin, "salt"), "-c", rig.Masters[0].Conf, "mn02", "cmd.run",
		"setsid sleep 300 > /dev/null 2>&1 & echo $! > "+pidFile)
	if out, err := salt.CombinedOutput(); err != nil {
		t.Fatalf("salt cmd.run: %v: %s", err, out)
	}
	pid, err := os.ReadFile(pidFile)
	if err != nil {
		t.Fatal(err)
	}
	if err := rig.Kill("mn02", "m1"); err != nil {
		t.Fatal(err)
	}
	if err := rig.Pause("mn01"); err != nil {
		t.Fatal(err)
	}
	if err := rig.Stop("m3"); err == nil || !strings.Contains(err.Error(), "unknown name m3") {
		t.Fatalf("Stop(\"m3\") = %v, want an unknown name error", err)
	}
	if err := rig.Close(); err != nil {
		t.Fatal(err)
	}
	waitForCleanup(t, rig.Dir)
	if _, err := os.Stat("/proc/" + strings.TrimSpace(string(pid))); err == nil {
		t.Error("a job's background process is still running")
	}
}

// A test that is killed can't call Close. The rig must still shut down, because the supervisor's stdin closes.
func TestRigEndsWithItsTest(t *testing.T) {
	t.Parallel()
	if os.Getenv("SALT_RIG_DIES") != "" {
		rig := Start(t, Options{Masters: 1, Minions: 1})
		os.Stdout.WriteString("RIG " + rig.Dir + "\n")
		time.Sleep(time.Hour)
	}
	if os.Getenv("SALT_RIG") == "" {
		t.Skip("needs real Salt: make integration")
	}
	cmd := exec.Command(os.Args[0], "-test.run", "^TestRigEndsWithItsTest$")
	cmd.Env = append(os.Environ(), "SALT_RIG_DIES=1")
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	dir := ""
	for s := bufio.NewScanner(out); dir == "" && s.Scan(); {
		dir, _ = strings.CutPrefix(s.Text(), "RIG ")
	}
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	if dir == "" {
		t.Fatal("the rig did not start")
	}
	waitForCleanup(t, dir)
}

// waitForCleanup waits until a rig's directory is gone, along with every process that has it on its command line.
func waitForCleanup(t *testing.T, dir string) {
	t.Helper()
	await.NoError(t, "the rig to be cleaned up", func() error {
		_, err := os.Stat(dir)
		pids, _ := exec.Command("pgrep", "-f", dir+"/").Output()
		if !os.IsNotExist(err) || len(pids) > 0 {
			return fmt.Errorf("the directory is gone: %t, processes: %s", os.IsNotExist(err), pids)
		}
		return nil
	})
}
