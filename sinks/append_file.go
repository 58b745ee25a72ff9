package sinks

import (
	"errors"
	"fmt"
	"path/filepath"
)

// Another process, such as logrotate, may rename or truncate a log file at any time. So before each write, the file is
// checked for such changes. The exception is a long record that takes several writes: it must stay in one file.
//
// A file's "checkpoint" is its identity and size before the batch wrote to it. After a failure, the file is truncated
// to that size (see rollback.go).

// errDirUnwritable means that no file can be created in the log directory.
var errDirUnwritable = errors.New("log directory is not writable")

// bufferedLogFile is a log file that buffers appended records. It stays open while one batch of events is written.
type bufferedLogFile struct {
	batch *logWriteBatch
	path  string

	file      logFile
	id        fileID
	size      int64 // expected size, unless another process changed the file
	buf       []byte
	midRecord bool // the start of the current record has already been written to the file
	dirty     bool // written to since the last sync
}

// open opens the file, creating it and its directory if necessary. If the problem affects all log files, as a read-only
// directory does, the error wraps errDirUnwritable.
func (f *bufferedLogFile) open() error {
	fileSystem := f.batch.logs.disk
	const create = true
	file, err := fileSystem.open(f.path, create)
	if isNotExist(err) {
		if mkdirErr := fileSystem.mkdir(f.batch.dir); mkdirErr != nil {
			return fmt.Errorf("%w: %w", errDirUnwritable, mkdirErr)
		}
		f.batch.markDirUnsynced(filepath.Dir(f.batch.dir)) // the new directory is an entry in its parent
		file, err = fileSystem.open(f.path, create)
	}
	if err != nil {
		// Find out whether only this file is affected, or the whole directory.
		if probeErr := fileSystem.checkWritable(f.batch.dir); probeErr != nil {
			return fmt.Errorf("%w: %w", errDirUnwritable, probeErr)
		}
		return fmt.Errorf("open log: %w", err)
	}

	f.file = file
	if f.id, f.size, err = file.stat(); err != nil {
		f.file = nil
		return fmt.Errorf("%w: %w", errDirUnwritable, errors.Join(err, file.Close()))
	}
	if f.size == 0 { // the file may have just been created
		f.batch.markDirUnsynced(f.batch.dir)
	}
	return nil
}

func (f *bufferedLogFile) currentCheckpoint() fileCheckpoint {
	return fileCheckpoint{Path: f.path, fileID: f.id, Size: f.size}
}

// Write buffers part of a record, and flushes the buffer once it is large enough.
func (f *bufferedLogFile) Write(p []byte) (int, error) {
	f.buf = append(f.buf, p...)
	f.batch.byteCount += int64(len(p))
	if len(f.buf) >= f.batch.logs.limits.flushBytes {
		if err := f.flush(); err != nil {
			return 0, err
		}
		f.midRecord = true
	}
	return len(p), nil
}

// endRecord marks the end of a record, and must be called after each one. If part of the record is already in the file,
// endRecord flushes the rest. This keeps log rotation from splitting the record across two files.
func (f *bufferedLogFile) endRecord() error {
	if !f.midRecord {
		return nil
	}
	if err := f.flush(); err != nil {
		return err
	}
	f.midRecord = false
	return nil
}

// flush writes the buffer to the file. At a record boundary, it first checks whether the file was rotated.
func (f *bufferedLogFile) flush() error {
	if len(f.buf) == 0 {
		return nil
	}
	if !f.midRecord {
		if err := f.reopenIfRotated(); err != nil {
			return err
		}
	}
	n, err := f.file.Write(f.buf)
	f.size += int64(n)
	f.dirty = true
	if err != nil {
		return fmt.Errorf("write log: %w", err)
	}
	f.buf = f.buf[:0]
	return nil
}

// reopenIfRotated reopens the log file if another process has renamed or removed it. It also saves a new checkpoint if
// the file was reopened or its size changed. Without that checkpoint, a rollback could undo the other process's change.
func (f *bufferedLogFile) reopenIfRotated() error {
	id, size, err := f.batch.logs.disk.stat(f.path)
	switch {
	case err == nil && id == f.id && size == f.size:
		return nil
	case err == nil && id == f.id: // another process has truncated the file or written to it
		f.size = size
		return f.batch.updateCheckpoint(f)
	case err != nil && !isNotExist(err):
		return fmt.Errorf("stat log: %w", err)
	}

	// The file was renamed or removed. Close it, and open the file that now belongs at its path.
	if err := f.sync(); err != nil {
		return err
	}
	file := f.file
	f.file = nil
	if err := file.Close(); err != nil {
		return fmt.Errorf("close log: %w", err)
	}
	if err := f.open(); err != nil {
		return err
	}
	return f.batch.updateCheckpoint(f)
}

func (f *bufferedLogFile) sync() error {
	if !f.dirty {
		return nil
	}
	if err := f.file.Sync(); err != nil {
		return fmt.Errorf("sync log: %w", err)
	}
	f.dirty = false
	return nil
}
