package wrapper

import (
	"context"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/internal/wire"
)

const (
	// defaultKillGrace is the time between SIGTERM and SIGKILL, unless the job or the kill request sets another.
	defaultKillGrace = 10 * time.Second
	// exitPollInterval is how often the wrapper checks whether a terminated command still has running processes.
	exitPollInterval = 50 * time.Millisecond
	// outputDrainTimeout limits the final wait for the output of a terminated command. A process that has detached, or
	// that survives SIGKILL, could keep the output pipe open forever.
	outputDrainTimeout = 2 * time.Second
	// outputChunkSize is the most bytes that one read of a command's output returns.
	outputChunkSize = 64 << 10
	// maxDrainBytes limits how much output is still read from the pipe after a command has ended. Its child processes
	// could otherwise keep the pipe full forever.
	maxDrainBytes = 1 << 20
)

// terminationState tracks the progress of terminating a command after a timeout or kill request.
type terminationState struct {
	// cause is the reason to report for the command's end. It is wire.CauseExit until the command is terminated.
	cause string
	// lateCause is a timeout or kill request that came after all of the command's processes had exited, or "".
	lateCause string
	// descendantsDone is set once the processes that the command started have exited, or are no longer waited for.
	descendantsDone bool

	killTimer     *time.Timer  // fires when SIGKILL is due
	drainTimer    *time.Timer  // fires when the wait for remaining processes and output ends
	drainDeadline time.Time    // when drainTimer is due; set only with lateCause
	pollTicker    *time.Ticker // triggers the checks for surviving processes
}

// supervise forwards the command's output until the command has ended, and terminates the command on a timeout or kill
// request. It returns why the command ended: wire.CauseExit, wire.CauseTimeout or wire.CauseKill.
func (e *commandRunner) supervise(ctx context.Context, proc Process) string {
	// With two buffers, one can be filled while the session processes the other.
	e.freeBuffers = make(chan []byte, 2)
	e.freeBuffers <- make([]byte, outputChunkSize)
	e.freeBuffers <- make([]byte, outputChunkSize)
	readDone := make(chan struct{})
	go func() {
		defer close(readDone)
		e.readOutput(ctx, proc)
	}()
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		proc.Wait()
	}()

	timeout := newOptionalTimer(e.spec.Timeout)
	defer timeout.Stop()
	softTimeout := newOptionalTimer(e.spec.SoftTimeout)
	defer softTimeout.Stop()
	term := terminationState{
		cause:      wire.CauseExit,
		killTimer:  newStoppedTimer(),
		drainTimer: newStoppedTimer(),
		pollTicker: time.NewTicker(time.Hour), // terminate shortens the interval
	}
	defer term.stopTimers()

	// The command has ended when its process has exited and its output has been read. If the command is being
	// terminated, the processes that it started must have exited too.
	readEnded := false
	procEnded := false
	finished := func() bool { return readEnded && procEnded && !term.awaitsDescendants() }

	// A closed channel is set to nil, so that its case runs only once.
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
			// If the job waits for child processes, reading continues until they have closed the output pipe.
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
			e.terminate(proc, &term, wire.CauseKill, time.Nanosecond) // 0 would select the default grace period

		case <-term.killTimer.C:
			proc.SignalAll(syscall.SIGKILL)
			term.drainTimer.Reset(outputDrainTimeout)
		case <-term.pollTicker.C:
			if procEnded && term.awaitsDescendants() && !proc.AnyAlive() {
				term.descendantsDone = true
				term.killTimer.Stop()
				term.drainTimer.Reset(outputDrainTimeout)
			}
		case <-term.drainTimer.C:
			// The command had exited on its own, so lateCause applies only if its output is being held open.
			if term.cause == wire.CauseExit {
				if !readEnded && e.shouldKeepReadingOutput(proc, &term) {
					term.resetOutputDrainTimer()
					continue
				}
				term.cause = term.lateCause
			}
			term.descendantsDone = true
			// Another SIGKILL catches processes that moved to a new group while the others were being killed.
			proc.SignalAll(syscall.SIGKILL)
			proc.StopReading()
		}
	}
	return term.cause
}

// terminate sends SIGTERM and schedules SIGKILL. Only the first call has an effect, so a kill request does not change
// the grace period of a timeout.
func (e *commandRunner) terminate(proc Process, term *terminationState, cause string, grace time.Duration) {
	alreadyCalled := term.cause != wire.CauseExit || term.lateCause != ""
	if alreadyCalled {
		return
	}
	if grace <= 0 {
		grace = e.spec.KillGrace
	}
	if grace <= 0 {
		grace = defaultKillGrace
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

// awaitsDescendants reports whether the command is being terminated, and the processes that it started must still be
// waited for.
func (t *terminationState) awaitsDescendants() bool {
	return t.cause != wire.CauseExit && !t.descendantsDone
}

// resetOutputDrainTimer allows another outputDrainTimeout for reading the rest of a command's output. It is used after
// a timeout or kill request, if the command has already exited.
func (t *terminationState) resetOutputDrainTimer() {
	t.drainDeadline = time.Now().Add(outputDrainTimeout)
	t.drainTimer.Reset(outputDrainTimeout)
}

func (t *terminationState) stopTimers() {
	t.pollTicker.Stop()
	t.drainTimer.Stop()
	t.killTimer.Stop()
}

// shouldKeepReadingOutput reports whether to allow more time for reading the output of a command that has exited. It
// returns false if the only explanation for the delay is that a detached process holds the output pipe open.
func (e *commandRunner) shouldKeepReadingOutput(proc Process, term *terminationState) bool {
	// The wrapper may still be busy with the previous chunk of output, or may have been until just now.
	readingSince := e.readingSince.Load()
	if readingSince == nil || time.Since(*readingSince) < exitPollInterval {
		return true
	}
	if proc.AnyAlive() {
		return true
	}
	wrapperWasPaused := time.Since(term.drainDeadline) > exitPollInterval
	return wrapperWasPaused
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
			chunk := outputChunk{run: e.localRun, data: buf[:n], elapsedMS: e.elapsedMS(), recycle: e.freeBuffers}
			select {
			case e.chunks <- chunk:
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
	return newStoppedTimer()
}

// newStoppedTimer returns a timer that does not fire until it is reset.
func newStoppedTimer() *time.Timer {
	timer := time.NewTimer(time.Hour)
	timer.Stop()
	return timer
}
