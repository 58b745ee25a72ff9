package wrapper

import (
	"bytes"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
)

// sessionFixture is a Session whose nodes, executor, journal and locker are fakes.
type sessionFixture struct {
	*Session
	state         *fakeState
	net           fakeNet
	executor      *fakeExecutor
	journal       *fakeJournal
	locker        *fakeLocker
	heldLocks     int
	bootClockSkew atomic.Int64 // nanoseconds added to CLOCK_BOOTTIME, to simulate a suspend
	done          chan error
}

func defaultSpec() model.CommandSpec {
	return model.CommandSpec{
		Run:             "job_1",
		Job:             "job",
		Machine:         "m1",
		Command:         "true",
		KillGrace:       10 * time.Second,
		OutputLimit:     1 << 20,
		WaitForChildren: true,
	}
}

// newSessionFixture returns a fixture with the given number of nodes, named a, b, c and so on. script runs instead of
// each command.
func newSessionFixture(
	t *testing.T, nodes int, script func(p *fakeProcess) int, specs ...model.CommandSpec,
) *sessionFixture {
	t.Helper()
	if len(specs) == 0 {
		specs = []model.CommandSpec{defaultSpec()}
	}
	f := &sessionFixture{state: newFakeState(specs...), net: fakeNet{}, done: make(chan error, 1)}
	opts := &Options{
		Launch: "20261123000000000000", Machine: "m1", Cluster: testCluster, Token: "token", StartWindow: time.Minute,
	}
	for i := range nodes {
		url := "wss://" + string(rune('a'+i))
		opts.URLs = append(opts.URLs, url)
		f.net[url] = &fakeNode{state: f.state}
	}
	start := time.Now()
	boot := func() time.Duration { return time.Since(start) + time.Duration(f.bootClockSkew.Load()) }
	f.executor = &fakeExecutor{script: script, boot: boot}
	f.journal = &fakeJournal{entries: map[model.TargetRef]Entry{}}
	f.locker = &fakeLocker{held: &f.heldLocks}
	dir := t.TempDir()
	f.Session = NewSession(opts, Dependencies{
		Dialer: f.net, Locker: f.locker, Journal: f.journal, Executor: f.executor, TimeSinceBoot: boot,
		CreateTemp: func() (*os.File, error) { return createUnlinkedTemp(dir) },
	}, HostInfo{BootID: "boot", Host: "host", WrapperVersion: "test"}, discardLogger(t))
	return f
}

func (f *sessionFixture) start(t *testing.T) {
	go func() { f.done <- f.Run(t.Context()) }()
}

// waitForExit waits for the session to end. It then checks that the wrapper followed the protocol, and left no locks or
// journal entries.
func (f *sessionFixture) waitForExit(t *testing.T, timeout time.Duration) {
	t.Helper()
	select {
	case err := <-f.done:
		if err != nil {
			t.Fatalf("run: %v", err)
		}
	case <-time.After(timeout):
		t.Fatalf("the wrapper did not end within %v", timeout)
	}
	for _, node := range f.net {
		node.closeLinks()
	}
	f.state.mu.Lock()
	defer f.state.mu.Unlock()
	for _, violation := range f.state.violations {
		t.Error(violation)
	}
	if f.heldLocks != 0 {
		t.Errorf("%d locks are still held", f.heldLocks)
	}
	if len(f.journal.entries) != 0 {
		t.Errorf("journal entries = %v, want none", f.journal.entries)
	}
}

// running reports whether the session has not ended yet.
func (f *sessionFixture) running() bool { return len(f.done) == 0 }

// node returns the node with the given letter.
func (f *sessionFixture) node(letter string) *fakeNode { return f.net["wss://"+letter] }

// withLock calls fn with the state's mutex held, so that fn can read or change nodes and targets.
func (f *sessionFixture) withLock(fn func()) {
	f.state.mu.Lock()
	defer f.state.mu.Unlock()
	fn()
}

// firstTarget returns a copy of the first target.
func (f *sessionFixture) firstTarget() fakeTarget {
	f.state.mu.Lock()
	defer f.state.mu.Unlock()
	return *f.state.targets[0]
}

// assertOutput checks that every byte that the command wrote is either in the target's output, at the right position,
// or counted in a skip frame. It returns the number of skipped bytes.
func assertOutput(t *testing.T, target fakeTarget, written []byte) (skipped uint64) {
	t.Helper()
	var rest = target.out
	pos, consumed := 0, 0
	for _, gap := range append(target.gaps, outputGap{len(target.out), 0}) {
		n := gap.offset - consumed
		if pos+n > len(written) || !bytes.Equal(rest[:n], written[pos:pos+n]) {
			t.Fatalf("the record differs from what was written, near byte %d", pos)
		}
		rest, consumed = rest[n:], gap.offset
		pos += n + int(gap.size)
		skipped += gap.size
	}
	if pos != len(written) {
		t.Fatalf("the record accounts for %d bytes of %d", pos, len(written))
	}
	return skipped
}
