package wrapper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/wire"
)

const (
	execKillWait = time.Second           // for a hanging child, before it is killed
	endPoll      = 50 * time.Millisecond // while a command is being ended
	afterKill    = 2 * time.Second       // for what outlives even KILL, or left its session and holds the output
	chunkSize    = 64 << 10              // read from the command at once
	restLimit    = 1 << 20               // read after the end, where children are not waited for
	defaultGrace = 10 * time.Second      // TERM → KILL
)

// The codes of targets whose command did not start.
var codeNotStart, codeKilled = saltpeter.NotStarted.Code(), saltpeter.Killed.Code()

// eventKind says what a goroutine beside the loop tells it.
type eventKind int

const (
	eventLock      eventKind = iota // err nil: the job's lock is ours, release gives it back
	eventStarted                    // the command was executed
	eventDeclined                   // it was not and will not be
	eventSoft                       // soft_timeout went by
	eventEnded                      // it ended; all its output was handed over before
	eventSucceeded                  // err nil: another wrapper waits in this one's place
)

// event is one such thing, about one target.
type event struct {
	kind    eventKind
	t       *target
	err     error
	release func()
	pid     int
	began   time.Time
	text    string
	code    int
	signal  int
	cause   string
	// unmatched says that the machine is none of the run's, since it is one under another name.
	unmatched bool
	held      bool   // it had ended before cause came: what it started held its output open
	at        uint64 // ms since the command's start
}

// chunk is a piece of output on its way to the loop, which gives the buffer back.
type chunk struct {
	t    *target
	data []byte
	at   uint64
	back chan<- []byte
}

// execution brings one target from its grant to the end of its command. It runs in a goroutine of its own and ends by
// itself; when the session is torn down, which a session with a running command never is but in tests, it kills.
type execution struct {
	t        *target
	spec     *saltpeter.Spec
	entry    Entry         // without the process
	deadline time.Duration // CLOCK_BOOTTIME
	journal  Journal
	executor Executor
	minion   Minion // nil = unknown
	events   chan<- event
	chunks   chan<- chunk
	kills    chan time.Duration // grace; buffered, one is enough

	began   time.Time
	gone    bool // the command itself has ended
	held    bool // it had before it was to be ended: what it started held its output open
	buf     chan []byte
	reading atomic.Pointer[time.Time] // since when the output is read; nil while the session has what was read
	// cancelPrepare interrupts Executor.Prepare, which may wait for a secret or a user's account.
	cancelPrepare atomic.Pointer[context.CancelFunc]
}

// kill asks for the command's end. Asked again it changes nothing.
func (x *execution) kill(grace time.Duration) {
	select {
	case x.kills <- grace:
	default:
	}
	if cancel := x.cancelPrepare.Load(); cancel != nil {
		(*cancel)()
	}
}

// killedBeforeStart returns the event for a kill that prevented the start.
func killedBeforeStart() event {
	return event{kind: eventDeclined, text: "killed before it started", code: codeKilled, cause: wire.CauseKill}
}

// prepare calls Executor.Prepare with a context that a kill cancels.
func (x *execution) prepare(ctx context.Context) (Process, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	x.cancelPrepare.Store(&cancel)
	if len(x.kills) > 0 {
		cancel()
	}
	return x.executor.Prepare(ctx, x.spec)
}

func (x *execution) tell(ctx context.Context, n event) {
	n.t = x.t
	select {
	case x.events <- n:
	case <-ctx.Done():
	}
}

func (x *execution) run(ctx context.Context) {
	p, err := x.prepare(ctx)
	if err != nil {
		n := event{kind: eventDeclined, text: err.Error(), code: codeNotStart}
		if len(x.kills) > 0 {
			n = killedBeforeStart()
		}
		x.tell(ctx, n)
		return
	}
	defer p.Close()
	if n := x.start(ctx, p); n.kind == eventDeclined {
		p.Close() // ends a child that still waits
		p.Wait()
		p.Reap()
		x.forget(&n)
		x.tell(ctx, n)
		return
	}
	x.began = time.Now()
	x.tell(ctx, event{kind: eventStarted, pid: p.PID(), began: x.began})
	cause := x.watch(ctx, p)
	at := x.since()
	cpuTime := x.cpuTime(p)
	status := p.Reap()
	n := event{kind: eventEnded, code: status.ExitStatus(), cause: cause, held: x.held && cause != wire.CauseExit, at: at}
	if status.Signaled() {
		n.signal = int(status.Signal())
		n.code = 128 + n.signal
	}
	if cause == wire.CauseExit {
		n.text = exceededLimit(x.spec.Limits, n.code, cpuTime)
	}
	x.forget(&n)
	x.tell(ctx, n)
}

// cpuTime returns the CPU time of a process that has ended but is not yet reaped, if the job limits it.
func (x *execution) cpuTime(p Process) time.Duration {
	if _, limited := x.spec.Limits["cpu"]; !limited {
		return 0
	}
	stat, _ := readStat(p.PID())
	return stat.cpuTime
}

// forget takes the entry out of the journal; the error is for the log.
func (x *execution) forget(n *event) {
	if err := x.journal.Remove(x.entry); err != nil {
		n.err = err
	}
}

// start writes the journal and lets the child become the command.
func (x *execution) start(ctx context.Context, p Process) event {
	x.entry.PID, x.entry.Start = p.PID(), p.Start()
	if err := x.journal.Write(x.entry); err != nil {
		return event{kind: eventDeclined, text: err.Error(), code: codeNotStart}
	}
	killed := killedBeforeStart()
	select {
	case <-x.kills:
		return killed
	case <-ctx.Done():
		return killed
	default:
	}
	if x.minion != nil {
		if other := x.minion.Begin(x.entry.Run); other != "" {
			old, now := other, x.spec.Machine
			if x.minion.Renamed() != "" {
				old, now = now, old
			}
			return event{kind: eventDeclined, unmatched: true, code: codeNotStart, text: fmt.Sprintf(
				"%s and %s are one machine, which runs the command as %s: the minion was renamed, so delete its old key: salt-key -d %s", old, now, other, old)}
		}
	}
	done := make(chan error, 1)
	go func() { done <- p.Exec(x.deadline) }()
	err := x.awaitExec(ctx, p, done)
	if err == nil {
		return event{kind: eventStarted}
	}
	n := event{kind: eventDeclined, text: err.Error(), code: codeNotStart}
	select {
	case <-x.kills:
		return killed
	default:
		return n
	}
}

// errHangs is why a command was not started whose child had to be killed on its way.
var errHangs = errors.New("its directory or shell can't be reached: their file system doesn't answer")

// awaitExec waits for Exec. A child that hangs on its way, in a dead file system say, is killed when a kill comes, or once the
// grant is too old for it to start. Before that Exec gets another execKillWait: where all is well, the kill then meets the
// command, and where this process was stopped meanwhile, it first reads what the child did.
func (x *execution) awaitExec(ctx context.Context, p Process, done <-chan error) error {
	var kill chan time.Duration = x.kills
	var late <-chan time.Time
	stop, tooOld, killed := ctx.Done(), time.After(x.spec.ExecLimit()), false
	for {
		select {
		case err := <-done:
			if err != nil && killed {
				return errHangs
			}
			return err
		case grace := <-kill:
			x.kill(grace) // for whoever comes next
			kill, late = nil, time.After(execKillWait)
		case <-stop:
			stop, late = nil, time.After(0)
		case <-tooOld:
			late = time.After(execKillWait)
		case <-late:
			killed = true
			p.SignalAll(syscall.SIGKILL)
		}
	}
}

func (x *execution) since() uint64 { return uint64(max(0, time.Since(x.began).Milliseconds())) }

// ending is the state of a command that is being ended.
type ending struct {
	cause string
	late  string      // what came when the command had ended by itself already
	kill  *time.Timer // when KILL follows TERM
	last  *time.Timer // when whatever is left is not waited for any more
	due   time.Time   // when last is to fire, for what came late
	poll  *time.Ticker
}

// watch waits for the command's end and ends it at its timeout or on a kill. The end is the end of the process, of its
// output where children are waited for, and of all that it started where we ended it. It gives the cause.
func (x *execution) watch(ctx context.Context, p Process) string {
	read, gone := make(chan struct{}), make(chan struct{})
	x.buf = make(chan []byte, 2)
	x.buf <- make([]byte, chunkSize)
	x.buf <- make([]byte, chunkSize)
	go func() { defer close(read); x.read(ctx, p) }()
	go func() { defer close(gone); p.Wait() }()
	timeout, soft := timerFor(x.spec.Timeout), timerFor(x.spec.SoftTimeout)
	e := ending{cause: wire.CauseExit, kill: timerFor(0), last: timerFor(0), poll: time.NewTicker(time.Hour)}
	for _, t := range []*time.Timer{timeout, soft, e.kill, e.last} {
		defer t.Stop()
	}
	defer e.poll.Stop()
	readEnded, procEnded, stop := false, false, ctx.Done()
	for allEnded := false; !readEnded || !procEnded || (e.cause != wire.CauseExit && !allEnded); {
		select {
		case <-read:
			read, readEnded = nil, true
		case <-gone:
			gone, procEnded, x.gone = nil, true, true
			if !x.spec.WaitForChildren {
				p.StopReading()
			}
		case <-soft.C:
			x.tell(ctx, event{kind: eventSoft})
		case <-timeout.C:
			x.end(p, &e, wire.CauseTimeout, x.spec.KillGrace)
		case grace := <-x.kills:
			x.end(p, &e, wire.CauseKill, grace)
		case <-stop:
			stop = nil
			x.end(p, &e, wire.CauseKill, time.Nanosecond)
		case <-e.kill.C:
			p.SignalAll(syscall.SIGKILL)
			e.last.Reset(afterKill)
		case <-e.poll.C:
			if e.cause != wire.CauseExit && procEnded && !allEnded && !p.AnyAlive() {
				allEnded = true
				e.kill.Stop()
				e.last.Reset(afterKill)
			}
		case <-e.last.C:
			if e.cause == wire.CauseExit {
				if !readEnded && x.unsure(p, &e) {
					e.wait()
					continue
				}
				e.cause = e.late
			}
			allEnded = true
			p.SignalAll(syscall.SIGKILL) // what moved to a group of its own while the others were killed
			p.StopReading()
		}
	}
	return e.cause
}

// end begins to end the command. Once begun, it goes its way: a kill during a timeout's grace changes nothing.
func (x *execution) end(p Process, e *ending, cause string, grace time.Duration) {
	grace = cmp.Or(max(grace, 0), max(x.spec.KillGrace, 0), defaultGrace)
	if e.cause != wire.CauseExit || e.late != "" {
		return
	}
	x.held = x.gone
	// Where nothing of it runs any more it has ended by itself, perhaps while this process was stopped: what it left
	// is read, and only if somebody outside its session goes on holding its output does the cause count.
	if p.AnyAlive() {
		e.cause = cause
		e.poll.Reset(endPoll)
	} else {
		e.late = cause
		e.wait()
	}
	p.SignalAll(syscall.SIGTERM)
	e.kill.Reset(grace)
}

// wait gives what is left of a command that ended by itself some time to be read.
func (e *ending) wait() {
	e.due = time.Now().Add(afterKill)
	e.last.Reset(afterKill)
}

// unsure reports whether the output may still be open for a harmless reason: the session has not taken what was read or only just has, something
// of the command still runs, or this process was stopped and woke up after the deadline. Otherwise somebody outside the command's
// session holds it open.
func (x *execution) unsure(p Process, e *ending) bool {
	since := x.reading.Load()
	return since == nil || time.Since(*since) < endPoll || p.AnyAlive() || time.Since(e.due) > endPoll
}

// read hands the output to the loop until it ends, or until StopReading; then what lies in the pipe at that moment.
func (x *execution) read(ctx context.Context, p Process) {
	rest := 0
	next := p.Read
	for {
		var buf []byte
		select {
		case buf = <-x.buf:
		case <-ctx.Done():
			return
		}
		began := time.Now()
		x.reading.Store(&began)
		n, err := next(buf)
		x.reading.Store(nil)
		if n > 0 {
			select {
			case x.chunks <- chunk{x.t, buf[:n], x.since(), x.buf}:
			case <-ctx.Done():
				return
			}
		} else {
			x.buf <- buf
		}
		if rest > 0 {
			rest += n
		}
		if err != nil && rest > 0 || rest > restLimit {
			return
		}
		if err != nil {
			next, rest = p.ReadRest, 1
		}
	}
}

// timerFor gives a timer that fires after d, never if d is 0.
func timerFor(d time.Duration) *time.Timer {
	if d > 0 {
		return time.NewTimer(d)
	}
	t := time.NewTimer(time.Hour)
	t.Stop()
	return t
}
