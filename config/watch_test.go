package config

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// testWatcher runs a Watcher in a synctest bubble and collects the results that it delivers.
type testWatcher struct {
	*Watcher
	resultsMu sync.Mutex
	results   []*Result
	logOutput bytes.Buffer // read it only after stop
	cancel    context.CancelFunc
	runErr    chan error
}

func startWatcher(t *testing.T, dir string) *testWatcher {
	t.Helper()
	return startWatcherWithLoader(t, dir, Load)
}

func startWatcherWithLoader(t *testing.T, dir string, loadDir func(string) *Result) *testWatcher {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	w := &testWatcher{cancel: cancel, runErr: make(chan error, 1)}
	w.Watcher = newWatcher(dir, slog.New(slog.NewTextHandler(&w.logOutput, nil)), func(r *Result) {
		w.resultsMu.Lock()
		defer w.resultsMu.Unlock()
		w.results = append(w.results, r)
	}, loadDir)
	go func() { w.runErr <- w.Run(ctx) }()
	synctest.Wait()
	return w
}

// waitForPolls advances the fake clock by n poll intervals.
func waitForPolls(n int) {
	time.Sleep(time.Duration(n) * minPollInterval)
	synctest.Wait()
}

func (w *testWatcher) stop(t *testing.T) {
	t.Helper()
	w.cancel()
	if err := <-w.runErr; !errors.Is(err, context.Canceled) {
		t.Errorf("Run = %v, want context.Canceled", err)
	}
}

// assertResults checks the number of results delivered so far, and the numbers of jobs and errors in the last one.
func (w *testWatcher) assertResults(t *testing.T, step string, wantResults, wantJobs, wantErrors int) {
	t.Helper()
	w.resultsMu.Lock()
	defer w.resultsMu.Unlock()
	if len(w.results) != wantResults {
		t.Fatalf("%s: %d results, want %d", step, len(w.results), wantResults)
	}
	if last := w.results[wantResults-1]; last.Counts.Jobs != wantJobs || last.Counts.Errors != wantErrors {
		t.Errorf("%s: %s, want %d jobs and %d errors", step, last.Summary(), wantJobs, wantErrors)
	}
}

func TestWatcherDeliversQuietChanges(t *testing.T) {
	dir := t.TempDir()
	mustWriteFile(t, dir, "a.yaml", jobYAML(""))
	synctest.Test(t, func(t *testing.T) {
		w := startWatcher(t, dir)
		w.assertResults(t, "at once", 1, 1, 0)
		waitForPolls(10)
		w.assertResults(t, "unchanged", 1, 1, 0)

		mustWriteFile(t, dir, "a.yaml", "other:\n  schedule: '@daily'\n  command: c\n  targets: '*'\n")
		waitForPolls(2)
		w.assertResults(t, "changed, not quiet yet", 1, 1, 0)
		waitForPolls(1)
		w.assertResults(t, "quiet for two polls", 2, 1, 0)
		mustWriteFile(t, dir, "b.yaml", "broken: [")
		waitForPolls(3)
		w.assertResults(t, "broken", 3, 1, 1)
		mustRemove(t, dir, "b.yaml")
		waitForPolls(3)
		w.assertResults(t, "mended", 4, 1, 0)
		w.stop(t)
		if name := w.results[1].Jobs[0].Name; name != "other" {
			t.Errorf("second result has job %s, want other", name)
		}
	})
}

// The watcher does not load a file that is still being written. It loads the final version once.
func TestWatcherWaitsForQuiet(t *testing.T) {
	dir := t.TempDir()
	mustWriteFile(t, dir, "a.yaml", jobYAML(""))
	synctest.Test(t, func(t *testing.T) {
		w := startWatcher(t, dir)
		text := jobYAML("")
		for range 8 {
			text += "# more\n"
			mustWriteFile(t, dir, "a.yaml", text)
			waitForPolls(1)
		}
		w.assertResults(t, "being written", 1, 1, 0)
		waitForPolls(3)
		w.assertResults(t, "written", 2, 1, 0)
		w.stop(t)
	})
}

// Touching a file, or rewriting it with the same contents, delivers no new result.
func TestWatcherIgnoresSameContents(t *testing.T) {
	dir := t.TempDir()
	mustWriteFile(t, dir, "a.yaml", jobYAML(""))
	synctest.Test(t, func(t *testing.T) {
		w := startWatcher(t, dir)
		now := time.Now().Add(time.Hour)
		if err := os.Chtimes(filepath.Join(dir, "a.yaml"), now, now); err != nil {
			t.Fatal(err)
		}
		waitForPolls(6)
		mustRemove(t, dir, "a.yaml")
		mustWriteFile(t, dir, "a.yaml", jobYAML(""))
		waitForPolls(6)
		w.assertResults(t, "rewritten", 1, 1, 0)
		w.stop(t)
	})
}

func TestWatcherDetectsEditWithSameSizeAndMtime(t *testing.T) {
	dir := t.TempDir()
	mustWriteFile(t, dir, "a.yaml", jobYAML("cwd: /a"))
	synctest.Test(t, func(t *testing.T) {
		w := startWatcher(t, dir)
		path := filepath.Join(dir, "a.yaml")
		before, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		mustWriteFile(t, dir, "a.yaml", jobYAML("cwd: /b"))
		if err := os.Chtimes(path, before.ModTime(), before.ModTime()); err != nil {
			t.Fatal(err)
		}
		waitForPolls(3)
		w.assertResults(t, "edited", 2, 1, 0)
		w.stop(t)
	})
}

// A result is not delivered if the directory changed during the load, because it may mix old and new files.
func TestWatcherDropsTornRead(t *testing.T) {
	dir := t.TempDir()
	mustWriteFile(t, dir, "a.yaml", jobYAML(""))
	synctest.Test(t, func(t *testing.T) {
		reads := 0
		w := startWatcherWithLoader(t, dir, func(dir string) *Result {
			r := Load(dir)
			reads++
			if reads == 2 {
				mustWriteFile(t, dir, "b.yaml", "broken: [")
			}
			return r
		})
		mustWriteFile(t, dir, "a.yaml", jobYAML("cwd: /b"))
		waitForPolls(3)
		w.assertResults(t, "torn", 1, 1, 0)
		waitForPolls(2)
		w.assertResults(t, "whole", 2, 1, 1)
		w.stop(t)
	})
}

// An empty or missing directory is an error, never "no jobs". The error clears when the files return.
func TestWatcherEmptyDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "d")
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	mustWriteFile(t, dir, "a.yaml", jobYAML(""))
	synctest.Test(t, func(t *testing.T) {
		w := startWatcher(t, dir)
		mustRemove(t, dir, "a.yaml")
		waitForPolls(3)
		w.assertResults(t, "empty", 2, 0, 1)
		mustRemove(t, dir, "")
		waitForPolls(3)
		w.assertResults(t, "absent", 3, 0, 1)
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		mustWriteFile(t, dir, "a.yaml", jobYAML(""))
		waitForPolls(3)
		w.assertResults(t, "back", 4, 1, 0)
		w.stop(t)
	})
}

// A problem is logged when it appears, and not again after unrelated changes.
func TestWatcherLogsOnlyNewProblems(t *testing.T) {
	dir := t.TempDir()
	mustWriteFile(t, dir, "a.yaml", jobYAML("utc: true"))
	synctest.Test(t, func(t *testing.T) {
		w := startWatcher(t, dir)
		mustWriteFile(t, dir, "a.yaml", "# more\n"+jobYAML("utc: true\nuser: {}"))
		waitForPolls(3)
		mustWriteFile(t, dir, "a.yaml", jobYAML("utc: true"))
		waitForPolls(3)
		mustWriteFile(t, dir, "a.yaml", jobYAML("utc: true\nuser: {}"))
		waitForPolls(3)
		w.stop(t)
		for text, want := range map[string]int{"j.utc: has no effect": 1, "j.user: is a mapping": 2} {
			if got := strings.Count(w.logOutput.String(), text); got != want {
				t.Errorf("%q was logged %d times, want %d:\n%s", text, got, want, &w.logOutput)
			}
		}
	})
}

func TestWatcherReload(t *testing.T) {
	dir := t.TempDir()
	mustWriteFile(t, dir, "a.yaml", jobYAML(""))
	synctest.Test(t, func(t *testing.T) {
		w := startWatcher(t, dir)
		if r, err := w.Reload(t.Context()); err != nil || r.Counts.Jobs != 1 {
			t.Errorf("Reload = %v, %v; want 1 job", r, err)
		}
		w.assertResults(t, "forced without a change", 2, 1, 0)
		mustWriteFile(t, dir, "b.yaml", "two:\n  schedule: '@daily'\n  command: c\n  targets: '*'\n")
		if _, err := w.Reload(t.Context()); err != nil {
			t.Error(err)
		}
		w.assertResults(t, "forced at once", 3, 2, 0)
		waitForPolls(5)
		w.assertResults(t, "and not again", 3, 2, 0)
		w.stop(t)
		if _, err := w.Reload(context.Background()); !errors.Is(err, ErrStopped) {
			t.Errorf("Reload after stop = %v, want ErrStopped", err)
		}
	})
}

func mustRemove(t *testing.T, dir, name string) {
	t.Helper()
	if err := os.Remove(filepath.Join(dir, name)); err != nil {
		t.Fatal(err)
	}
}
