package wrapper

import (
	"cmp"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/internal/wire"
)

// Background goroutines never touch the session's state. They send events and output chunks to the session's loop,
// which handles them with the functions in this file.

// sessionEventKind identifies the type of a sessionEvent.
type sessionEventKind int

const (
	// eventLock means that the wrapper has stopped waiting for the job's lock, whether or not it got the lock.
	eventLock sessionEventKind = iota
	// eventStarted reports that the command is running.
	eventStarted
	// eventDeclined reports that the command did not start, and never will.
	eventDeclined
	// eventSoftTimeout reports that the command has run for longer than the job's soft_timeout.
	eventSoftTimeout
	// eventEnded reports that the command has ended, and that all its output was passed to the session.
	eventEnded
	// eventHandover reports the outcome of starting a new wrapper process to replace this one. The event's err field is
	// nil on success.
	eventHandover
)

// sessionEvent is a notification from a background goroutine to the session's loop.
type sessionEvent struct {
	kind sessionEventKind
	run  *localRun // nil for eventHandover
	err  error     // in eventDeclined and eventEnded, an error from updating the journal

	// release unlocks the job's lock. It is set in an eventLock without an error.
	release func()

	// These fields are set in eventStarted.
	pid       int
	startedAt time.Time
	warning   string // a problem that did not prevent the start

	// These fields are set in eventDeclined and eventEnded.
	text   string // an explanation for users
	code   int    // the exit code
	signal int    // the signal that ended the command, or 0
	cause  string // why the command ended, such as wire.CauseTimeout
	// unmatched reports that the run is a duplicate: this machine already runs the command under another name.
	unmatched      bool
	repeated       bool   // this machine has started the command before
	outputHeldOpen bool   // the command had exited before the timeout or kill, but a child kept its output open
	survivors      string // describes the processes that the timeout or kill did not end, if any
	elapsedMS      uint64 // how long the command ran
}

// outputChunk is a piece of a command's output on its way to the session's loop. The loop must send the data slice back
// on the recycle channel when it is done, so that the slice can be reused.
type outputChunk struct {
	run       *localRun
	data      []byte
	elapsedMS uint64 // when the output was read, counted from the command's start
	recycle   chan<- []byte
}

// onEvent handles an event from a background goroutine.
func (s *Session) onEvent(ev sessionEvent) {
	run := ev.run
	switch ev.kind {
	case eventLock:
		s.onLockResult(run, ev)
	case eventDeclined:
		if ev.err != nil {
			s.log.Warn("can't remove an unstarted command from the journal", "run", run.assignment.Run, "err", ev.err)
		}
		s.recordJobLogError(run, run.log.writeRecord("Job not started: "+ev.text))
		s.declineRun(run, ev)
		if run.final != nil { // declineRun has prepared this last message, unless reporting has stopped
			run.final.Unmatched = ev.unmatched
			run.final.Repeated = ev.repeated
		}
	case eventStarted:
		run.phase = phaseRunning
		run.startedAt = ev.startedAt
		run.pid = ev.pid
		run.warning = cmp.Or(truncateText(ev.warning), run.warning)
		s.recordJobLogError(run, run.log.writeRecord("Starting job"))
	case eventSoftTimeout:
		run.softTimedOut = true
	case eventEnded:
		s.onCommandEnded(run, ev)
	case eventHandover:
		s.onSuccessorStartResult(ev.err)
	}
}

// onCommandEnded releases the job's lock, and prepares the message that reports the command's result to the cluster.
func (s *Session) onCommandEnded(run *localRun, ev sessionEvent) {
	if ev.err != nil {
		s.log.Warn("can't remove a finished command from the journal", "run", run.assignment.Run, "err", ev.err)
	}

	// Release the lock first, because the next run may start as soon as the cluster has the result.
	run.releaseJobLock()

	run.output.Finish(ev.elapsedMS)
	if run.reportingStopped { // the cluster rejects the run's updates, so the output goes to the local job log
		s.finishJobLog(run)
	}
	s.recordJobLogError(run, run.log.writeResult(ev, run.spec.Timeout))

	run.phase = phaseFinal
	run.finalAt = s.now
	run.final = &wire.Message{
		Type:     wire.TypeResult,
		AtMillis: max(ev.elapsedMS, 1), // 0 would mean that the duration is unknown
		Code:     ev.code,
		Signal:   ev.signal,
		Cause:    ev.cause,
		Seq:      run.output.NextSeq(),
	}
	run.final.Text = cmp.Or(describeTermination(ev, run.spec.Timeout), ev.text)
	if run.reportingStopped {
		run.finish() // there is no acknowledgment to wait for
	}
}

// describeTermination returns the message for a command that timed out or was killed, or "" if none is needed. The
// wording matches the older Python wrapper, because the message appears in job logs.
func describeTermination(ev sessionEvent, timeout time.Duration) (text string) {
	if ev.cause == wire.CauseTimeout {
		text = fmt.Sprintf("Job exceeded timeout of %v seconds", timeout.Seconds())
	}
	const killed = "Job terminated by user request"
	if ev.survivors != "" {
		text = cmp.Or(text, killed) + "; " + ev.survivors
	}
	if !ev.outputHeldOpen {
		return text
	}

	// Users often start a daemon from a job, and the daemon then keeps the output open. Explain how to avoid that.
	return fmt.Sprintf("%s; the command itself had ended with code %d, but a child process kept its output open: "+
		"redirect it (my-daemon >/dev/null 2>&1 &), or set wait_for_children: false", cmp.Or(text, killed), ev.code)
}

func (s *Session) onOutputChunk(c outputChunk) {
	c.run.output.Write(c.data, c.elapsedMS)
	c.recycle <- c.data[:cap(c.data)]
}
