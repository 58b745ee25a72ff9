package sinks

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestLogAndCursorFileModes(t *testing.T) {
	old := syscall.Umask(0)
	defer syscall.Umask(old)
	n, l := setUpLogFiles(t)
	n.add(claimedEvent("a"))
	drain(t, l)
	if err := os.WriteFile(n.dir+"/old.log", nil, 0o644); err != nil {
		t.Fatal(err)
	}
	n.add(claimedEvent("old"))
	drain(t, l)
	for path, want := range map[string]os.FileMode{
		n.dir + "/a.log": 0o640, n.dir + "/old.log": 0o640, n.dir: os.ModeDir | 0o750, l.opts.CursorPath: 0o600,
	} {
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode() != want {
			t.Errorf("%s has mode %v, want %v", path, info.Mode(), want)
		}
	}
}

// A second LogFiles resumes where the first ended, whether or not the first stopped cleanly.
func TestLogFilesResumeAfterRestart(t *testing.T) {
	for _, stopped := range []bool{true, false} {
		n, l := setUpLogFiles(t)
		n.add(claimedEvent("a"), claimedEvent("b/c"))
		drain(t, l)
		if stopped {
			if err := l.saveCursorOnShutdown(); err != nil {
				t.Fatal(err)
			}
		}
		n.add(finishedEvent("a"))
		drain(t, n.newLogFiles())
		assertSameFiles(t, mustReadFiles(t, n.dir), map[string]string{
			"a.log": startLine("a") + endLine("a"), "b%2Fc.log": startLine("b/c"),
		})
	}
}

func TestLogFilesFollowDirChange(t *testing.T) {
	n, l := setUpLogFiles(t)
	first := n.dir
	n.add(claimedEvent("a"))
	drain(t, l)
	n.withLock(func() { n.dir = "" }) // logging is off, and these records are never written
	n.add(claimedEvent("off"))
	drain(t, l)
	n.withLock(func() { n.dir = filepath.Join(first, "deeper", "still") })
	n.add(finishedEvent("a"))
	drain(t, l)
	assertLog(t, n, "a", endLine("a"))
	n.withLock(func() { n.dir = first })
	assertLog(t, n, "a", startLine("a"))
	if _, err := os.Stat(filepath.Join(first, "off.log")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat(off.log) = %v, want no file for a record from while logs were disabled", err)
	}
}

// Events that the feed dropped before they were read are counted in the system log file.
func TestLogFilesRecordDroppedEvents(t *testing.T) {
	n, l := setUpLogFiles(t)
	n.add(claimedEvent("a"), claimedEvent("x"), claimedEvent("x"))
	n.dropOldest(1) // a new node starts at the oldest event, without a gap record
	drain(t, l)
	n.add(claimedEvent("x"), claimedEvent("x"), claimedEvent("x"), finishedEvent("a"))
	n.dropOldest(5)
	drain(t, l)
	assertSameFiles(t, mustReadFiles(t, n.dir), map[string]string{
		"x.log": startLine("x") + startLine("x"), "a.log": endLine("a"),
		"%saltpeter.log": "!!!!!! 3 events were dropped before they could be written, " +
			"found at 2026-11-23 04:26:08.000000+00:00 !!!!!!\n",
	})
	drain(t, n.newLogFiles())
	if got := mustReadFiles(t, n.dir)["%saltpeter.log"]; strings.Count(got, "\n") != 1 {
		t.Errorf("log = %q, want the dropped events recorded once", got)
	}
}

func TestLogFilesWriteMoreFilesThanBatchLimit(t *testing.T) {
	n, l := setUpLogFiles(t)
	want := make(map[string]string)
	for i := range 3 * maxFiles {
		job := fmt.Sprintf("job-%d", i)
		n.add(claimedEvent(job), finishedEvent(job))
		want[job+".log"] = startLine(job) + endLine(job)
	}
	drain(t, l)
	assertSameFiles(t, mustReadFiles(t, n.dir), want)
	if len(l.saved.Files) != 0 {
		t.Errorf("the saved cursor lists %d files after all were written, want 0", len(l.saved.Files))
	}
}

func TestLogFilesWaitForPendingOutput(t *testing.T) {
	for _, size := range []int{10, 100_000} { // the larger record is partly flushed before it has to wait
		n, l := setUpLogFiles(t)
		ref := model.TargetRef{Run: 1}
		text := strings.Repeat("0123456789\n", size/10)
		n.outputs[ref], n.readErrs[ref] = text[:size/2], ErrOutputPending
		result := model.Event{
			Type:        model.EventMachineResult,
			Job:         "a",
			Run:         "a_1",
			Machine:     "m",
			Ref:         ref,
			State:       "ok",
			Millis:      baseMillis,
			StoredBytes: uint64(len(text)),
		}
		n.add(claimedEvent("a"), result, finishedEvent("a"))
		for range 3 {
			if more, err := l.processNewEvents(t.Context()); !errors.Is(err, ErrOutputPending) || more {
				t.Fatalf("processNewEvents = %v, %v, want false, ErrOutputPending", more, err)
			}
		}
		n.withLock(func() { n.outputs[ref] = text; delete(n.readErrs, ref) })
		drain(t, l)
		assertLog(t, n, "a", startLine("a")+"########## m from a_1 ################\n**** Exit Code 0 ******\n"+text+
			"\n####### END m from a_1 at 2026-11-23 04:26:08.000000+00:00 #########\n"+endLine("a"))
	}
}

// A log file that can't be opened does not delay the others. It catches up once it can be opened, even after a restart.
func TestBlockedLogCatchesUp(t *testing.T) {
	n, l := setUpLogFiles(t)
	bad := filepath.Join(n.dir, "bad.log")
	if err := os.MkdirAll(bad, 0o755); err != nil {
		t.Fatal(err)
	}
	n.add(claimedEvent("a"), claimedEvent("bad"), finishedEvent("a"))
	drain(t, l)
	n.add(finishedEvent("bad"), claimedEvent("a"))
	drain(t, l)
	assertLog(t, n, "a", startLine("a")+endLine("a")+startLine("a"))
	l = n.newLogFiles()
	drain(t, l)
	if err := os.Remove(bad); err != nil {
		t.Fatal(err)
	}
	n.add(claimedEvent("bad"))
	l.lastBlockedRetry = time.Time{}
	drain(t, l)
	assertLog(t, n, "bad", startLine("bad")+endLine("bad")+startLine("bad"))
	assertLog(t, n, "a", startLine("a")+endLine("a")+startLine("a"))
	if len(l.saved.Blocked) != 0 {
		t.Errorf("blocked logs = %v, want none", l.saved.Blocked)
	}
}

func TestNamedPipeDoesNotBlockOtherLogs(t *testing.T) {
	n, l := setUpLogFiles(t)
	if err := os.MkdirAll(n.dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mkfifo(filepath.Join(n.dir, "pipe.log"), 0o600); err != nil {
		t.Fatal(err)
	}
	n.add(claimedEvent("pipe"), claimedEvent("a"))
	drain(t, l)
	assertLog(t, n, "a", startLine("a"))
	if _, blocked := l.current.Blocked["pipe"]; !blocked {
		t.Error("the named pipe is not marked as blocked")
	}
}

func TestLogFilesHandleBadCursor(t *testing.T) {
	n, l := setUpLogFiles(t)
	if err := os.WriteFile(l.opts.CursorPath, []byte("{\"next\": 12"), 0o600); err != nil {
		t.Fatal(err)
	}
	n.add(claimedEvent("a"))
	drain(t, l)
	assertLog(t, n, "a", startLine("a"))
	if err := os.Remove(l.opts.CursorPath); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(l.opts.CursorPath, 0o755); err != nil { // an unreadable cursor is not a missing cursor
		t.Fatal(err)
	}
	if _, err := n.newLogFiles().processNewEvents(t.Context()); err == nil {
		t.Error("an unreadable cursor caused no error")
	}
}

func TestLogFilesRecoverFromFeedError(t *testing.T) {
	n, l := setUpLogFiles(t)
	n.add(claimedEvent("a"))
	n.feedErr = io.ErrUnexpectedEOF
	if _, err := l.processNewEvents(t.Context()); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Fatalf("processNewEvents error = %v, want io.ErrUnexpectedEOF", err)
	}
	n.feedErr = nil
	drain(t, l)
	assertLog(t, n, "a", startLine("a"))
}

// While the directory is unwritable for ten minutes, Run logs ten warnings, and afterwards it catches up. In normal
// operation, it syncs files at most once a second.
func TestRunThrottlesWarningsAndSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNode(filepath.Join(t.TempDir(), "logs"))
		if err := os.WriteFile(n.dir, []byte("in the way"), 0o600); err != nil {
			t.Fatal(err)
		}
		var logged bytes.Buffer
		l := n.newLogFiles()
		l.log = slog.New(slog.NewTextHandler(&logged, nil))
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- l.Run(ctx) }()
		n.add(claimedEvent("a"))
		time.Sleep(10*time.Minute - time.Second)
		synctest.Wait()
		if got := strings.Count(logged.String(), "\n"); got != 10 {
			t.Errorf("logged %d warnings in 10 minutes, want 10:\n%s", got, logged.String())
		}
		if err := os.Remove(n.dir); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		assertLog(t, n, "a", startLine("a"))

		d := &hookDisk{beforeStat: func() error { return nil }}
		syncs := 0
		d.wrapFile = func(f logFile) logFile { return &syncCountingFile{f, &syncs} }
		l.disk = d // safe, because Run is blocked
		for range 1000 {
			n.add(finishedEvent("a"))
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		assertLog(t, n, "a", startLine("a")+strings.Repeat(endLine("a"), 1000))
		if syncs < 5 || syncs > 12 {
			t.Errorf("%d syncs in 10 seconds, want 5 to 12", syncs)
		}
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
	})
}

type syncCountingFile struct {
	logFile
	syncs *int
}

func (f *syncCountingFile) Sync() error {
	*f.syncs++
	return f.logFile.Sync()
}

// If Run is canceled in the middle of a long record, the record is complete after the next start.
func TestRunCanceledInsideRecord(t *testing.T) {
	n, l := setUpLogFiles(t)
	ref := model.TargetRef{Run: 1}
	n.outputs[ref] = strings.Repeat("0123456789\n", 200_000)
	n.add(model.Event{
		Type:    model.EventMachineResult,
		Job:     "a",
		Run:     "a_1",
		Machine: "m",
		Ref:     ref,
		State:   "ok",
		Millis:  baseMillis,
	})
	ctx, cancel := context.WithCancel(t.Context())
	l.renderer.outputs = &cancelingOutputs{n, 5, cancel}
	if err := l.Run(ctx); err != nil {
		t.Fatal(err)
	}
	if got := mustReadLog(t, n, "a"); strings.Contains(got, "END") {
		t.Fatal("test setup: the record was complete before the cancellation")
	}
	drain(t, n.newLogFiles())
	assertLog(t, n, "a", "########## m from a_1 ################\n**** Exit Code 0 ******\n"+n.outputs[ref]+
		"\n####### END m from a_1 at 2026-11-23 04:26:08.000000+00:00 #########\n")
}

// cancelingOutputs cancels a context after a given number of reads.
type cancelingOutputs struct {
	*fakeNode
	readsLeft int
	cancel    func()
}

func (e *cancelingOutputs) ReadOutput(ref model.TargetRef, off int64, p []byte) (int, error) {
	e.readsLeft--
	if e.readsLeft == 0 {
		e.cancel()
	}
	return e.fakeNode.ReadOutput(ref, off, p)
}

func TestIdleDelayGrowsWithBatchDuration(t *testing.T) {
	l := NewLogFiles(Options{Interval: time.Second})
	for _, c := range []struct{ elapsed, want time.Duration }{
		{0, time.Second},
		{100 * time.Millisecond, time.Second},
		{300 * time.Millisecond, 2700 * time.Millisecond},
		{time.Minute, 5 * time.Second},
	} {
		if got := l.pauseAfterBatch(c.elapsed); got != c.want {
			t.Errorf("pauseAfterBatch(%v) = %v, want %v", c.elapsed, got, c.want)
		}
	}
}

func TestPausedLogFilesCatchUp(t *testing.T) {
	n, l := setUpLogFiles(t)
	hasRoom := true
	l.opts.HasDiskSpace = func(string) bool { return hasRoom }
	n.add(claimedEvent("a"))
	drain(t, l)

	hasRoom = false
	n.add(finishedEvent("a"))
	if _, err := l.processNewEvents(t.Context()); !errors.Is(err, errNoRoom) {
		t.Errorf("processNewEvents = %v, want a pause", err)
	}
	assertLog(t, n, "a", startLine("a"))

	hasRoom = true
	drain(t, l)
	assertLog(t, n, "a", startLine("a")+endLine("a"))
}

func TestChangedCursorSkipsNoEvents(t *testing.T) {
	n, l := setUpLogFiles(t)
	n.add(claimedEvent("a"))
	drain(t, l)
	text, err := os.ReadFile(l.opts.CursorPath)
	changed := strings.Replace(string(text), `"next":`, `"next":9`, 1)
	if err := errors.Join(err, os.WriteFile(l.opts.CursorPath, []byte(changed), 0o600)); err != nil {
		t.Fatal(err)
	}

	n.add(claimedEvent("b"))
	drain(t, n.newLogFiles())

	assertLog(t, n, "b", startLine("b"))
}

func TestLogFilesContinueAfterRecoveryHasLostEvents(t *testing.T) {
	n, l := setUpLogFiles(t)
	l.opts.IsCaughtUp = func() bool { return true }
	n.add(claimedEvent("a"), finishedEvent("a"))
	drain(t, l)

	n.withLock(func() { n.events = n.events[:1] })
	drain(t, l)
	n.add(claimedEvent("b"))
	drain(t, l)

	assertLog(t, n, "a", startLine("a")+endLine("a"))
	assertLog(t, n, "b", startLine("b"))
}
