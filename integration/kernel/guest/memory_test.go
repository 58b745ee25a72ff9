//go:build kernel

package guest

import (
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// allocateCommand is like holdCommand, but then fills as many KiB of memory as the test sends.
const allocateCommand = "echo $$ > /run/rig/pid; read size < /run/rig/gate; " +
	"exec dd if=/dev/zero of=/dev/null bs=${size}K count=1 iflag=fullblock status=none"

const codeAfterSIGKILL = 128 + int(syscall.SIGKILL)

func TestOutOfMemoryKillsJobAndSparesBystander(t *testing.T) {
	startNode(t, manualJob("allocate", allocateCommand))

	wrapper := startWaitingWrapper(t)
	t.Run("before a handover", func(t *testing.T) { exhaustMemory(t, wrapper) })

	wrapper = handOver(t, wrapper)
	t.Run("after a handover", func(t *testing.T) { exhaustMemory(t, wrapper) })
}

// exhaustMemory runs a job that would fit into the memory, if the kernel killed a bystander. The job is the larger of
// the two when the memory runs out.
func exhaustMemory(t *testing.T, wrapper process) {
	availableKiB := readCounter(t, "/proc/meminfo", "MemAvailable:")
	killsBefore := readCounter(t, "/proc/vmstat", "oom_kill")
	stopBystander := startBystander(t, availableKiB*2/5)
	run := hold(t, "allocate")
	if run.wrapper != wrapper {
		t.Errorf("the job's wrapper is %d, want %d", run.wrapper, wrapper)
	}

	got := run.release(t, fmt.Sprintln(availableKiB*9/10))

	if got.State != "failed" || got.Code != codeAfterSIGKILL {
		t.Errorf("the job ended with %+v, want a failure by SIGKILL", got)
	}
	if wasAlive := stopBystander(); !wasAlive {
		t.Error("the kernel killed the bystander")
	}
	if kills := readCounter(t, "/proc/vmstat", "oom_kill") - killsBefore; kills != 1 {
		t.Errorf("the kernel killed %d processes, want 1", kills)
	}
}

// startBystander starts a process, and waits until it has filled its memory.
func startBystander(t *testing.T, sizeKiB int) (stop func() (wasAlive bool)) {
	t.Helper()
	// dd writes only once its buffer is full, and then blocks on the pipe.
	cmd := exec.CommandContext(t.Context(), "dd", "if=/dev/zero", fmt.Sprintf("bs=%dK", sizeKiB), "iflag=fullblock")
	pipe, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := pipe.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	return func() bool {
		cmd.Process.Signal(syscall.SIGTERM)
		cmd.Wait()
		return cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() == syscall.SIGTERM
	}
}

// readCounter returns the number that follows a name at the start of a line.
func readCounter(t *testing.T, path, name string) int {
	t.Helper()
	match := regexp.MustCompile(`(?m)^` + name + ` +(\d+)`).FindStringSubmatch(readFile(t, path))
	if match == nil {
		t.Fatalf("%s lacks %s", path, name)
	}
	return parseNumber(t, match[1])
}

func TestMemoryLimitKillsCommandThatExceedsIt(t *testing.T) {
	withAndWithoutDBus(t, func(t *testing.T) {
		startNode(t, manualJob("allocate", allocateCommand, "limits: {memory: 64MiB}"))

		below := hold(t, "allocate")
		cgroup := "/sys/fs/cgroup" + strings.TrimPrefix(below.command.read(t, "cgroup"), "0::")
		limit := readFile(t, cgroup+"/memory.max")
		resultBelow := below.release(t, fmt.Sprintln(32<<10))
		resultAbove := hold(t, "allocate").release(t, fmt.Sprintln(96<<10))

		if want := fmt.Sprint(64 << 20); limit != want {
			t.Errorf("memory.max of %s is %s, want %s", cgroup, limit, want)
		}
		if resultBelow.State != "ok" {
			t.Errorf("below the limit, the job ended with %+v, want ok", resultBelow)
		}
		if resultAbove.State != "failed" || resultAbove.Code != codeAfterSIGKILL {
			t.Errorf("above the limit, the job ended with %+v, want a failure by SIGKILL", resultAbove)
		}
	})
}
