package wrapper

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
	"github.com/syscollective/saltpeter/wrapper/internal/runfiles"
	"github.com/syscollective/saltpeter/wrapper/internal/spawn"
)

// This file starts a command once the cluster has permitted it. A start has two steps: the executor creates a process
// that waits, and Process.Exec lets that process run the command. In between, the PID is written to a journal on disk,
// so that the command can be found even if the wrapper dies.

// execKillDelay is how long the wrapper waits before it kills a process that has not started its command yet. The wait
// begins when a kill request arrives, or when the permission to start expires.
const execKillDelay = time.Second

// Exit codes that are reported for runs whose command did not start.
var (
	codeNotStarted = model.NotStarted.Code()
	codeKilled     = model.Killed.Code()
)

// commandRunner runs one command in its own goroutine, from the permission to start until the command has ended.
// Canceling the goroutine's context kills the command, but only tests do that.
type commandRunner struct {
	localRun *localRun
	spec     *model.CommandSpec
	entry    Entry         // the command's journal entry; startCommand fills in its PID and start time
	deadline time.Duration // latest CLOCK_BOOTTIME at which the command may start
	journal  Journal
	started  runfiles.StartedRuns
	slots    runfiles.StartedRuns // the same file, unless the cluster was restored from another
	executor Executor
	minion   MinionTracker // nil if the wrapper has no Salt key
	events   chan<- sessionEvent
	chunks   chan<- outputChunk
	kills    chan time.Duration // holds the grace period of a pending kill request; capacity 1

	startedAt        time.Time
	exited           bool        // the command's own process has exited
	exitedBeforeKill bool        // the process had already exited when the timeout or kill request came
	freeBuffers      chan []byte // buffers that are available for reading output
	// readingSince is when the current read of the output began. It is nil while the reader waits for the session.
	readingSince atomic.Pointer[time.Time]
	// cancelPrepare interrupts Executor.Prepare, which may wait for a secret or a user's account.
	cancelPrepare atomic.Pointer[context.CancelFunc]
}

// run prepares, starts and supervises the command, and reports its progress to the session as events. The last event is
// eventEnded, or eventDeclined if the command never started.
func (r *commandRunner) run(ctx context.Context) {
	proc, err := r.prepareProcess(ctx)
	if err != nil {
		ev := newNotStartedEvent(err.Error())
		if r.killRequested() {
			ev = newKilledBeforeStartEvent()
		}
		r.sendEvent(ctx, ev)
		return
	}
	defer proc.Close()

	if ev := r.startCommand(ctx, proc); ev.kind == eventDeclined {
		proc.Close() // a process that is still waiting exits now
		proc.Wait()
		proc.Reap()
		ev.err = r.journal.Remove(r.entry) // the session only logs this error
		r.sendEvent(ctx, ev)
		return
	}
	r.startedAt = time.Now()
	started := sessionEvent{kind: eventStarted, pid: proc.PID(), startedAt: r.startedAt}
	if p, ok := proc.(*spawn.ProcessWithWarning); ok {
		started.warning = p.Warning
	}
	r.sendEvent(ctx, started)

	cause := r.supervise(ctx, proc) // blocks until the command ends by an exit, a timeout or a kill
	ev := r.collectResult(proc, cause)
	ev.err = r.journal.Remove(r.entry)
	r.sendEvent(ctx, ev)
}

// kill requests that the command be terminated, first with SIGTERM and after the grace period with SIGKILL. Repeated
// calls have no effect.
func (r *commandRunner) kill(grace time.Duration) {
	select {
	case r.kills <- grace:
	default:
	}
	if cancel := r.cancelPrepare.Load(); cancel != nil {
		(*cancel)()
	}
}

// killRequested reports whether a kill request is waiting to be handled.
func (r *commandRunner) killRequested() bool { return len(r.kills) > 0 }

// prepareProcess creates the process that will run the command. A kill request interrupts it.
func (r *commandRunner) prepareProcess(ctx context.Context) (Process, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.cancelPrepare.Store(&cancel)
	if r.killRequested() {
		cancel()
	}
	return r.executor.Prepare(ctx, r.spec)
}

// startCommand records the command in the journal, and then tells proc to execute it. It returns an eventStarted event
// on success, and an eventDeclined event if the command did not start.
func (r *commandRunner) startCommand(ctx context.Context, proc Process) sessionEvent {
	r.entry.PID = proc.PID()
	r.entry.StartTime = proc.StartTime() // only returns the start time of the process
	if err := r.journal.Write(r.entry); err != nil {
		return newNotStartedEvent(err.Error())
	}

	select {
	case <-r.kills:
		return newKilledBeforeStartEvent()
	case <-ctx.Done():
		return newKilledBeforeStartEvent()
	default:
	}

	// A renamed Salt minion can get the same run under both of its names. Only the first wrapper starts the command.
	// Begin claims the run, or returns the name under which another wrapper has claimed it.
	if r.minion != nil {
		if otherName := r.minion.RecordStart(r.entry.Run); otherName != "" {
			return r.newDuplicateRunEvent(otherName)
		}
	}

	if reason := r.recordStart(); reason != "" {
		ev := newNotStartedEvent(reason)
		ev.repeated = true
		return ev
	}

	done := make(chan error, 1)
	go func() { done <- proc.Exec(r.deadline) }()
	err := r.awaitExec(ctx, proc, done)
	if err == nil {
		return sessionEvent{kind: eventStarted}
	}
	select {
	case <-r.kills:
		return newKilledBeforeStartEvent()
	default:
		return newNotStartedEvent(err.Error())
	}
}

// recordStart adds the start to the machine's memory. It says why the start would be a repeat, or returns "".
func (r *commandRunner) recordStart() string {
	switch {
	case !r.slots.ClaimSlot(r.spec.TickKey, r.spec.Epoch):
		return "this machine has already started the job for this time, and doesn't repeat it: " +
			"after a recovery or restore, the lost nodes are probably running again as a second cluster"
	case !r.started.Add(r.spec.StartKey):
		return "this machine has already started this run, and doesn't repeat it: " +
			"the nodes were probably rolled back, and have lost its result"
	default:
		return ""
	}
}

// errStartHung reports that a process hung before it could execute its command, and had to be killed.
var errStartHung = errors.New("the file system with its working directory or shell is not responding")

// awaitExec waits for the result of Process.Exec on the done channel. The exec can hang, for example on a dead file
// system. So awaitExec kills the process shortly after a kill request arrives or the start timeout expires.
func (r *commandRunner) awaitExec(ctx context.Context, proc Process, done <-chan error) error {
	// These two are set to nil after they fire, which disables their cases in the select.
	kills := r.kills
	canceled := ctx.Done()

	// forceKill fires when the process is to be killed. Its delay lets a healthy process finish the exec, so that a
	// kill request reaches the command itself. It also gives a paused wrapper time to read a result that has arrived.
	var forceKill <-chan time.Time
	startTimedOut := time.After(r.spec.StartTimeout())
	forceKilled := false

	for {
		select {
		case err := <-done:
			if err != nil && forceKilled {
				return errStartHung
			}
			return err
		case grace := <-kills:
			r.kill(grace) // put the request back for startCommand or supervise
			kills = nil
			forceKill = time.After(execKillDelay)
		case <-canceled:
			canceled = nil
			forceKill = time.After(0) // at once
		case <-startTimedOut:
			forceKill = time.After(execKillDelay)
		case <-forceKill:
			forceKilled = true
			proc.SignalAll(syscall.SIGKILL)
		}
	}
}

// collectResult reaps the process of a command that has ended, and returns the event that reports its result.
// cause says why it ended: wire.CauseExit, wire.CauseTimeout or wire.CauseKill.
func (r *commandRunner) collectResult(proc Process, cause string) sessionEvent {
	elapsedMS := r.elapsedMS()
	cpuTime := r.cpuTime(proc)
	var survivors string
	if cause != wire.CauseExit {
		survivors = proc.DescribeSurvivors()
	}
	status := proc.Reap()

	ev := sessionEvent{
		kind:           eventEnded,
		code:           status.ExitStatus(),
		cause:          cause,
		survivors:      survivors,
		outputHeldOpen: r.exitedBeforeKill && cause != wire.CauseExit,
		elapsedMS:      elapsedMS,
	}
	if status.Signaled() {
		ev.signal = int(status.Signal())
		ev.code = 128 + ev.signal // as a shell reports it
	}
	if cause == wire.CauseExit {
		ev.text = spawn.ExplainExceededLimit(r.spec.Limits, ev.code, cpuTime)
	}
	return ev
}

// cpuTime returns the CPU time used by a process that has ended but is not yet reaped. It returns 0 if the job has no
// CPU time limit.
func (r *commandRunner) cpuTime(proc Process) time.Duration {
	if _, limited := r.spec.Limits["cpu"]; !limited {
		return 0
	}
	stat, _ := procfs.ReadStat(proc.PID())
	return stat.CPUTime
}

func (r *commandRunner) elapsedMS() uint64 {
	return uint64(max(0, time.Since(r.startedAt).Milliseconds()))
}

func (r *commandRunner) sendEvent(ctx context.Context, ev sessionEvent) {
	ev.run = r.localRun
	select {
	case r.events <- ev:
	case <-ctx.Done():
	}
}

// newNotStartedEvent returns the event for a command that could not start, for the given reason.
func newNotStartedEvent(reason string) sessionEvent {
	return sessionEvent{kind: eventDeclined, text: reason, code: codeNotStarted}
}

// newKilledBeforeStartEvent returns the event for a kill request that prevented the command from starting.
func newKilledBeforeStartEvent() sessionEvent {
	return sessionEvent{kind: eventDeclined, text: "killed before it started", code: codeKilled, cause: wire.CauseKill}
}

// newDuplicateRunEvent returns an event that explains why the command was not started: this machine has already started
// it under a different minion name, otherName.
func (r *commandRunner) newDuplicateRunEvent(otherName string) sessionEvent {
	oldName, newName := otherName, r.spec.Machine
	if thisWrapperHasOldName := r.minion.NewName() != ""; thisWrapperHasOldName {
		oldName, newName = newName, oldName
	}
	ev := newNotStartedEvent(fmt.Sprintf("%s and %s are one machine, which runs the command as %s: "+
		"the minion was renamed, so delete its old key: salt-key -d %s",
		oldName, newName, otherName, plain.ShellQuote(oldName)))
	ev.unmatched = true // marks the run as a duplicate
	return ev
}
