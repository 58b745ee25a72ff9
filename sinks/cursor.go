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
	"syscall"
)

// logFilesCursor records how far the log files have been written. It is stored as JSON in the node's data directory.
type logFilesCursor struct {
	// Next is the sequence number of the next event to write.
	Next uint64 `json:"next"`
	// Files has a checkpoint for each log file that may already contain records of event Next or later events.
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

// escapedJobName returns the log file's name without its directory and suffix, which is the job's name in escaped form.
func (c *fileCheckpoint) escapedJobName() string {
	return strings.TrimSuffix(filepath.Base(c.Path), logSuffix)
}

func (c *logFilesCursor) clone() logFilesCursor {
	return logFilesCursor{
		Next: c.Next, Files: slices.Clone(c.Files), Blocked: maps.Clone(c.Blocked), Torn: slices.Clone(c.Torn),
	}
}

// markFileBlocked records that the named log file can't be written, and that seq is the first event missing from it. It
// does nothing if the file is already blocked.
func (c *logFilesCursor) markFileBlocked(name string, seq uint64) {
	if c.Blocked == nil {
		c.Blocked = make(map[string]uint64)
	}
	if _, blocked := c.Blocked[name]; !blocked {
		c.Blocked[name] = seq
	}
}

// setCheckpoint adds a file checkpoint to the cursor, replacing any earlier one with the same path and file ID.
func (c *logFilesCursor) setCheckpoint(updated fileCheckpoint) {
	isSameFile := func(other fileCheckpoint) bool {
		return other.Path == updated.Path && other.fileID == updated.fileID
	}
	c.Files = append(slices.DeleteFunc(c.Files, isSameFile), updated)
}

// loadCursor reads the cursor file. The error wraps fs.ErrNotExist if there is none.
func loadCursor(d fileSystem, path string) (logFilesCursor, error) {
	var c logFilesCursor
	data, err := d.read(path)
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
		err = d.replace(path, append(data, '\n'))
	}
	if err != nil {
		return fmt.Errorf("save log cursor: %w", err)
	}
	return nil
}

// isNotExist reports whether err means that a path does not exist, or that one of its parents is not a directory.
func isNotExist(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// rollBack truncates the log file to its size at the checkpoint. It leaves a rotated file alone: one that is missing,
// was replaced, or has shrunk.
func (c *fileCheckpoint) rollBack(d fileSystem) error {
	id, size, err := d.stat(c.Path)
	wasRotated := err == nil && (id != c.fileID || size < c.Size)
	if isNotExist(err) || wasRotated {
		return nil
	}
	file, err := d.open(c.Path, false)
	if err != nil {
		return fmt.Errorf("repair log: %w", err)
	}
	if id, size, statErr := file.stat(); statErr != nil || id != c.fileID || size < c.Size {
		return errors.Join(statErr, file.Close())
	}
	// Truncate and sync even if the size is already right, because an earlier attempt may have stopped between the two.
	if err = file.Truncate(c.Size); err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return fmt.Errorf("repair log: %w", err)
	}
	return nil
}
