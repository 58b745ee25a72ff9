package wrapper

import (
	"context"
	"io"
	"sync"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// fakeExecutor is an Executor that runs a Go function instead of each command.
type fakeExecutor struct {
	script func(p *fakeProcess) int // returns the exit code
	mu     sync.Mutex
	procs  []*fakeProcess
	boot   func() time.Duration
}

func (e *fakeExecutor) Prepare(context.Context, *model.CommandSpec) (Process, error) {
	p := &fakeProcess{executor: e, exited: make(chan struct{}), signals: make(chan syscall.Signal, 8)}
	p.reader, p.writer = io.Pipe()
	e.mu.Lock()
	defer e.mu.Unlock()
	e.procs = append(e.procs, p)
	return p, nil
}

func (e *fakeExecutor) executedCount() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	n := 0
	for _, p := range e.procs {
		if p.executed {
			n++
		}
	}
	return n
}

// fakeProcess is the Process that fakeExecutor returns. Exec runs the executor's script.
type fakeProcess struct {
	executor *fakeExecutor
	reader   *io.PipeReader
	writer   *io.PipeWriter
	exited   chan struct{}
	signals  chan syscall.Signal
	executed bool
	code     int
	exitOnce sync.Once
}

func (p *fakeProcess) PID() int          { return 42 }
func (p *fakeProcess) StartTime() uint64 { return 1 }

func (p *fakeProcess) Exec(deadline time.Duration) error {
	if p.executor.boot() > deadline {
		return ErrTooLate
	}
	p.executor.mu.Lock()
	p.executed = true
	p.executor.mu.Unlock()
	go func() {
		code := p.executor.script(p)
		p.writer.Close()
		p.exit(code)
	}()
	return nil
}

func (p *fakeProcess) exit(code int) { p.exitOnce.Do(func() { p.code = code; close(p.exited) }) }

func (p *fakeProcess) Read(b []byte) (int, error)   { return p.reader.Read(b) }
func (p *fakeProcess) ReadRest([]byte) (int, error) { return 0, io.EOF }
func (p *fakeProcess) StopReading()                 { p.reader.Close() }
func (p *fakeProcess) Wait()                        { <-p.exited }
func (p *fakeProcess) DescribeSurvivors() string    { return "" }
func (p *fakeProcess) Reap() syscall.WaitStatus     { return syscall.WaitStatus(p.code << 8) }

func (p *fakeProcess) SignalAll(sig syscall.Signal) {
	select {
	case p.signals <- sig:
	default:
	}
}

func (p *fakeProcess) AnyAlive() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

func (p *fakeProcess) Close() {
	p.reader.Close()
	p.executor.mu.Lock()
	defer p.executor.mu.Unlock()
	if !p.executed {
		p.exit(1)
	}
}

// fakeJournal keeps entries in memory.
type fakeJournal struct {
	mu      sync.Mutex
	entries map[model.TargetRef]Entry
	orphans []Entry
	writes  int
	err     error
}

// targetRefOf returns the target that a journal entry belongs to.
func targetRefOf(e Entry) model.TargetRef {
	return model.TargetRef{Run: e.RunNum, Target: e.Target}
}

func (j *fakeJournal) Write(e Entry) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.err != nil {
		return j.err
	}
	j.writes++
	j.entries[targetRefOf(e)] = e
	return nil
}

func (j *fakeJournal) Remove(e Entry) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.entries, targetRefOf(e))
	return nil
}

func (j *fakeJournal) Orphans() ([]Entry, error) { return j.orphans, nil }

// fakeLocker is a Locker that grants every lock, or returns err if that is set. held counts the locks that are held.
type fakeLocker struct {
	err  error
	held *int
	mu   sync.Mutex
}

func (l *fakeLocker) Acquire(context.Context, LockRequest) (func(), error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return nil, l.err
	}
	*l.held++
	return func() { l.mu.Lock(); *l.held--; l.mu.Unlock() }, nil
}
