package wrapper

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/fileutil"
	"github.com/syscollective/saltpeter/internal/wire"
)

// A wrapper keeps a log file for each job on the machine itself, in the format of the older Python wrapper:
//
//	2026-01-02 03:04:05 [RUN-ID] Starting job
//	2026-01-02 03:04:09 [RUN-ID] Job completed: SUCCESS
//
// The command's output normally goes to the cluster. It is written to the log only if it can't be reported there.

// silentLogLevels lists the log levels at which a wrapper writes no job log.
var silentLogLevels = map[string]bool{"off": true, "none": true, "quiet": true}

// logWriteTimeout is how long the session waits for a write to a job log. A log directory on a hung network file system
// must not delay heartbeats or the command.
const logWriteTimeout = time.Second

// errLogWriteTimeout reports that a write to a job log did not finish in time.
var errLogWriteTimeout = errors.New("the file system is not responding")

// jobLog writes one run's records to the job's log file, {logdir}/{job}.log. It never logs the command line, which may
// contain secrets. The file is reopened for each record, so it can be rotated at any time. A nil *jobLog writes
// nothing.
type jobLog struct {
	writer        *jobLogWriter
	path          string
	run           string // the run ID
	outputStarted bool   // the OUTPUT START line was written
}

// newJobLog returns the log that spec configures, or nil if logging is off.
func newJobLog(writer *jobLogWriter, spec *model.CommandSpec) *jobLog {
	if spec.LogDir == "" || silentLogLevels[spec.LogLevel] {
		return nil
	}
	return &jobLog{writer: writer, path: filepath.Join(spec.LogDir, fileutil.SafeName(spec.Job)+".log"), run: spec.Run}
}

// writeRecord appends one line, prefixed with the time and the run ID.
func (l *jobLog) writeRecord(text string) error {
	if l == nil {
		return nil
	}
	now := time.Now().UTC().Format(time.DateTime)
	return l.write(logEntry{text: fmt.Appendf(nil, "%s [%s] %s\n", now, l.run, text)})
}

// writeResult logs how the command ended.
func (l *jobLog) writeResult(ev sessionEvent, timeout time.Duration) error {
	switch {
	case ev.cause == wire.CauseTimeout:
		return l.writeRecord(fmt.Sprintf("Job completed: TIMEOUT (killed after %ds, exit code: %d)",
			int(timeout.Seconds()), ev.code))
	case ev.cause == wire.CauseKill:
		return l.writeRecord(fmt.Sprintf("Job completed: KILLED (exit code: %d)", ev.code))
	case ev.code == 0:
		return l.writeRecord("Job completed: SUCCESS")
	}
	return l.writeRecord(fmt.Sprintf("Job completed: FAILED (exit code: %d)", ev.code))
}

// writeOutput appends one frame of the command's output to the log. It writes an "OUTPUT START" line before the first
// frame.
func (l *jobLog) writeOutput(frame wire.Frame) error {
	if l == nil {
		return nil
	}
	var b []byte
	if !l.outputStarted {
		b = append(b, "--- OUTPUT START ---\n"...)
	}
	if frame.Kind == wire.FrameSkip {
		b = fmt.Appendf(b, "\n[%d bytes left out]\n", frame.SkippedBytes)
	}
	b = append(b, frame.Data...)
	if err := l.write(logEntry{text: b, isOutput: true}); err != nil {
		return err
	}
	l.outputStarted = true
	return nil
}

// writeOutputEndMarker writes the OUTPUT END line, if any output was logged.
func (l *jobLog) writeOutputEndMarker() error {
	if l == nil || !l.outputStarted {
		return nil
	}
	l.outputStarted = false
	return l.write(logEntry{text: []byte("\n--- OUTPUT END ---\n")})
}

// logEntry is text for a job log. A file that others can read becomes private before it gets output.
type logEntry struct {
	text     []byte
	isOutput bool
}

func (l *jobLog) write(entry logEntry) error {
	if err := l.writer.appendWithTimeout(l.path, entry); err != nil {
		return fmt.Errorf("write wrapper log: %w", err)
	}
	return nil
}

// jobLogWriter writes the job logs of a session, with a timeout. After a write times out, all further writes fail until
// the hung write has finished.
type jobLogWriter struct {
	stalled <-chan error // receives the result of the write that timed out; nil if there is no such write
}

// appendWithTimeout appends entry to the log at path, and waits at most logWriteTimeout. After a timeout, the write
// continues in a background goroutine until it finishes or the process exits.
func (w *jobLogWriter) appendWithTimeout(path string, entry logEntry) error {
	stillHung := w.stalled != nil && len(w.stalled) == 0 // no result in the channel's buffer yet
	if stillHung {
		return errLogWriteTimeout
	}
	w.stalled = nil

	done := make(chan error, 1)
	go func() { done <- appendToJobLog(path, entry) }()
	select {
	case err := <-done:
		return err
	case <-time.After(logWriteTimeout):
		w.stalled = done
		return errLogWriteTimeout
	}
}

func appendToJobLog(path string, entry logEntry) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := openJobLog(path)
	if err != nil {
		return err
	}
	if entry.isOutput {
		err = fileutil.HideFromOthers(f)
	}
	if err == nil {
		_, err = f.Write(entry.text)
	}
	return errors.Join(err, f.Close())
}

// moveOutputToJobLog writes the output that the cluster has not acknowledged to the job's log file on this machine.
// This preserves the output of a run that can't be reported.
func (s *Session) moveOutputToJobLog(run *localRun) {
	for run.output.FirstUnackedSeq() < run.output.NextSeq() {
		frame, nextSeq, err := run.output.ReadFrame(run.output.FirstUnackedSeq())
		if err != nil { // frame then marks the gap, so it is still written
			s.log.Warn("output is lost", "run", run.assignment.Run, "err", err)
		}
		if err := run.log.writeOutput(frame); err != nil {
			s.log.Warn("failed to write output to the job log", "run", run.assignment.Run, "err", err)
		}
		run.output.Ack(nextSeq)
	}
}

// finishJobLog flushes the run's remaining output to its job log, and marks the end of the output.
func (s *Session) finishJobLog(run *localRun) {
	s.moveOutputToJobLog(run)
	if err := run.log.writeOutputEndMarker(); err != nil {
		s.log.Warn("failed to write the end marker to the job log", "run", run.assignment.Run, "err", err)
	}
}

// recordJobLogError saves the first error from writing a run's job log. The error must not fail the job, but operators
// should see it, so it is later sent to the cluster as a warning.
func (s *Session) recordJobLogError(run *localRun, err error) {
	if err != nil && run.warning == "" {
		run.warning = truncateText(err.Error())
	}
}
