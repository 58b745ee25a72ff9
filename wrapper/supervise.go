package wrapper

import (
	"context"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/internal/wire"
)

// This file watches a running command and forwards its output. After a timeout or kill request, it terminates the
// command in three steps:
//   - It sends SIGTERM to all of the command's processes.
//   - After a grace period, it sends SIGKILL to those that remain.
//   - It reads the remaining output for a limited time. This is called draining.
//
// A timeout or kill request is "late" if all of the command's processes have already exited. Draining then begins at
// once, and the command still counts as having exited on its own, unless a daemon holds its output open.

const (
	// defaultKillGrace is the time between SIGTERM and SIGKILL, unless the job or the kill request sets another.
	defaultKillGrace = 10 * time.Second
	// exitPollInterval is how often the wrapper checks whether a terminated command still has running processes.
	exitPollInterval = 50 * time.Millisecond
	// outputDrainTimeout limits the final wait for the output of a terminated command. A daemon, or a process
	// that survives SIGKILL, could keep the output pipe open forever.
	outputDrainTimeout = 2 * time.Second
	// outputChunkSize is the most bytes that one read of a command's output returns.
	outputChunkSize = 64 << 10
	// firstChunkSize replaces it until a read has filled that much, because most commands print little.
	firstChunkSize = 2 << 10
	// maxDrainBytes limits how much output is still read from the pipe after a command has ended. Its child processes
	// could otherwise keep the pipe full forever.
	maxDrainBytes = 1 << 20
)

// terminationState tracks the progress of terminating a command after a timeout or kill request.
type terminationState struct {
	// cause is the reason to report for the command's end. It is wire.CauseExit until the command is terminated.
	cause string
	// lateCause is the cause of a late timeout or kill request, or "". It replaces cause if the output stays open.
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
func (r *commandRunner) supervise(ctx context.Context, proc Process) string {
	// With two buffers, one can be filled while the session processes the other.
	r.freeBuffers = make(chan []byte, 2)
	r.freeBuffers <- make([]byte, firstChunkSize)
	r.freeBuffers <- make([]byte, firstChunkSize)
	readDone := make(chan struct{})
	go func() {
		defer close(readDone)
		r.readOutput(ctx, proc)
	}()
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		proc.Wait()
	}()

	timeout := newOptionalTimer(r.spec.Timeout)
	defer timeout.Stop()
	softTimeout := newOptionalTimer(r.spec.SoftTimeout)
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
			r.exited = true // for terminate
			// If the job waits for child processes, reading continues until they have closed the output pipe.
			if !r.spec.WaitForChildren {
				proc.StopReading()
			}

		case <-softTimeout.C:
			r.sendEvent(ctx, sessionEvent{kind: eventSoftTimeout})
		case <-timeout.C:
			r.terminate(proc, &term, wire.CauseTimeout, r.spec.KillGrace)
		case grace := <-r.kills:
			r.terminate(proc, &term, wire.CauseKill, grace)
		case <-canceled:
			canceled = nil
			r.terminate(proc, &term, wire.CauseKill, time.Nanosecond) // 0 would select the default grace period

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
			requestWasLate := !term.isTerminating()
			if requestWasLate {
				if !readEnded && r.shouldKeepReadingOutput(proc, &term) {
					term.resetOutputDrainTimer()
					continue
				}
				term.cause = term.lateCause // the output is being held open
			}
			term.descendantsDone = true
			// Another SIGKILL catches processes that moved to a new group while the others were being killed.
			proc.SignalAll(syscall.SIGKILL)
			proc.StopReading()
		}
	}
	return term.cause
}

// terminate sends SIGTERM to the command, and schedules SIGKILL for the end of the grace period. Only the first call
// has an effect. For example, if the command has already timed out, a later request to kill it does not change the
// grace period.
func (r *commandRunner) terminate(proc Process, term *terminationState, cause string, grace time.Duration) {
	alreadyCalled := term.isTerminating() || term.lateCause != ""
	if alreadyCalled {
		return
	}
	if grace <= 0 {
		grace = r.spec.KillGrace
	}
	if grace <= 0 {
		grace = defaultKillGrace
	}

	r.exitedBeforeKill = r.exited // if so, a timeout or kill is blamed on output that was held open
	if proc.AnyAlive() {
		term.cause = cause
		term.pollTicker.Reset(exitPollInterval)
	} else {
		// The request is late. The command ended on its own, perhaps while the wrapper was paused.
		term.lateCause = cause
		term.resetOutputDrainTimer()
	}

	proc.SignalAll(syscall.SIGTERM)
	term.killTimer.Reset(grace)
}

// isTerminating reports whether the command's end will be reported as a timeout or kill.
func (t *terminationState) isTerminating() bool { return t.cause != wire.CauseExit }

// awaitsDescendants reports whether the wrapper is terminating the command and must still wait for the command's
// descendant processes to exit.
func (t *terminationState) awaitsDescendants() bool {
	return t.isTerminating() && !t.descendantsDone
}

// resetOutputDrainTimer allows another outputDrainTimeout for reading the output of a command that has already exited.
func (t *terminationState) resetOutputDrainTimer() {
	t.drainDeadline = time.Now().Add(outputDrainTimeout)
	t.drainTimer.Reset(outputDrainTimeout)
}

func (t *terminationState) stopTimers() {
	t.pollTicker.Stop()
	t.drainTimer.Stop()
	t.killTimer.Stop()
}

// shouldKeepReadingOutput reports whether to keep reading a command's output after the command has exited. It returns
// false if the pipe seems to be open only because the command left a detached process behind.
func (r *commandRunner) shouldKeepReadingOutput(proc Process, term *terminationState) bool {
	// A daemon that keeps writing would otherwise outlast the timeout.
	if r.spec.WaitForChildren && proc.DescribeSurvivors() != "" {
		return false
	}
	// Only a read that has blocked for a while shows that the pipe is idle.
	readingSince := r.readingSince.Load() // nil while readOutput is busy with the previous chunk
	readIsBlocked := readingSince != nil && time.Since(*readingSince) >= exitPollInterval
	if !readIsBlocked {
		return true
	}
	if proc.AnyAlive() {
		return true
	}
	// If the timer fired well after its deadline, the wrapper was not running, and had no chance to read.
	wrapperWasPaused := time.Since(term.drainDeadline) > exitPollInterval
	return wrapperWasPaused
}

// readOutput sends the command's output to the session's loop, until the output ends or Process.StopReading is called.
// Before it returns, it also sends up to maxDrainBytes of data that is still in the pipe.
func (r *commandRunner) readOutput(ctx context.Context, proc Process) {
	draining := false // set by the first read error, which includes io.EOF and the effect of StopReading
	drained := 0
	chunkSize := firstChunkSize
	for {
		var buf []byte
		select {
		case buf = <-r.freeBuffers:
		case <-ctx.Done():
			return
		}

		if len(buf) < chunkSize {
			buf = make([]byte, chunkSize)
		}
		read := proc.Read
		if draining {
			read = proc.ReadRest // returns only what is already in the pipe
		}
		start := time.Now()
		r.readingSince.Store(&start)
		n, err := read(buf)
		r.readingSince.Store(nil)
		if n == len(buf) {
			chunkSize = outputChunkSize
		}

		if n > 0 {
			chunk := outputChunk{run: r.localRun, data: buf[:n], elapsedMS: r.elapsedMS(), recycle: r.freeBuffers}
			select {
			case r.chunks <- chunk:
			case <-ctx.Done():
				return
			}
		} else {
			r.freeBuffers <- buf
		}

		if !draining {
			draining = err != nil
			continue
		}
		drained += n
		if err != nil || drained >= maxDrainBytes {
			return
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
