package demo

import (
	"bytes"
	"context"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// end ends the runs, then the nodes, in good order and within some seconds. A majority may be dead: killAll ends what is left.
func (d *demo) end(ctx context.Context) {
	if d.formed {
		fmt.Fprint(d.out, "\nending runs … (Ctrl-C again ends everything at once)\n")
		d.endRuns(ctx)
	}
	for _, pid := range d.nodesLeft() {
		_ = syscall.Kill(pid, syscall.SIGTERM) // it may have ended just now
	}
	for range 40 {
		if len(d.nodesLeft()) == 0 || !sleep.For(ctx, 250*time.Millisecond) {
			return
		}
	}
}

func (d *demo) endRuns(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	short, cancelShort := context.WithTimeout(ctx, 5*time.Second)
	defer cancelShort()
	// Nothing new may start while what runs is ended.
	if _, err := d.client.MaintenanceOn(short, "all", "", client.Span{Reason: "the demo ends"}); err != nil {
		return
	}
	runs, err := d.client.Runs(ctx, url.Values{"state": {"running"}}, 1000)
	if err != nil {
		return
	}
	for i := range runs.Items {
		_, _ = d.client.Kill(ctx, runs.Items[i].ID, nil) // it may have ended by itself
	}
	for {
		if st, err := d.client.Status(ctx); err != nil || st.Value.Runs.Unfinished == 0 || !sleep.For(ctx, 250*time.Millisecond) {
			return
		}
	}
}

// killAll ends what is left: nodes, those that people started too, wrappers, and the commands below them, each of which leads a session
// of its own.
func (d *demo) killAll() {
	for range 50 {
		nodes, wrappers := d.nodesLeft(), d.with(`/machines/.*/machines/[^/]*`)
		if len(nodes)+len(wrappers) == 0 {
			return
		}
		for _, pid := range nodes {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		for _, pid := range wrappers {
			for _, command := range children(pid) {
				_ = syscall.Kill(-command, syscall.SIGKILL)
				_ = syscall.Kill(command, syscall.SIGKILL)
			}
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func (d *demo) nodesLeft() []int { return d.with(`/n[0-9]`) }

// with gives the processes one of whose arguments is a path of the demo's directory.
func (d *demo) with(pattern string) []int {
	wanted := regexp.MustCompile("^" + regexp.QuoteMeta(d.dir) + pattern + "$")
	return processes(func(dir string) bool {
		line, _ := os.ReadFile(dir + "/cmdline")
		for arg := range bytes.SplitSeq(line, []byte{0}) {
			if wanted.Match(arg) {
				return true
			}
		}
		return false
	})
}

// children gives the processes that a process has started and that live.
func children(parent int) []int {
	line := []byte(fmt.Sprintf("\nPPid:\t%d\n", parent))
	return processes(func(dir string) bool {
		status, _ := os.ReadFile(dir + "/status")
		return bytes.Contains(status, line)
	})
}

// processes gives those for whose directory in /proc a condition holds.
func processes(are func(dir string) bool) (pids []int) {
	dirs, _ := filepath.Glob("/proc/[0-9]*") // the pattern is right
	for _, dir := range dirs {
		if pid, err := strconv.Atoi(filepath.Base(dir)); err == nil && pid != os.Getpid() && are(dir) {
			pids = append(pids, pid)
		}
	}
	return pids
}
