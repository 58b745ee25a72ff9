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
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// These tests need strace, because the order of syncs and other events is visible only from outside the process.

// traceEvent is a marker or a sync call in the output of strace.
type traceEvent struct {
	kind     string // "mark", "sync" (call began), "synced" (call returned 0) or "failed"
	text     string
	threadID string
}

var (
	markPattern      = regexp.MustCompile(`write\(1048576, "SPMARK ([^"]*)"`)
	syncStartPattern = regexp.MustCompile(`(?:fdatasync|fsync)\(\d+(?:</[^>]*>)?(?:\)| <unfinished)`)
	syncOKPattern    = regexp.MustCompile(
		`(?:(?:fdatasync|fsync)\(\d+\)|<\.\.\. (?:fdatasync|fsync) resumed>\)?)\s*= 0`)
	syncFailedPattern = regexp.MustCompile(`(?:fdatasync|fsync).*= -1 EIO`)
)

// readTrace returns the markers and syncs in a trace file, in order. A sync that starts and returns on the same line
// yields two events.
func readTrace(t *testing.T, path string) []traceEvent {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var events []traceEvent
	scanner := bufio.NewScanner(f)
	scanner.Buffer(make([]byte, 1<<20), 1<<20)
	for scanner.Scan() {
		text := scanner.Text()
		threadID, _, _ := strings.Cut(text, " ")
		if m := markPattern.FindStringSubmatch(text); m != nil {
			events = append(events, traceEvent{"mark", m[1], threadID})
			continue
		}
		if syncStartPattern.MatchString(text) {
			events = append(events, traceEvent{"sync", "", threadID})
		}
		switch {
		case syncOKPattern.MatchString(text):
			events = append(events, traceEvent{"synced", "", threadID})
		case syncFailedPattern.MatchString(text):
			events = append(events, traceEvent{"failed", "", threadID})
		}
	}
	if err := scanner.Err(); err != nil {
		t.Fatal(err)
	}
	return events
}

// traceJobs returns jobs that start often and do little work.
func traceJobs() []*rig.Job {
	return []*rig.Job{
		{Name: "tick", Every: 1, Targets: "m1", Machines: 1, OutputBytes: 100, AllowOverlap: true},
		{Name: rig.JobManual, Targets: "m2", Machines: 1, OutputBytes: 10, AllowOverlap: true},
	}
}

func newTestCluster(t *testing.T, nodeCount int, jobs []*rig.Job, extraConfig string) (*rig.Cluster, *rig.History) {
	t.Helper()
	dir := newTestDir(t)
	cluster, err := newCrashCluster(dir, mustBuild(t), nodeCount, jobs, extraConfig)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Kill)
	return cluster, rig.NewHistory()
}

// drainAndCheck prevents new runs, waits for the active runs to finish, and fails the test for each violation.
func drainAndCheck(t *testing.T, cluster *rig.Cluster, history *rig.History, operator *rig.Operator) rig.Evidence {
	t.Helper()
	finalWindow, err := operator.StartMaintenance(t.Context(), "all", "")
	if err != nil {
		t.Fatal(err)
	}
	if err := cluster.WaitIdle(t.Context(), await.Limit); err != nil {
		t.Fatal(err)
	}
	if err := rig.Await(t.Context(), "commands and wrappers to end", cluster.CheckOnlyNodesRunning); err != nil {
		t.Error(err)
	}
	evidence, err := collectEvidence(t.Context(), cluster, history, finalWindow)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("checked: %s", evidence.Summary())
	for _, v := range rig.Check(evidence) {
		t.Error(v.Summary())
	}
	return evidence
}

// TestSyncBetweenClaimAndGrant checks that the node syncs its disk after proposing a start claim, and that the sync
// returns before the claim's outcome is known, and thus before any grant is sent.
func TestSyncBetweenClaimAndGrant(t *testing.T) {
	t.Parallel()
	testenv.RequireProgram(t, "strace")
	cluster, history := newTestCluster(t, 1, traceJobs(), rig.GenerousTimeouts)
	trace := filepath.Join(cluster.Dir, "trace")
	cluster.Env = []string{"SP_CRASHMARKS=1"}
	node := cluster.Nodes[0]
	node.ParentCommand = []string{
		"strace", "-f", "-qq", "-s", "100", "-e", "trace=fdatasync,fsync,write", "-e", "signal=none", "-b", "execve",
		"-o", trace,
	}
	if err := cluster.StartAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	history.JobsActiveAt = time.Now()
	err := rig.Await(t.Context(), "five grants", func() error {
		granted := make(map[string]bool)
		for _, event := range readTrace(t, trace) {
			if claim, ok := strings.CutPrefix(event.text, "grant "); ok {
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
	drainAndCheck(t, cluster, history, &rig.Operator{Cluster: cluster, History: history, KeyPrefix: "k"})
	assertGrantsFollowSyncs(t, readTrace(t, trace))
}

// assertGrantsFollowSyncs checks that each outcome and each grant of a start claim follows a completed sync that began
// after the claim was proposed. For a grant, any proposal of the same claim counts, because a wrapper that asks again
// may be granted the start by an earlier proposal whose caller had stopped waiting.
func assertGrantsFollowSyncs(t *testing.T, trace []traceEvent) {
	t.Helper()
	type proposal struct {
		claim  string
		synced bool
	}
	proposals := make(map[string]*proposal)            // by proposal number
	proposedBeforeSync := make(map[string][]*proposal) // by thread ID
	committed, granted := make(map[string]bool), make(map[string]bool)
	for _, event := range trace {
		switch event.kind {
		case "sync":
			proposedBeforeSync[event.threadID] = slices.Collect(maps.Values(proposals))
		case "synced":
			for _, p := range proposedBeforeSync[event.threadID] {
				p.synced = true
				committed[p.claim] = true
			}
		}
		if event.kind != "mark" {
			continue
		}
		fields := strings.Fields(event.text)
		switch {
		case fields[0] == "proposal" && fields[2] == "StartTarget":
			proposals[fields[1]] = &proposal{claim: fields[3]}
		case fields[0] == "outcome" && fields[2] == "StartTarget" && fields[3] == "ok":
			if p := proposals[fields[1]]; p == nil || !p.synced {
				t.Errorf("start claim %s completed without a sync after its proposal", fields[4])
			}
		case fields[0] == "grant":
			if !committed[fields[1]] {
				t.Errorf("the start was granted to claim %s without a sync after its proposal", fields[1])
			}
			granted[fields[1]] = true
		}
	}
	if len(granted) < 5 {
		t.Errorf("the trace has %d grants, want at least 5", len(granted))
	}
	t.Logf("%d grants, each after a sync that followed the proposal of its claim", len(granted))
}

// TestFailedSyncStopsNode makes every sync fail from a certain moment on. The node must exit without acknowledging any
// later request. After a restart, the replicated state must contain everything that it acknowledged earlier.
func TestFailedSyncStopsNode(t *testing.T) {
	t.Parallel()
	testenv.RequireProgram(t, "strace")
	cluster, history := newTestCluster(t, 1, traceJobs(), rig.GenerousTimeouts)
	cluster.Env = []string{"SP_CRASHMARKS=1"}
	if err := cluster.StartAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	history.JobsActiveAt = time.Now()
	operator := &rig.Operator{Cluster: cluster, History: history, KeyPrefix: "k"}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	requestsDone := make(chan struct{})
	var acknowledged atomic.Int32
	go func() {
		defer close(requestsDone)
		for ctx.Err() == nil {
			// Requests fail once the node has exited. The history records those that were acknowledged.
			if id, _ := operator.StartManualRun(ctx, rig.JobManual); id != "" {
				acknowledged.Add(1)
			}
		}
	}()
	await.True(t, "ten acknowledged starts", func() bool { return acknowledged.Load() >= 10 })
	node := cluster.Nodes[0]
	trace := filepath.Join(cluster.Dir, "trace")
	from := time.Now()
	strace := exec.Command("strace", "-f", "-qq", "-s", "100", "-p", fmt.Sprint(node.Pid()),
		"-e", "trace=fdatasync,fsync,write", "-e", "signal=none",
		"-e", "inject=fdatasync:error=EIO:when=3+", "-o", trace)
	if err := strace.Start(); err != nil {
		t.Fatal(err)
	}
	// The node waits for strace at each system call, and exits as stalled if that is too slow. This needs root.
	_ = syscall.Setpriority(syscall.PRIO_PROCESS, strace.Process.Pid, -10)
	if err := node.WaitForExit(); err != nil {
		t.Error(err)
		_ = node.Stop(syscall.SIGKILL)
	}
	// strace also traces the wrappers that the node started. They outlive the node, so strace does not exit by itself.
	_ = strace.Process.Signal(syscall.SIGTERM)
	_ = strace.Wait()
	stop()
	<-requestsDone
	if code := node.Proc.ProcessState.ExitCode(); code == 0 {
		t.Error("exit code = 0, want nonzero")
	}
	assertNothingAckedAfterFailure(t, readTrace(t, trace))
	if err := cluster.StartAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	history.RecordNodeOutage(from, time.Now())
	drainAndCheck(t, cluster, history, operator)
}

// assertNothingAckedAfterFailure checks that after the first failed sync, no new proposal succeeded and no log entry
// was reported as stored.
func assertNothingAckedAfterFailure(t *testing.T, trace []traceEvent) {
	t.Helper()
	syncFailed := false
	lateProposals := make(map[string]bool)
	storedBefore := 0
	for _, event := range trace {
		if event.kind == "failed" {
			syncFailed = true
		}
		if event.kind != "mark" {
			continue
		}
		fields := strings.Fields(event.text)
		switch {
		case fields[0] == "proposal" && syncFailed:
			lateProposals[fields[1]] = true
		case fields[0] == "outcome" && fields[3] == "ok" && lateProposals[fields[1]]:
			t.Errorf("proposal %s was made after a sync had failed, and succeeded", fields[1])
		case fields[0] == "stored" && fields[1] == "ok" && syncFailed:
			t.Error("an entry counts as stored after a sync had failed")
		case fields[0] == "stored" && fields[1] == "ok":
			storedBefore++
		}
	}
	hasMarks := slices.ContainsFunc(trace, func(event traceEvent) bool { return event.kind == "mark" })
	if !syncFailed || !hasMarks {
		t.Errorf("the trace has a failed sync: %t, and the node's marks: %t; want both", syncFailed, hasMarks)
	}
	t.Logf("%d entries stored before the failure; %d proposals after it, none with an outcome",
		storedBefore, len(lateProposals))
}
