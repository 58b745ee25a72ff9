//go:build system

package crash

import (
	"bufio"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// These tests need strace: what is synced before what is only seen from outside.

// traced is what a line of a trace of marks and syncs says.
type traced struct {
	kind    string // "mark", "sync" (it begins), "synced" (it returned 0), "failed"
	text    string
	process string
}

var (
	markLine   = regexp.MustCompile(`write\(1048576, "SPMARK ([^"]*)"`)
	syncBegins = regexp.MustCompile(`(?:fdatasync|fsync)\(\d+(?:</[^>]*>)?(?:\)| <unfinished)`)
	syncOK     = regexp.MustCompile(`(?:(?:fdatasync|fsync)\(\d+\)|<\.\.\. (?:fdatasync|fsync) resumed>\)?)\s*= 0`)
	syncFails  = regexp.MustCompile(`(?:fdatasync|fsync).*= -1 EIO`)
)

// readTrace gives marks and syncs in the order of the trace. A sync that took no time is two entries.
func readTrace(t *testing.T, path string) []traced {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var out []traced
	lines := bufio.NewScanner(f)
	lines.Buffer(make([]byte, 1<<20), 1<<20)
	for lines.Scan() {
		text := lines.Text()
		process, _, _ := strings.Cut(text, " ")
		if m := markLine.FindStringSubmatch(text); m != nil {
			out = append(out, traced{"mark", m[1], process})
			continue
		}
		if syncBegins.MatchString(text) {
			out = append(out, traced{"sync", "", process})
		}
		switch {
		case syncOK.MatchString(text):
			out = append(out, traced{"synced", "", process})
		case syncFails.MatchString(text):
			out = append(out, traced{"failed", "", process})
		}
	}
	if err := lines.Err(); err != nil {
		t.Fatal(err)
	}
	return out
}

// traceJobs start often and do little.
func traceJobs() []*rig.Job {
	return []*rig.Job{
		{Name: "tick", Every: 1, Targets: "m1", Machines: 1, Bytes: 100, Overlap: true},
		{Name: rig.JobManual, Targets: "m2", Machines: 1, Bytes: 10, Overlap: true},
	}
}

func startCluster(t *testing.T, nodes int, jobs []*rig.Job, extra string) (*rig.Cluster, *rig.History) {
	t.Helper()
	dir := testDir(t)
	c, err := pointedCluster(dir, built(t), nodes, jobs, extra)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Kill)
	return c, rig.NewHistory()
}

// checkAtRest ends what is started, waits for rest and checks.
func checkAtRest(t *testing.T, c *rig.Cluster, h *rig.History, op *rig.Operator) rig.Evidence {
	t.Helper()
	end, err := op.Maintain(t.Context(), "all", "")
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Rest(t.Context(), 2*time.Minute); err != nil {
		t.Fatal(err)
	}
	if err := rig.WaitFor(t.Context(), 30*time.Second, "commands and wrappers to end", c.OnlyNodes); err != nil {
		t.Error(err)
	}
	e, err := collect(t.Context(), c, h, end)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("checked: %s", e.Size())
	for _, v := range rig.Check(e) {
		t.Error(v.Say())
	}
	return e
}

// TestSyncBetweenClaimAndGrant holds the node to a sync of the disk that begins after a start claim is proposed and is over
// before its outcome is known, so before any grant can be written.
func TestSyncBetweenClaimAndGrant(t *testing.T) {
	t.Parallel()
	testenv.RequireProgram(t, "strace")
	c, h := startCluster(t, 1, traceJobs(), "")
	trace := filepath.Join(c.Dir, "trace")
	c.Env = []string{"SP_CRASHMARKS=1"}
	n := c.Nodes[0]
	n.Wrap = []string{"strace", "-f", "-qq", "-s", "100", "-e", "trace=fdatasync,fsync,write", "-e", "signal=none", "-b", "execve", "-o", trace}
	if err := c.StartAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	h.Seen = time.Now()
	err := rig.WaitFor(t.Context(), 5*time.Minute, "five grants", func() error {
		granted := make(map[string]bool)
		for _, l := range readTrace(t, trace) {
			if claim, ok := strings.CutPrefix(l.text, "grant "); ok {
				granted[claim] = true
			}
		}
		if len(granted) < 5 {
			return fmt.Errorf("%d", len(granted))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	checkAtRest(t, c, h, &rig.Operator{C: c, H: h, P: "k"})
	checkSyncs(t, readTrace(t, trace))
}

// checkSyncs holds outcomes and grants to a sync that began after the start claim was proposed, and was over. A wrapper that asks again may be
// granted the start by a claim that it made before, and whose outcome nobody waited for any more.
func checkSyncs(t *testing.T, trace []traced) {
	t.Helper()
	type proposal struct {
		claim  string
		synced bool
	}
	proposals := make(map[string]*proposal) // by number
	begun := make(map[string][]*proposal)   // by thread: those that were made when its sync began
	committed, granted := make(map[string]bool), make(map[string]bool)
	for _, l := range trace {
		f := strings.Fields(l.text)
		switch {
		case l.kind == "sync":
			begun[l.process] = slices.Collect(maps.Values(proposals))
		case l.kind == "synced":
			for _, p := range begun[l.process] {
				p.synced, committed[p.claim] = true, true
			}
		case l.kind != "mark":
		case f[0] == "proposal" && f[2] == "StartTarget":
			proposals[f[1]] = &proposal{claim: f[3]}
		case f[0] == "outcome" && f[2] == "StartTarget" && f[3] == "ok":
			if p := proposals[f[1]]; p == nil || !p.synced {
				t.Errorf("start claim %s had its outcome without a sync after its proposal", f[4])
			}
		case f[0] == "grant":
			if !committed[f[1]] {
				t.Errorf("the start was granted to claim %s without a sync after its proposal", f[1])
			}
			granted[f[1]] = true
		}
	}
	if len(granted) < 5 {
		t.Errorf("only %d grants in the trace", len(granted))
	}
	t.Logf("%d grants, each after a sync that followed the proposal of its claim", len(granted))
}

// TestFailedSyncEndsTheNode makes every sync fail from some moment on: the node ends, nothing that it was asked after that is
// acknowledged, and what it acknowledged before is in the replicated state when it is started again.
func TestFailedSyncEndsTheNode(t *testing.T) {
	t.Parallel()
	testenv.RequireProgram(t, "strace")
	c, h := startCluster(t, 1, traceJobs(), "")
	c.Env = []string{"SP_CRASHMARKS=1"}
	if err := c.StartAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	h.Seen = time.Now()
	op := &rig.Operator{C: c, H: h, P: "k"}
	ctx, stop := context.WithCancel(t.Context())
	asked := make(chan struct{})
	go func() {
		defer close(asked)
		for ctx.Err() == nil {
			_, _ = op.StartManualRun(ctx, rig.JobManual) // until the node is gone; what was acknowledged is in the history
		}
	}()
	time.Sleep(3 * time.Second) // something is acknowledged, something is under way
	n := c.Nodes[0]
	trace := filepath.Join(c.Dir, "trace")
	from := time.Now()
	strace := exec.Command("strace", "-f", "-qq", "-s", "100", "-p", fmt.Sprint(n.Pid()), "-e", "trace=fdatasync,fsync,write",
		"-e", "signal=none", "-e", "inject=fdatasync:error=EIO:when=3+", "-o", trace)
	if err := strace.Start(); err != nil {
		t.Fatal(err)
	}
	select {
	case <-n.Gone:
	case <-time.After(30 * time.Second):
		t.Error("the node goes on though every sync fails")
		_ = n.End(syscall.SIGKILL, 10*time.Second)
	}
	// Wrappers that the node had started are traced too, and live on.
	_ = strace.Process.Signal(syscall.SIGTERM)
	_ = strace.Wait()
	stop()
	<-asked
	if code := n.Proc.ProcessState.ExitCode(); code == 0 {
		t.Error("the node ended with success")
	}
	checkNothingAcked(t, readTrace(t, trace))
	if err := c.StartAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	h.Down(from, time.Now())
	checkAtRest(t, c, h, op)
	if len(h.Started) == 0 {
		t.Error("nothing was acknowledged before")
	}
}

// checkNothingAcked holds that nothing proposed after the first failed sync had an outcome, and that no entry counted as
// stored.
func checkNothingAcked(t *testing.T, trace []traced) {
	t.Helper()
	failed, late, before := false, make(map[string]bool), 0
	for _, l := range trace {
		f := strings.Fields(l.text)
		switch {
		case l.kind == "failed":
			failed = true
		case l.kind != "mark":
		case f[0] == "proposal" && failed:
			late[f[1]] = true
		case f[0] == "outcome" && f[3] == "ok" && late[f[1]]:
			t.Errorf("proposal %s was made after a sync had failed, and succeeded", f[1])
		case f[0] == "stored" && f[1] == "ok" && failed:
			t.Error("an entry counts as stored after a sync had failed")
		case f[0] == "stored" && f[1] == "ok":
			before++
		}
	}
	if !failed || before == 0 {
		t.Errorf("the trace shows no failure after success: failed %v, stored before %d", failed, before)
	}
	t.Logf("%d entries stored before the failure; %d proposals after it, none with an outcome", before, len(late))
}
