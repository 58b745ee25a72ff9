package wrapper

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/fileutil"
	"github.com/syscollective/saltpeter/internal/wire"
)

// silentLogLevels lists the log levels at which a wrapper writes no job log.
var silentLogLevels = map[string]bool{"off": true, "none": true, "quiet": true}

// logWriteTimeout is how long the session waits for a write to a job log. A log directory on a hung network file system
// must not delay heartbeats or the command.
const logWriteTimeout = time.Second

// errLogWriteTimeout reports that a write to a job log did not finish in time.
var errLogWriteTimeout = errors.New("the file system doesn't answer")

// jobLogWriter writes the job logs of a session. After a write times out, all further writes fail until the hung write
// has finished and sent its result on the stalled channel.
type jobLogWriter struct{ stalled <-chan error }

// jobLog is the wrapper's log of one job, {logdir}/{job}.log. The format is that of the Python Saltpeter, but without
// the commands, which may contain secrets. The file is opened for each record, so it can be rotated at any time. A nil
// *jobLog writes nothing.
type jobLog struct {
	writer        *jobLogWriter
	path          string
	run           string
	outputStarted bool // the OUTPUT START line was written
}

// newJobLog returns the log that spec configures, or nil if logging is off.
func newJobLog(writer *jobLogWriter, spec *saltpeter.CommandSpec) *jobLog {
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
	return l.writeRaw(fmt.Appendf(nil, "%s [%s] %s\n", time.Now().UTC().Format(time.DateTime), l.run, text))
}

func (l *jobLog) writeRaw(b []byte) error {
	if err := l.writer.appendWithTimeout(l.path, b); err != nil {
		return fmt.Errorf("write wrapper log: %w", err)
	}
	return nil
}

// appendWithTimeout appends b to the log at path, and waits at most logWriteTimeout. After a timeout, its goroutine
// keeps running until the write finishes or the process exits.
func (w *jobLogWriter) appendWithTimeout(path string, b []byte) error {
	if w.stalled != nil && len(w.stalled) == 0 {
		return errLogWriteTimeout
	}
	w.stalled = nil
	done := make(chan error, 1)
	go func() { done <- appendToJobLog(path, b) }()
	select {
	case err := <-done:
		return err
	case <-time.After(logWriteTimeout):
		w.stalled = done
		return errLogWriteTimeout
	}
}

func appendToJobLog(path string, b []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := openJobLog(path)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Close())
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

// writeOutput appends a frame of the command's output. It writes the OUTPUT START line before the first frame.
func (l *jobLog) writeOutput(frame wire.Frame) error {
	if l == nil {
		return nil
	}
	var b []byte
	if !l.outputStarted {
		b = append(b, "--- OUTPUT START ---\n"...)
	}
	if frame.Kind == wire.FrameSkip {
		b = fmt.Appendf(b, "\n[%d bytes left out]\n", frame.Skipped)
	}
	b = append(b, frame.Data...)
	err := l.writeRaw(b)
	l.outputStarted = l.outputStarted || err == nil
	return err
}

// endOutput writes the OUTPUT END line, if any output was logged.
func (l *jobLog) endOutput() error {
	if l == nil || !l.outputStarted {
		return nil
	}
	l.outputStarted = false
	return l.writeRaw([]byte("\n--- OUTPUT END ---\n"))
}

// moveOutputToJobLog moves the target's unacknowledged output to its job log. It is used for runs that the cluster does
// not know.
func (s *Session) moveOutputToJobLog(t *target) {
	for t.output.AckedSeq() < t.output.NextSeq() {
		frame, nextSeq, err := t.output.ReadFrame(t.output.AckedSeq())
		if err != nil {
			s.log.Warn("output is lost", "run", t.entry.Run, "err", err)
		}
		if err := t.log.writeOutput(frame); err != nil {
			s.log.Warn("output of a run that the cluster does not know is lost", "run", t.entry.Run, "err", err)
		}
		t.output.Ack(nextSeq)
	}
}

// finishJobLog flushes the target's remaining output to its job log, and marks the end of the output.
func (s *Session) finishJobLog(t *target) {
	s.moveOutputToJobLog(t)
	if err := t.log.endOutput(); err != nil {
		s.log.Warn("end of output is not in the log", "run", t.entry.Run, "err", err)
	}
}
