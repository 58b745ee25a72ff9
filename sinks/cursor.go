package sinks

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/sys/fileutil"
)

// LogFiles writes events to the jobs' log files in batches, and keeps two cursors: l.current is the position after the
// last finished batch, and l.saved is the copy in the cursor file. If l.consistent is false, the log files may hold
// part of an unfinished batch, which must be rolled back.

// logFilesCursor records how far the log files have been written. It is stored as JSON in the node's data directory.
type logFilesCursor struct {
	// Next is the sequence number of the next event to write.
	Next uint64 `json:"next"`
	// Files has a checkpoint for each log file that the current batch writes to. These files may already contain
	// records of event Next or later events.
	Files []fileCheckpoint `json:"files,omitempty"`
	// Blocked lists the log files that can't be opened although their directory is writable. It maps each file's
	// escaped job name to the sequence number of the first event that the file lacks.
	Blocked map[string]uint64 `json:"held,omitempty"`
	// Torn has the checkpoints of blocked files that could not be rolled back, and so may end in extra data.
	Torn []fileCheckpoint `json:"torn,omitempty"`
}

// fileCheckpoint records a log file's identity and size before a batch of writes, so that the writes can be rolled
// back.
type fileCheckpoint struct {
	Path string `json:"path"`
	fileID
	Size int64 `json:"size"`
}

// escapedJobName returns the log file's name without its directory and suffix. This is the job's name, escaped for use
// in a path.
func (c *fileCheckpoint) escapedJobName() string {
	return strings.TrimSuffix(filepath.Base(c.Path), logSuffix)
}

func (c *logFilesCursor) clone() logFilesCursor {
	return logFilesCursor{
		Next: c.Next, Files: slices.Clone(c.Files), Blocked: maps.Clone(c.Blocked), Torn: slices.Clone(c.Torn),
	}
}

// rewindTo moves the cursor back to seq, if it is beyond that. A recovery can lose events that are already in the log
// files, and new events then get their numbers.
func (c *logFilesCursor) rewindTo(seq uint64) {
	c.Next = min(c.Next, seq)
	for name, first := range c.Blocked {
		c.Blocked[name] = min(first, seq)
	}
}

// markFileBlocked records that a job's log file can't be written, and that seq is the first event missing from it. It
// does nothing if the file is already blocked.
func (c *logFilesCursor) markFileBlocked(escapedJobName string, seq uint64) {
	if c.Blocked == nil {
		c.Blocked = make(map[string]uint64)
	}
	if _, blocked := c.Blocked[escapedJobName]; !blocked {
		c.Blocked[escapedJobName] = seq
	}
}

// setCheckpoint adds a file checkpoint to the cursor, replacing any earlier one with the same path and file ID.
func (c *logFilesCursor) setCheckpoint(updated fileCheckpoint) {
	isSameFile := func(other fileCheckpoint) bool {
		return other.Path == updated.Path && other.fileID == updated.fileID
	}
	c.Files = append(slices.DeleteFunc(c.Files, isSameFile), updated)
}

// saveCursorIfNeeded saves the cursor if the copy on disk is out of date. It is called between batches of events. If
// only the read position has changed, it saves nothing until the position has moved by minAdvance events.
func (l *LogFiles) saveCursorIfNeeded(minAdvance uint64) error {
	hasOldCheckpoints := len(l.saved.Files) > 0
	blockedFilesChanged := !maps.Equal(l.saved.Blocked, l.current.Blocked) || len(l.saved.Torn) != len(l.current.Torn)
	hasMoved := l.current.Next < l.saved.Next || l.current.Next-l.saved.Next >= minAdvance
	isOutOfDate := hasOldCheckpoints || blockedFilesChanged || hasMoved
	if !isOutOfDate {
		return nil
	}

	c := l.current.clone()
	c.Files = nil // checkpoints are only needed to roll back an unfinished batch
	if err := l.persistCursor(c); err != nil {
		l.consistent = false
		return err
	}
	return nil
}

func (l *LogFiles) saveCursorOnShutdown() error {
	if !l.consistent {
		return nil // the next start repairs the files
	}
	return l.saveCursorIfNeeded(1) // save any advance
}

// ensureCursorLoaded makes the cursor in memory (l.saved) agree with the cursor file. At startup it reads the file.
// After a failed save it rewrites the file.
func (l *LogFiles) ensureCursorLoaded() error {
	if l.saveFailed {
		return l.persistCursor(l.saved)
	}
	if l.saved.Next > 0 { // already loaded or saved; the initial value is 0
		return nil
	}

	c, err := loadCursor(l.disk, l.opts.CursorPath)
	_, isIOError := errors.AsType[*fs.PathError](err)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case isIOError:
		return err
	case err != nil: // the file is corrupt
		l.log.Error("job log cursor is unreadable: the logs restart from the oldest event", "err", err)
		return nil
	}
	l.saved = c
	return nil
}

// persistCursor writes c to the cursor file, and updates l.saved if that succeeds.
func (l *LogFiles) persistCursor(c logFilesCursor) error {
	if err := saveCursor(l.disk, l.opts.CursorPath, &c); err != nil {
		l.saveFailed = true // the file may now hold either c or l.saved
		return err
	}
	l.saveFailed = false
	l.saved = c
	return nil
}

// loadCursor reads the cursor file. The error wraps fs.ErrNotExist if there is none.
func loadCursor(d fileSystem, path string) (logFilesCursor, error) {
	var c logFilesCursor
	data, err := d.read(path)
	if fileutil.HasWrongJSONChecksum(data) { // a wrong number could skip events, or truncate a log
		err = errors.New("it is damaged")
	}
	if err == nil {
		err = json.Unmarshal(data, &c)
	}
	if err != nil {
		return logFilesCursor{}, fmt.Errorf("read log cursor: %w", err)
	}
	return c, nil
}

func saveCursor(d fileSystem, path string, c *logFilesCursor) error {
	data, err := json.Marshal(c)
	if err == nil {
		err = d.replace(path, fileutil.AddJSONChecksum(append(data, '\n')))
	}
	if err != nil {
		return fmt.Errorf("save log cursor: %w", err)
	}
	return nil
}
