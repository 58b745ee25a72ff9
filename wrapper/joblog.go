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

// The log levels at which a wrapper writes nothing into the job's log.
var silentLevels = map[string]bool{"off": true, "none": true, "quiet": true}

// logPatience is how long the session waits for a record of a job's log. A directory that hangs, being on a network, must hold up
// neither heartbeats nor the command.
const logPatience = time.Second

// errLogHangs says that a record is not in the log by now.
var errLogHangs = errors.New("the file system doesn't answer")

// logFiles writes the job logs of a session. After one record that took too long there are no others until it is done.
type logFiles struct{ late <-chan error }

// jobLog is the wrapper's log of one job, {logdir}/{job}.log, in the Python program's format. It is opened for each record, so that
// it may be rotated at any time. A nil jobLog writes nothing. Unlike that program's it has no commands, which may hold secrets.
type jobLog struct {
	files *logFiles
	path  string
	run   string
	open  bool // the output's first line was written
}

// newJobLog gives the log that the spec asks for, nil for none.
func newJobLog(files *logFiles, spec *saltpeter.Spec) *jobLog {
	if spec.LogDir == "" || silentLevels[spec.LogLevel] {
		return nil
	}
	return &jobLog{files: files, path: filepath.Join(spec.LogDir, fileutil.SafeName(spec.Job)+".log"), run: spec.Run}
}

// write appends one record.
func (l *jobLog) write(text string) error {
	if l == nil {
		return nil
	}
	return l.append(fmt.Appendf(nil, "%s [%s] %s\n", time.Now().UTC().Format(time.DateTime), l.run, text))
}

func (l *jobLog) append(b []byte) error {
	if err := l.files.append(l.path, b); err != nil {
		return fmt.Errorf("write wrapper log: %w", err)
	}
	return nil
}

// append writes in a goroutine that is given up when it takes too long: it ends with its write, or with the process.
func (w *logFiles) append(path string, b []byte) error {
	if w.late != nil && len(w.late) == 0 {
		return errLogHangs
	}
	w.late = nil
	done := make(chan error, 1)
	go func() { done <- appendFile(path, b) }()
	select {
	case err := <-done:
		return err
	case <-time.After(logPatience):
		w.late = done
		return errLogHangs
	}
}

func appendFile(path string, b []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := openLog(path)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Close())
}

// ended records how the command ended.
func (l *jobLog) ended(n event, timeout time.Duration) error {
	switch {
	case n.cause == wire.CauseTimeout:
		return l.write(fmt.Sprintf("Job completed: TIMEOUT (killed after %ds, exit code: %d)", int(timeout.Seconds()), n.code))
	case n.cause == wire.CauseKill:
		return l.write(fmt.Sprintf("Job completed: KILLED (exit code: %d)", n.code))
	case n.code == 0:
		return l.write("Job completed: SUCCESS")
	}
	return l.write(fmt.Sprintf("Job completed: FAILED (exit code: %d)", n.code))
}

// output appends a frame of output, below a line that begins it.
func (l *jobLog) output(f wire.Frame) error {
	if l == nil {
		return nil
	}
	var b []byte
	if !l.open {
		b = append(b, "--- OUTPUT START ---\n"...)
	}
	if f.Kind == wire.FrameSkip {
		b = fmt.Appendf(b, "\n[%d bytes left out]\n", f.Skipped)
	}
	b = append(b, f.Data...)
	err := l.append(b)
	l.open = l.open || err == nil
	return err
}

// close ends the output, if there was any.
func (l *jobLog) close() error {
	if l == nil || !l.open {
		return nil
	}
	l.open = false
	return l.append([]byte("\n--- OUTPUT END ---\n"))
}

// toJobLog moves the output of a run that the replicated state doesn't know into the job's log.
func (s *Session) toJobLog(t *target) {
	for t.out.acked < t.out.store.next {
		f, after, err := t.out.frame(t.out.acked)
		if err != nil {
			s.log.Warn("output is lost", "run", t.entry.Run, "err", err)
		}
		if err := t.log.output(f); err != nil {
			s.log.Warn("output of a run that the cluster does not know is lost", "run", t.entry.Run, "err", err)
		}
		t.out.ack(after)
	}
}

// closeJobLog does so with the rest of the output, and ends it there.
func (s *Session) closeJobLog(t *target) {
	s.toJobLog(t)
	if err := t.log.close(); err != nil {
		s.log.Warn("end of output is not in the log", "run", t.entry.Run, "err", err)
	}
}
