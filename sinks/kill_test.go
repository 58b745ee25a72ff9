package sinks

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// childDirEnv is the environment variable that makes the test binary write logs to the given directory instead of
// running tests.
const childDirEnv = "SALTPETER_TEST_LOGS"

func TestMain(m *testing.M) {
	if dir := os.Getenv(childDirEnv); dir != "" {
		runChild(dir)
		return
	}
	os.Exit(m.Run())
}

// runChild is the main function of the child process. It writes all logs and prints a line after each step.
func runChild(dir string) {
	_, l := setUpKillTest(dir)
	for more := true; more; {
		var err error
		if more, err = l.processNewEvents(context.Background()); err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println("step")
	}
	fmt.Println("done")
}

// setUpKillTest returns a node with a fixed feed, and a LogFiles that syncs often.
func setUpKillTest(dir string) (*fakeNode, *LogFiles) {
	n := newFakeNode(filepath.Join(dir, "logs"))
	for i := range 2000 {
		ref := model.TargetRef{Run: uint64(i)}
		n.outputs[ref] = strings.Repeat(fmt.Sprintf("%d: line\n", i), i%40*30)
		n.add(model.Event{
			Type:    model.EventMachineResult,
			Job:     fmt.Sprintf("job%d", i%7),
			Run:     fmt.Sprintf("r_%d", i),
			Machine: "m",
			Ref:     ref,
			State:   "ok",
			Millis:  baseMillis + int64(i),
		})
	}
	l := n.newLogFiles()
	l.limits.maxBytes = 256 << 10
	return n, l
}

// startAndKillChild starts a child process that writes logs, and kills it delay after the given number of steps. It
// reports whether the child finished first.
func startAndKillChild(t *testing.T, dir string, steps int, delay time.Duration) (done bool) {
	t.Helper()
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), exe)
	cmd.Env = append(os.Environ(), childDirEnv+"="+dir)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(out); lines.Scan(); {
		switch text := lines.Text(); text {
		case "step":
			steps--
			if steps == 0 {
				kill := time.AfterFunc(delay, func() { _ = cmd.Process.Kill() }) // the child may have exited
				defer kill.Stop()
			}
		case "done":
			done = true
		default:
			t.Errorf("unexpected output from the child process: %s", text)
		}
	}
	if err := cmd.Wait(); err != nil && cmd.ProcessState.ExitCode() != -1 {
		t.Fatalf("the child process failed: %v", err)
	}
	return done
}

// A real process is killed and restarted repeatedly, until it has written all logs.
func TestLogFilesSurviveSIGKILL(t *testing.T) {
	n, l := setUpKillTest(t.TempDir())
	drain(t, l)
	rng := rand.New(rand.NewPCG(1, 2))
	var killedDir string
	kills := 0

	// If this process stalls, the first child may finish before its kill. The test then starts over.
	await.True(t, "a kill", func() bool {
		killedDir = t.TempDir()
		for !startAndKillChild(t, killedDir, 2+rng.IntN(6), time.Duration(rng.Int64N(int64(10*time.Millisecond)))) {
			kills++
			if kills > 200 || t.Failed() {
				t.Fatalf("did not finish successfully after %d kills", kills)
			}
		}
		return kills > 0
	})

	assertSameFiles(t, mustReadFiles(t, filepath.Join(killedDir, "logs")), mustReadFiles(t, n.dir))
	t.Logf("killed %d times", kills)
}
