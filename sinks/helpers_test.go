package sinks

import (
	"context"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/fileutil"
	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
)

// fakeNode implements the EventFeed and OutputStore that LogFiles needs.
type fakeNode struct {
	mu       sync.Mutex
	first    uint64
	events   []model.Event // sequence numbers start at first
	outputs  map[model.TargetRef]string
	gaps     map[model.TargetRef][]model.OutputGap
	readErrs map[model.TargetRef]error // returned when a read reaches the end of the output
	feedErr  error
	moved    chan struct{}
	dir      string
}

func newFakeNode(dir string) *fakeNode {
	return &fakeNode{first: 1, dir: dir, moved: make(chan struct{}), outputs: make(map[model.TargetRef]string),
		gaps: make(map[model.TargetRef][]model.OutputGap), readErrs: make(map[model.TargetRef]error)}
}

func (n *fakeNode) add(events ...model.Event) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, e := range events {
		e.Seq = n.first + uint64(len(n.events))
		// Set the sizes as the state machine does. An output with a read error gets one extra byte, so that a read
		// reaches the error.
		if e.Type == model.EventMachineResult && e.StoredBytes == 0 {
			e.StoredBytes = uint64(len(n.outputs[e.Ref]))
			if n.readErrs[e.Ref] != nil {
				e.StoredBytes++
			}
			for _, g := range n.gaps[e.Ref] {
				e.LeftOutBytes += g.Bytes
			}
		}
		n.events = append(n.events, e)
	}
	close(n.moved)
	n.moved = make(chan struct{})
}

// withLock calls change with the node's lock held.
func (n *fakeNode) withLock(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
}

// dropOldest removes the oldest count events from the feed.
func (n *fakeNode) dropOldest(count int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.events = n.events[count:]
	n.first += uint64(count)
}

func (n *fakeNode) Events(from uint64, yield func(model.Event) bool) error {
	n.mu.Lock()
	events, err := n.events, n.feedErr
	n.mu.Unlock()
	for _, e := range events {
		if e.Seq >= from && !yield(e) {
			return nil
		}
	}
	return err
}

func (n *fakeNode) Bounds() (first, next uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.first, n.first + uint64(len(n.events))
}

func (n *fakeNode) Changed() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.moved
}

func (n *fakeNode) ReadOutput(ref model.TargetRef, off int64, p []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	text, err := n.outputs[ref], n.readErrs[ref]
	if off > int64(len(text)) {
		off = int64(len(text))
	}
	c := copy(p, text[off:])
	if c == len(p) {
		return c, nil
	}
	if err != nil {
		return c, err
	}
	return c, io.EOF
}

func (n *fakeNode) Gaps(ref model.TargetRef) ([]model.OutputGap, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.gaps[ref], nil
}

func (n *fakeNode) logDir() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.dir
}

// newLogFiles returns a LogFiles for n that uses the real disk. Its cursor file is next to the log directory.
func (n *fakeNode) newLogFiles() *LogFiles {
	return NewLogFiles(Options{
		Feed: n, Outputs: n, Dir: n.logDir, CursorPath: filepath.Join(filepath.Dir(n.dir), "cursor"),
	})
}

// setUpLogFiles returns a fake node and a LogFiles that writes to a new temporary directory.
func setUpLogFiles(t testing.TB) (*fakeNode, *LogFiles) {
	t.Helper()
	n := newFakeNode(filepath.Join(t.TempDir(), "logs"))
	return n, n.newLogFiles()
}

// drain calls step until there is nothing more to write.
func drain(t testing.TB, l *LogFiles) {
	t.Helper()
	for i := 0; ; i++ {
		more, err := l.processNewEvents(context.Background())
		if err != nil {
			t.Fatalf("processNewEvents failed: %v", err)
		}
		if !more {
			return
		}
		if i > 10000 {
			t.Fatal("still not idle after 10000 steps")
		}
	}
}

func mustReadLog(t testing.TB, n *fakeNode, job string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(n.logDir(), fileutil.SafeName(job)+".log"))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func assertLog(t testing.TB, n *fakeNode, job, want string) {
	t.Helper()
	if got := mustReadLog(t, n, job); got != want {
		t.Errorf("log of %s:\n got %q\nwant %q", job, abbreviate(got), abbreviate(want))
	}
}

func abbreviate(s string) string {
	if len(s) > 2000 {
		return s[:1000] + " … " + s[len(s)-1000:]
	}
	return s
}

// baseMillis is 2026-11-23 04:26:08 UTC in Unix milliseconds.
const baseMillis = 1795407968000

func claimedEvent(job string) model.Event {
	return model.Event{Type: model.EventRunClaimed, Job: job, Run: job + "_1795407968", Millis: baseMillis}
}

func finishedEvent(job string) model.Event {
	return model.Event{Type: model.EventRunFinished, Job: job, Run: job + "_1795407968", Millis: baseMillis}
}

func startLine(job string) string {
	return "###### Starting " + job + "_1795407968 at 2026-11-23 04:26:08.000000+00:00 ################\n"
}

func endLine(job string) string {
	return strings.Replace(startLine(job), "Starting", "Finished", 1)
}

// mustReadFiles returns the contents of the non-empty files in dir, by file name.
func mustReadFiles(t testing.TB, dir string) map[string]string {
	t.Helper()
	out := make(map[string]string)
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		b, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			t.Fatal(err)
		}
		if len(b) > 0 {
			out[e.Name()] = string(b)
		}
	}
	return out
}

// assertSameFiles fails the test unless got and want have the same file names and contents.
func assertSameFiles(t interface{ Fatalf(string, ...any) }, got, want map[string]string) {
	for name := range maps.Keys(want) {
		if got[name] != want[name] {
			t.Fatalf("%s:\n got %q\nwant %q", name, abbreviate(got[name]), abbreviate(want[name]))
		}
	}
	for name := range got {
		if _, ok := want[name]; !ok {
			t.Fatalf("unexpected file %s: %q", name, abbreviate(got[name]))
		}
	}
}
