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
	"github.com/syscollective/saltpeter/internal/plain"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
	"github.com/syscollective/saltpeter/wrapper/internal/spawn"
)

const (
	execKillDelay      = time.Second           // extra time for a child that hangs before the exec, until SIGKILL
	exitPollInterval   = 50 * time.Millisecond // between checks for surviving processes during termination
	outputDrainTimeout = 2 * time.Second       // wait for processes that survive SIGKILL or escape with the output pipe
	outputChunkSize    = 64 << 10              // bytes per read of the command's output
	maxDrainBytes      = 1 << 20               // read after the command exits, if its children are not waited for
	defaultKillGrace   = 10 * time.Second      // between SIGTERM and SIGKILL
)

// Exit codes that are reported for runs whose command did not start.
var (
	codeNotStarted = saltpeter.NotStarted.Code()
	codeKilled     = saltpeter.Killed.Code()
)

// sessionEventKind identifies the type of a sessionEvent.
type sessionEventKind int

const (
	eventLock        sessionEventKind = iota // the wait for the job's lock ended; if err is nil, release unlocks it
	eventStarted                             // the command was executed
	eventDeclined                            // the command was not executed, and won't be
	eventSoftTimeout                         // the job's soft_timeout elapsed
	eventEnded                               // the command ended, and all its output was delivered
	eventHandover                            // a handover ended; if err is nil, a new standby wrapper is ready
)

// sessionEvent is a notification from a background goroutine to the session's loop. Every kind except eventHandover
// concerns one run.
type sessionEvent struct {
	kind      sessionEventKind
	run       *localRun
	err       error
	release   func()
	pid       int
	startedAt time.Time
	text      string
	code      int
	signal    int
	cause     string
	// unmatched reports that the run is a duplicate: this machine already runs the command under another name.
	unmatched      bool
	outputHeldOpen bool   // the command had exited before the timeout or kill, but a child kept its output open
	elapsedMS      uint64 // since the command started
}

// outputChunk is a piece of command output on its way to the session's loop. When the loop is done with data, it must
// send that slice back on the recycle channel, for reuse.
type outputChunk struct {
	run       *localRun
	data      []byte
	elapsedMS uint64
	recycle   chan<- []byte
}

// commandRunner runs one command in its own goroutine. The goroutine starts once the command has permission to start,
// and exits when the command has ended. Canceling the goroutine's context kills the command, but only tests do that.
type commandRunner struct {
	localRun *localRun
	spec     *saltpeter.CommandSpec
	entry    Entry         // startCommand fills in PID and Start
	deadline time.Duration // latest CLOCK_BOOTTIME at which the command may start
	journal  Journal
	executor Executor
	minion   MinionTracker // nil if unknown
	events   chan<- sessionEvent
	chunks   chan<- outputChunk
	kills    chan time.Duration // the grace period of a kill request; capacity 1

	startedAt        time.Time
	exited           bool // the command's own process has exited
	exitedBeforeKill bool // the process had already exited when the timeout or kill request came
	freeBuffers      chan []byte
	// readingSince is when the current read of the output began. It is nil while the reader waits for the session.
	readingSince atomic.Pointer[time.Time]
	// cancelPrepare interrupts Executor.Prepare, which may wait for a secret or a user's account.
	cancelPrepare atomic.Pointer[context.CancelFunc]
}

// kill requests that the command be terminated, first with SIGTERM and after the grace period with SIGKILL. Repeated
// calls have no effect.
func (e *commandRunner) kill(grace time.Duration) {
	select {
	case e.kills <- grace:
	default:
	}
	if cancel := e.cancelPrepare.Load(); cancel != nil {
		(*cancel)()
	}
}

// newKilledBeforeStartEvent returns the event for a kill request that prevented the command from starting.
func newKilledBeforeStartEvent() sessionEvent {
	return sessionEvent{kind: eventDeclined, text: "killed before it started", code: codeKilled, cause: wire.CauseKill}
}

// prepareProcess creates the process that will run the command, by calling Executor.Prepare. A kill request interrupts
// the call.
func (e *commandRunner) prepareProcess(ctx context.Context) (Process, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	e.cancelPrepare.Store(&cancel)
	if len(e.kills) > 0 {
		cancel()
	}
	return e.executor.Prepare(ctx, e.spec)
}

func (e *commandRunner) sendEvent(ctx context.Context, ev sessionEvent) {
	ev.run = e.localRun
	select {
	case e.events <- ev:
	case <-ctx.Done():
	}
}

// run prepares, starts and supervises the command, and reports its progress to the session as events. The last event is
// eventEnded, or eventDeclined if the command never started.
func (e *commandRunner) run(ctx context.Context) {
	proc, err := e.prepareProcess(ctx)
	if err != nil {
		ev := sessionEvent{kind: eventDeclined, text: err.Error(), code: codeNotStarted}
		if len(e.kills) > 0 {
			ev = newKilledBeforeStartEvent()
		}
		e.sendEvent(ctx, ev)
		return
	}
	defer proc.Close()
	if ev := e.startCommand(ctx, proc); ev.kind == eventDeclined {
		proc.Close() // makes a child that is still waiting exit
		proc.Wait()
		proc.Reap()
		e.removeJournalEntry(&ev)
		e.sendEvent(ctx, ev)
		return
	}
	e.startedAt = time.Now()
	e.sendEvent(ctx, sessionEvent{kind: eventStarted, pid: proc.PID(), startedAt: e.startedAt})
	cause := e.supervise(ctx, proc)
	elapsedMS := e.elapsedMS()
	cpuTime := e.cpuTime(proc)
	status := proc.Reap()
	ev := sessionEvent{
		kind:           eventEnded,
		code:           status.ExitStatus(),
		cause:          cause,
		outputHeldOpen: e.exitedBeforeKill && cause != wire.CauseExit,
		elapsedMS:      elapsedMS,
	}
	if status.Signaled() {
		ev.signal = int(status.Signal())
		ev.code = 128 + ev.signal
	}
	if cause == wire.CauseExit {
		ev.text = spawn.ExplainExceededLimit(e.spec.Limits, ev.code, cpuTime)
	}
	e.removeJournalEntry(&ev)
	e.sendEvent(ctx, ev)
}

// cpuTime returns the CPU time used by a process that has ended but is not yet reaped. It returns 0 if the job has no
// CPU time limit.
func (e *commandRunner) cpuTime(proc Process) time.Duration {
	if _, limited := e.spec.Limits["cpu"]; !limited {
		return 0
	}
	stat, _ := procfs.ReadStat(proc.PID())
	return stat.CPUTime
}

// removeJournalEntry removes the command from the journal. It stores any error in ev, for logging.
func (e *commandRunner) removeJournalEntry(ev *sessionEvent) {
	if err := e.journal.Remove(e.entry); err != nil {
		ev.err = err
	}
}

// startCommand records the command in the journal, and then lets the prepared process execute it. It returns an event
// of kind eventStarted, or eventDeclined if the command did not start.
func (e *commandRunner) startCommand(ctx context.Context, proc Process) sessionEvent {
	e.entry.PID, e.entry.Start = proc.PID(), proc.Start()
	if err := e.journal.Write(e.entry); err != nil {
		return sessionEvent{kind: eventDeclined, text: err.Error(), code: codeNotStarted}
	}
	killed := newKilledBeforeStartEvent()
	select {
	case <-e.kills:
		return killed
	case <-ctx.Done():
		return killed
	default:
	}
	if e.minion != nil {
		if otherName := e.minion.Begin(e.entry.Run); otherName != "" {
			oldName := otherName
			newName := e.spec.Machine
			if e.minion.Renamed() != "" {
				oldName, newName = newName, oldName
			}
			text := fmt.Sprintf("%s and %s are one machine, which runs the command as %s: "+
				"the minion was renamed, so delete its old key: salt-key -d %s",
				oldName, newName, otherName, plain.ShellQuote(oldName))
			return sessionEvent{kind: eventDeclined, unmatched: true, code: codeNotStarted, text: text}
		}
	}
	done := make(chan error, 1)
	go func() { done <- proc.Exec(e.deadline) }()
	err := e.awaitExec(ctx, proc, done)
	if err == nil {
		return sessionEvent{kind: eventStarted}
	}
	declined := sessionEvent{kind: eventDeclined, text: err.Error(), code: codeNotStarted}
	select {
	case <-e.kills:
		return killed
	default:
		return declined
	}
}

// errStartHung reports that the child hung before it could execute the command, and had to be killed.
var errStartHung = errors.New("the file system with its working directory or shell is not responding")

// awaitExec waits for the result of Process.Exec on the done channel.
//
// The exec can hang, for example on a dead file system. So a kill request or an expired start permission starts a timer
// of execKillDelay. When the timer fires, awaitExec kills the child process.
func (e *commandRunner) awaitExec(ctx context.Context, proc Process, done <-chan error) error {
	var kills chan time.Duration = e.kills
	// The delay before forceKill lets a healthy child finish the exec, so that a kill request reaches the command
	// itself. It also gives a wrapper that was paused time to read a result that has arrived meanwhile.
	var forceKill <-chan time.Time
	canceled := ctx.Done()
	grantExpired := time.After(e.spec.StartTimeout())
	killed := false
	for {
		select {
		case err := <-done:
			if err != nil && killed {
				return errStartHung
			}
			return err
		case grace := <-kills:
			e.kill(grace) // put the request back for startCommand or supervise
			kills = nil
			forceKill = time.After(execKillDelay)
		case <-canceled:
			canceled = nil
			forceKill = time.After(0)
		case <-grantExpired:
			forceKill = time.After(execKillDelay)
		case <-forceKill:
			killed = true
			proc.SignalAll(syscall.SIGKILL)
		}
	}
}

func (e *commandRunner) elapsedMS() uint64 {
	return uint64(max(0, time.Since(e.startedAt).Milliseconds()))
}

// terminationState tracks the progress of terminating a command after a timeout or kill request.
type terminationState struct {
	cause         string
	lateCause     string      // the timeout or kill that came after all of the command's processes had exited
	killTimer     *time.Timer // fires when SIGKILL is due
	drainTimer    *time.Timer // fires when the wait for remaining processes and output ends
	drainDeadline time.Time   // when drainTimer is due; set only with lateCause
	pollTicker    *time.Ticker
}

// supervise waits for the command to end, and terminates it on a timeout or kill request. It returns the cause, such as
// wire.CauseExit.
//
// The command has ended when its process has exited and its output has been read. If the job is configured to wait for
// child processes, the output pipe must also be closed. After a timeout or kill request, all of the command's
// descendants must have exited too.
func (e *commandRunner) supervise(ctx context.Context, proc Process) string {
	readDone := make(chan struct{})
	exited := make(chan struct{})
	e.freeBuffers = make(chan []byte, 2)
	e.freeBuffers <- make([]byte, outputChunkSize)
	e.freeBuffers <- make([]byte, outputChunkSize)
	go func() { defer close(readDone); e.readOutput(ctx, proc) }()
	go func() { defer close(exited); proc.Wait() }()
	timeout := newOptionalTimer(e.spec.Timeout)
	softTimeout := newOptionalTimer(e.spec.SoftTimeout)
	term := terminationState{
		cause:      wire.CauseExit,
		killTimer:  newOptionalTimer(0),
		drainTimer: newOptionalTimer(0),
		pollTicker: time.NewTicker(time.Hour),
	}
	for _, timer := range []*time.Timer{timeout, softTimeout, term.killTimer, term.drainTimer} {
		defer timer.Stop()
	}
	defer term.pollTicker.Stop()
	readEnded := false
	procEnded := false
	allEnded := false
	finished := func() bool {
		awaitingOthers := term.cause != wire.CauseExit && !allEnded
		return readEnded && procEnded && !awaitingOthers
	}
	canceled := ctx.Done()
	for !finished() {
		select {
		case <-readDone:
			readDone = nil
			readEnded = true
		case <-exited:
			exited = nil
			procEnded = true
			e.exited = true
			if !e.spec.WaitForChildren {
				proc.StopReading()
			}
		case <-softTimeout.C:
			e.sendEvent(ctx, sessionEvent{kind: eventSoftTimeout})
		case <-timeout.C:
			e.terminate(proc, &term, wire.CauseTimeout, e.spec.KillGrace)
		case grace := <-e.kills:
			e.terminate(proc, &term, wire.CauseKill, grace)
		case <-canceled:
			canceled = nil
			e.terminate(proc, &term, wire.CauseKill, time.Nanosecond)
		case <-term.killTimer.C:
			proc.SignalAll(syscall.SIGKILL)
			term.drainTimer.Reset(outputDrainTimeout)
		case <-term.pollTicker.C:
			if term.cause != wire.CauseExit && procEnded && !allEnded && !proc.AnyAlive() {
				allEnded = true
				term.killTimer.Stop()
				term.drainTimer.Reset(outputDrainTimeout)
			}
		case <-term.drainTimer.C:
			if term.cause == wire.CauseExit {
				if !readEnded && e.shouldKeepReadingOutput(proc, &term) {
					term.resetOutputDrainTimer()
					continue
				}
				term.cause = term.lateCause
			}
			allEnded = true
			// This catches processes that moved to a new group while the others were being killed.
			proc.SignalAll(syscall.SIGKILL)
			proc.StopReading()
		}
	}
	return term.cause
}

// terminate sends SIGTERM and schedules SIGKILL. Only the first call has an effect, so a kill request does not change
// the grace period of a timeout.
func (e *commandRunner) terminate(proc Process, term *terminationState, cause string, grace time.Duration) {
	grace = cmp.Or(max(grace, 0), max(e.spec.KillGrace, 0), defaultKillGrace)
	if term.cause != wire.CauseExit || term.lateCause != "" {
		return
	}
	e.exitedBeforeKill = e.exited
	// If none of its processes is alive, the command ended on its own, perhaps while the wrapper was paused. Its
	// remaining output is read, and cause applies only if a process outside its session keeps the output open.
	if proc.AnyAlive() {
		term.cause = cause
		term.pollTicker.Reset(exitPollInterval)
	} else {
		term.lateCause = cause
		term.resetOutputDrainTimer()
	}
	proc.SignalAll(syscall.SIGTERM)
	term.killTimer.Reset(grace)
}

// resetOutputDrainTimer allows another outputDrainTimeout for reading the rest of a command's output. It is used after
// a timeout or kill request, if the command has already exited.
func (t *terminationState) resetOutputDrainTimer() {
	t.drainDeadline = time.Now().Add(outputDrainTimeout)
	t.drainTimer.Reset(outputDrainTimeout)
}

// shouldKeepReadingOutput reports whether to extend the expired deadline for reading a command's output. It returns
// true if the delay may have a harmless cause:
//   - The wrapper was busy with the previous chunk of output until just now, or still is.
//   - One of the command's processes is still alive.
//   - The wrapper was paused past the deadline.
//
// Otherwise a detached process, outside the command's Unix session, is holding the output open.
func (e *commandRunner) shouldKeepReadingOutput(proc Process, term *terminationState) bool {
	since := e.readingSince.Load()
	return since == nil || time.Since(*since) < exitPollInterval || proc.AnyAlive() ||
		time.Since(term.drainDeadline) > exitPollInterval
}

// readOutput sends the command's output to the session's loop until EOF or StopReading. It then drains the data that is
// already in the pipe, up to maxDrainBytes.
func (e *commandRunner) readOutput(ctx context.Context, proc Process) {
	draining := false
	drained := 0
	read := proc.Read
	for {
		var buf []byte
		select {
		case buf = <-e.freeBuffers:
		case <-ctx.Done():
			return
		}
		start := time.Now()
		e.readingSince.Store(&start)
		n, err := read(buf)
		e.readingSince.Store(nil)
		if n > 0 {
			select {
			case e.chunks <- outputChunk{e.localRun, buf[:n], e.elapsedMS(), e.freeBuffers}:
			case <-ctx.Done():
				return
			}
		} else {
			e.freeBuffers <- buf
		}
		if draining {
			drained += n
			if err != nil || drained >= maxDrainBytes {
				return
			}
		} else if err != nil {
			draining = true
			read = proc.ReadRest
		}
	}
}

// newOptionalTimer returns a timer that fires after d, or a stopped timer if d is not positive.
func newOptionalTimer(d time.Duration) *time.Timer {
	if d > 0 {
		return time.NewTimer(d)
	}
	run := time.NewTimer(time.Hour)
	run.Stop()
	return run
}
