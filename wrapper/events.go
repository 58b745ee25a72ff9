package wrapper

import (
	"cmp"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/internal/wire"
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

// onEvent handles an event from a background goroutine.
func (s *Session) onEvent(ev sessionEvent) {
	run := ev.run
	switch ev.kind {
	case eventLock:
		s.onLockResult(run, ev)
	case eventDeclined:
		s.recordJobLogError(run, run.log.writeRecord("Job not started: "+ev.text))
		s.declineRun(run, ev)
		if run.final != nil {
			run.final.Unmatched = ev.unmatched
		}
	case eventStarted:
		run.phase = phaseRunning
		run.startedAt = ev.startedAt
		run.pid = ev.pid
		s.recordJobLogError(run, run.log.writeRecord("Starting job"))
	case eventSoftTimeout:
		run.softTimedOut = true
	case eventEnded:
		s.onCommandEnded(run, ev)
	case eventHandover:
		s.onSuccessorStartResult(ev.err)
	}
}

// onCommandEnded prepares the final update, which reports the command's result to the cluster. It releases the job's
// lock first, because the next run may start as soon as the cluster has the result.
func (s *Session) onCommandEnded(run *localRun, ev sessionEvent) {
	if ev.err != nil {
		s.log.Warn("can't remove a finished command from the journal", "run", run.entry.Run, "err", ev.err)
	}
	run.releaseJobLock()
	run.output.Finish(ev.elapsedMS)
	if run.orphaned {
		s.finishJobLog(run)
	}
	s.recordJobLogError(run, run.log.writeResult(ev, run.spec.Timeout))
	run.phase = phaseFinal
	run.finalAt = s.now
	run.final = &wire.Message{
		Type:     wire.TypeResult,
		AtMillis: ev.elapsedMS,
		Code:     ev.code,
		Signal:   ev.signal,
		Cause:    ev.cause,
		Seq:      run.output.NextSeq(),
	}
	run.final.Text = cmp.Or(describeTermination(ev, run.spec.Timeout), ev.text)
	if run.orphaned {
		run.finish()
	}
}

// describeTermination returns the message for a command that timed out or was killed, or "" if none is needed. The
// wording matches the older Python wrapper, because the message appears in job logs.
//
// Sometimes the command itself had already exited, and only a child process was keeping its output open. The message
// then also explains how to avoid this. The case is common, because users often start daemons from jobs.
func describeTermination(ev sessionEvent, timeout time.Duration) (text string) {
	if ev.cause == wire.CauseTimeout {
		text = fmt.Sprintf("Job exceeded timeout of %v seconds", timeout.Seconds())
	}
	if !ev.outputHeldOpen {
		return text
	}

	// Users often start a daemon from a job, and the daemon then keeps the output open. Explain how to avoid that.
	if text == "" {
		text = "Job terminated by user request"
	}
	return fmt.Sprintf("%s; the command itself had ended with code %d, but a child process kept its output open: "+
		"redirect it (my-daemon >/dev/null 2>&1 &), or set wait_for_children: false", text, ev.code)
}

func (s *Session) onOutputChunk(c outputChunk) {
	c.run.output.Write(c.data, c.elapsedMS)
	c.recycle <- c.data[:cap(c.data)]
}
