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

	_ "github.com/syscollective/saltpeter/app" // so that results are not cached over a change of the programs
	"github.com/syscollective/saltpeter/integration/rig"
	_ "github.com/syscollective/saltpeter/wrapper" // as above
)

const (
	inner    = "SP_HOSTILE_DIR" // in the environment of the test that has its own mounts
	diskSize = 256 << 20        // of each node
	limit    = 64 << 10         // output_limit
	hostile  = 4                // runs on the machine at a time
)

// length is for how long the machine sends. SP_HOSTILE gives seconds.
func length() time.Duration {
	if n, err := strconv.Atoi(os.Getenv("SP_HOSTILE")); err == nil {
		return time.Duration(n) * time.Second
	}
	return 5 * time.Second
}

// TestAMachineHarmsOnlyItself runs itself again where it may mount small disks that nobody else sees, and that are gone with it.
func TestAMachineHarmsOnlyItself(t *testing.T) {
	if dir := os.Getenv(inner); dir != "" {
		inside(t, dir)
		return
	}
	dir, err := os.MkdirTemp("", "sp-hostile.") // short, since it holds unix sockets
	if err != nil {
		t.Fatal(err)
	}
	if _, err := rig.Build(programs(dir), ""); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout="+(length()+3*time.Minute).String())
	cmd.Env = append(os.Environ(), inner+"="+dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if os.Geteuid() != 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS,
			UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}, GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}}
	}
	out, err := cmd.CombinedOutput()
	rig.KillLeft(dir)
	t.Logf("%s", out)
	if err != nil {
		t.Fatalf("%v; what is left is in %s", err, dir)
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Error(err)
	}
}

func programs(dir string) string { return filepath.Join(dir, "bin") }

// begin starts three nodes, each on a small disk, one of whose machines tells its launches to a file.
func begin(t *testing.T, dir string) *rig.Cluster {
	at := programs(dir)
	bin := rig.Binaries{Node: at + "/saltpeter", Wrapper: at + "/sp_wrapper", CLI: at + "/spctl", TestCommand: at + "/testcommand"}
	jobs := []*rig.Job{{Name: "tick", Every: 1, Targets: "m2", Machines: 2, Bytes: 100, Overlap: true}, {Name: "bad", Targets: "m1", Machines: 2, Overlap: true}}
	c, err := rig.NewCluster(dir, bin, 3, jobs, fmt.Sprintf("  output_limit: %d\n  output_total: 16MiB\n  feed_total: 32MiB\n", limit))
	if err != nil {
		t.Fatal(err)
	}
	shim := fmt.Sprintf("#!/bin/sh\ncase \"$*\" in\n*'--machine m1 '*) echo \"$*\" >> %s/launches ;;\n*) exec %s \"$@\" ;;\nesac\n", dir, bin.Wrapper)
	c.Wrapper = dir + "/wrapper.sh"
	if err := os.WriteFile(c.Wrapper, []byte(shim), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := c.WriteConfig(); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		if err := os.Mkdir(n.Dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := syscall.Mount("tmpfs", n.Dir, "tmpfs", 0, fmt.Sprint("size=", diskSize)); err != nil {
			t.Fatalf("mount a small disk: %v", err)
		}
		n.Args = c.Joins()
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() {
		if err := c.StopAll(); err != nil {
			t.Error(err)
		}
		c.Kill()
		for _, n := range c.Nodes {
			if t.Failed() {
				text, _ := os.ReadFile(filepath.Join(dir, n.Name+".log"))
				t.Logf("log of %s:\n%s", n.Name, text[max(0, len(text)-4000):])
			}
			if err := syscall.Unmount(n.Dir, syscall.MNT_DETACH); err != nil {
				t.Error(err)
			}
		}
	})
	if err := c.Begun(t.Context()); err != nil {
		t.Fatal(err)
	}
	return c
}

func inside(t *testing.T, dir string) {
	c := begin(t, dir)
	machines := launched(t, c)
	stored := outputOnDisk(t, c)
	from := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), length())
	defer cancel()
	var group sync.WaitGroup
	for _, m := range machines {
		group.Go(func() { m.rage(ctx) })
	}
	group.Wait()
	to := time.Now()
	var sent, bytes, dialed int64
	for _, m := range machines {
		sent, bytes, dialed = sent+m.sent.Load(), bytes+m.bytes.Load(), dialed+m.dialed.Load()
	}
	t.Logf("%d runs sent %d messages, %d MiB, on %d connections in %s", hostile, sent, bytes>>20, dialed, to.Sub(from).Round(time.Millisecond))
	if sent < 10_000 {
		t.Error("that is no flood")
	}
	checkTicks(t, c, from, to)
	// docs/limits.md: three times output_limit, and of pieces with 45 bytes each the first 1,500 and twenty a second.
	seconds := int64(time.Since(from)/time.Second) + 1
	most := hostile * (3*limit + 45*(1500+20*seconds))
	for name, size := range outputOnDisk(t, c) {
		grown := size - stored[name]
		t.Logf("%s: its output takes %d KiB of at most %d", name, grown>>10, most>>10)
		if grown > most+seconds*1000 { // what the other machine wrote
			t.Errorf("%s: the machine's output takes %d bytes, more than %d", name, grown, most)
		}
	}
	for _, n := range c.Nodes {
		var fs syscall.Statfs_t
		if err := syscall.Statfs(n.Dir, &fs); err != nil {
			t.Fatal(err)
		}
		t.Logf("%s: %d MiB of %d are in use", n.Name, int64(fs.Blocks-fs.Bfree)*fs.Bsize>>20, diskSize>>20)
	}
}

// launched starts the runs, and has the machine win each.
func launched(t *testing.T, c *rig.Cluster) (all []*machine) {
	op := &rig.Operator{C: c, H: rig.NewHistory(), P: "h"}
	for range hostile {
		if id, err := op.StartManualRun(t.Context(), "bad"); err != nil || id == "" {
			t.Fatalf("start %q: %v", id, err)
		}
	}
	var lines []string
	err := rig.WaitFor(t.Context(), 20*time.Second, "launches", func() error {
		text, err := os.ReadFile(c.Dir + "/launches")
		if lines = strings.Split(strings.TrimSpace(string(text)), "\n"); err == nil && len(lines) < hostile {
			err = fmt.Errorf("%d of %d", len(lines), hostile)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range lines[:hostile] {
		m, err := fromArgs(line)
		if err == nil {
			err = m.win(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, m)
	}
	return all
}

// checkTicks holds that the other machine had its run in each second, and that each is ok.
func checkTicks(t *testing.T, c *rig.Cluster, from, to time.Time) {
	var late time.Duration
	err := rig.WaitFor(t.Context(), 30*time.Second, "the other machine's runs", func() error {
		runs, err := rig.List[rig.Run](t.Context(), c, "/runs")
		if err != nil {
			return err
		}
		ended := map[int64]rig.Run{}
		for _, r := range runs {
			if r.Job == "tick" && r.State == "ok" {
				ended[r.Scheduled.Unix()] = r
			}
		}
		late = 0
		for at := from.Unix() + 1; at <= to.Unix(); at++ {
			r, ok := ended[at]
			if !ok {
				return fmt.Errorf("none is ok of %s", time.Unix(at, 0).UTC())
			}
			late = max(late, r.Ended.Sub(*r.Scheduled))
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	t.Logf("the other machine's runs ended at most %s after they were due", late)
}

// outputOnDisk gives the bytes of each node's stored output.
func outputOnDisk(t *testing.T, c *rig.Cluster) map[string]int64 {
	sizes := map[string]int64{}
	for _, n := range c.Nodes {
		err := filepath.WalkDir(filepath.Join(n.Dir, "data", "segments", "output"), func(_ string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			info, err := d.Info()
			if err == nil {
				sizes[n.Name] += info.Size()
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return sizes
}
