//go:build system

package hostile

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	_ "github.com/syscollective/saltpeter/app" // invalidates cached test results when the programs change
	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/internal/test/await"
	_ "github.com/syscollective/saltpeter/wrapper" // for the same reason as app
)

const (
	childDirEnv    = "SP_HOSTILE_DIR" // set for the child process that has its own mount namespace
	diskSize       = 256 << 20        // bytes per node
	outputLimit    = 64 << 10         // the output_limit setting, in bytes
	numHostileRuns = 4                // concurrent runs on the hostile machine
	minMessages    = 300_000          // enough to exceed the limits on stored output
)

// floodDuration returns how long the hostile machine sends, at least: SP_HOSTILE seconds, or 5 seconds by default.
func floodDuration() time.Duration {
	if seconds, err := strconv.Atoi(os.Getenv("SP_HOSTILE")); err == nil {
		return time.Duration(seconds) * time.Second
	}
	return 5 * time.Second
}

// This test runs itself again in a new mount namespace. The small disks that it mounts there are invisible to other
// processes, and disappear when the test ends.
func TestFloodDoesNotAffectOtherMachines(t *testing.T) {
	if dir := os.Getenv(childDirEnv); dir != "" {
		runFloodTest(t, dir)
		return
	}
	dir, err := os.MkdirTemp("", "sp-hostile.") // a short path, because it holds Unix sockets
	if err != nil {
		t.Fatal(err)
	}
	if _, err := rig.Build(binDir(dir), ""); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v",
		"-test.timeout="+(floodDuration()+3*await.Limit).String())
	cmd.Env = append(os.Environ(), childDirEnv+"="+dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if os.Geteuid() != 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS,
			UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
			GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
		}
	}
	out, err := cmd.CombinedOutput()
	rig.KillLeftovers(dir)
	t.Logf("%s", out)
	if err != nil {
		t.Fatalf("%v; what is left is in %s", err, dir)
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Error(err)
	}
}

func binDir(dir string) string { return filepath.Join(dir, "bin") }

// startCluster starts three nodes, each on a small disk. For machine m1, a script replaces the wrapper and only appends
// the arguments of each launch to a file.
func startCluster(t *testing.T, dir string) *rig.Cluster {
	binaries := binDir(dir)
	bin := rig.Binaries{
		Node:        binaries + "/saltpeter",
		Wrapper:     binaries + "/sp_wrapper",
		CLI:         binaries + "/spctl",
		TestCommand: binaries + "/testcommand",
	}
	jobs := []*rig.Job{
		{Name: "tick", Every: 1, Targets: "m2", Machines: 2, OutputBytes: 100, AllowOverlap: true},
		{Name: "bad", Targets: "m1", Machines: 2, AllowOverlap: true},
	}
	settings := fmt.Sprintf("  output_limit: %d\n  output_total: 16MiB\n  feed_total: 32MiB\n", outputLimit)
	cluster, err := rig.NewCluster(dir, bin, 3, jobs, settings+rig.GenerousTimeouts)
	if err != nil {
		t.Fatal(err)
	}
	shim := fmt.Sprintf(
		"#!/bin/sh\ncase \"$*\" in\n*'--machine m1 '*) echo \"$*\" >> %s/launches ;;\n*) exec %s \"$@\" ;;\nesac\n",
		dir, bin.Wrapper)
	cluster.Wrapper = dir + "/wrapper.sh"
	if err := os.WriteFile(cluster.Wrapper, []byte(shim), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := cluster.WriteConfig(); err != nil {
		t.Fatal(err)
	}
	for _, node := range cluster.Nodes {
		if err := os.Mkdir(node.Dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := syscall.Mount("tmpfs", node.Dir, "tmpfs", 0, fmt.Sprint("size=", diskSize)); err != nil {
			t.Fatalf("mount a small disk: %v", err)
		}
		node.Args = cluster.JoinArgs()
		if err := node.Start(); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() {
		if err := cluster.StopAll(); err != nil {
			t.Error(err)
		}
		cluster.Kill()
		for _, node := range cluster.Nodes {
			if t.Failed() {
				text, _ := os.ReadFile(filepath.Join(dir, node.Name+".log"))
				t.Logf("log of %s:\n%s", node.Name, text[max(0, len(text)-4000):])
			}
			if err := syscall.Unmount(node.Dir, syscall.MNT_DETACH); err != nil {
				t.Error(err)
			}
		}
	})
	if err := cluster.Bootstrap(t.Context()); err != nil {
		t.Fatal(err)
	}
	return cluster
}

func runFloodTest(t *testing.T, dir string) {
	cluster := startCluster(t, dir)
	wrappers := startHostileRuns(t, cluster)
	sizesBefore := outputSizes(t, cluster)
	start := time.Now()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var group sync.WaitGroup
	for _, wrapper := range wrappers {
		group.Go(func() { wrapper.flood(ctx) })
	}
	time.Sleep(floodDuration())
	await.True(t, "enough messages", func() bool {
		var sent int64
		for _, wrapper := range wrappers {
			sent += wrapper.messagesSent.Load()
		}
		return sent >= minMessages
	})
	cancel()
	group.Wait()
	end := time.Now()
	var messages, bytes, connections int64
	for _, wrapper := range wrappers {
		messages += wrapper.messagesSent.Load()
		bytes += wrapper.bytesSent.Load()
		connections += wrapper.connections.Load()
	}
	t.Logf("%d runs sent %d messages, %d MiB, on %d connections in %s",
		numHostileRuns, messages, bytes>>20, connections, end.Sub(start).Round(time.Millisecond))
	assertTicksSucceeded(t, cluster, start, end)
	// docs/limits.md allows three times output_limit, in 1,500 chunks plus 20 per second. Each chunk takes another 45
	// bytes.
	sizes := outputSizes(t, cluster)
	seconds := int64(time.Since(start)/time.Second) + 1
	maxGrowth := numHostileRuns * (3*outputLimit + 45*(1500+20*seconds))
	for name, size := range sizes {
		growth := size - sizesBefore[name]
		t.Logf("%s: its output takes %d KiB of at most %d", name, growth>>10, maxGrowth>>10)
		if growth > maxGrowth+seconds*1000 { // allow for the other machine's output
			t.Errorf("%s: stored output grew by %d bytes, want at most %d", name, growth, maxGrowth)
		}
	}
	for _, node := range cluster.Nodes {
		var stat syscall.Statfs_t
		if err := syscall.Statfs(node.Dir, &stat); err != nil {
			t.Fatal(err)
		}
		t.Logf("%s: %d MiB of %d are in use", node.Name, int64(stat.Blocks-stat.Bfree)*stat.Bsize>>20, diskSize>>20)
	}
}

// startHostileRuns starts numHostileRuns runs on m1, and returns a hostile wrapper that holds the grant for each.
func startHostileRuns(t *testing.T, cluster *rig.Cluster) (wrappers []*hostileWrapper) {
	operator := &rig.Operator{Cluster: cluster, History: rig.NewHistory(), KeyPrefix: "h"}
	for range numHostileRuns {
		if id, err := operator.StartManualRun(t.Context(), "bad"); err != nil || id == "" {
			t.Fatalf("start %q: %v", id, err)
		}
	}
	byLaunch := map[string]*hostileWrapper{} // a new leader sends a launch again
	await.NoError(t, "the launches", func() error {
		text, err := os.ReadFile(cluster.Dir + "/launches")
		for line := range strings.Lines(string(text)) {
			wrapper, err := newHostileWrapper(line)
			if err != nil {
				return err
			}
			byLaunch[wrapper.launchID] = wrapper
		}
		if err == nil && len(byLaunch) < numHostileRuns {
			err = fmt.Errorf("%d of %d", len(byLaunch), numHostileRuns)
		}
		return err
	})
	for _, wrapper := range byLaunch {
		await.NoError(t, "a grant", func() error { return wrapper.acquireGrant(await.Context(t)) })
		wrappers = append(wrappers, wrapper)
	}
	return wrappers
}

// assertTicksSucceeded checks that the other machine had a successful run for every second between from and to.
func assertTicksSucceeded(t *testing.T, cluster *rig.Cluster, from, to time.Time) {
	var maxDelay time.Duration
	limit := await.Limit
	if os.Getenv("SP_HOSTILE") != "" { // "make hostile" has an idle host
		limit = 30 * time.Second
	}
	err := rig.WaitFor(t.Context(), limit, "the other machine's runs", func() error {
		runs, err := rig.List[rig.Run](t.Context(), cluster, "/runs")
		if err != nil {
			return err
		}
		okRuns := map[int64]rig.Run{}
		for _, run := range runs {
			if run.Job == "tick" && run.State == "ok" {
				okRuns[run.Scheduled.Unix()] = run
			}
		}
		maxDelay = 0
		for second := from.Unix() + 1; second <= to.Unix(); second++ {
			run, ok := okRuns[second]
			if !ok {
				return fmt.Errorf("none is ok of %s", time.Unix(second, 0).UTC())
			}
			maxDelay = max(maxDelay, run.Ended.Sub(*run.Scheduled))
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	t.Logf("the other machine's runs ended at most %s after they were due", maxDelay)
}

// outputSizes returns the size in bytes of each node's stored output, keyed by node name.
func outputSizes(t *testing.T, cluster *rig.Cluster) map[string]int64 {
	sizes := map[string]int64{}
	for _, node := range cluster.Nodes {
		outputDir := filepath.Join(node.Dir, "data", "segments", "output")
		err := filepath.WalkDir(outputDir, func(_ string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			if info, err := d.Info(); err == nil { // the node may have deleted the file
				sizes[node.Name] += info.Size()
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return sizes
}
