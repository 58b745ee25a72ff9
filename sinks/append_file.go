package sinks

import (
	"errors"
	"fmt"
	"path/filepath"
)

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
	midRecord bool // buf starts in the middle of a record
	dirty     bool // written to since the last sync
}

// open opens the file, creating it and its directory if necessary. Errors that affect all log files, such as a
// read-only directory, wrap errDirUnwritable.
func (a *bufferedLogFile) open() error {
	fileSystem := a.batch.logs.disk
	const create = true
	f, err := fileSystem.open(a.path, create)
	if isNotExist(err) {
		if mkdirErr := fileSystem.mkdir(a.batch.dir); mkdirErr != nil {
			return fmt.Errorf("%w: %w", errDirUnwritable, mkdirErr)
		}
		a.batch.markDirUnsynced(filepath.Dir(a.batch.dir))
		f, err = fileSystem.open(a.path, create)
	}
	if err != nil {
		if probeErr := fileSystem.checkWritable(a.batch.dir); probeErr != nil {
			return fmt.Errorf("%w: %w", errDirUnwritable, probeErr)
		}
		return fmt.Errorf("open log: %w", err)
	}
	a.file = f
	if a.id, a.size, err = f.stat(); err != nil {
		a.file = nil
		return fmt.Errorf("%w: %w", errDirUnwritable, errors.Join(err, f.Close()))
	}
	if a.size == 0 { // the file may have just been created
		a.batch.markDirUnsynced(a.batch.dir)
	}
	return nil
}

func (a *bufferedLogFile) currentCheckpoint() fileCheckpoint {
	return fileCheckpoint{Path: a.path, fileID: a.id, Size: a.size}
}

// Write buffers part of a record, and flushes the buffer once it is large enough.
func (a *bufferedLogFile) Write(p []byte) (int, error) {
	a.buf = append(a.buf, p...)
	a.batch.byteCount += int64(len(p))
	if len(a.buf) >= a.batch.logs.limits.flushBytes {
		if err := a.flush(); err != nil {
			return 0, err
		}
		a.midRecord = true
	}
	return len(p), nil
}

// endRecord must be called after each record, so that log rotation never splits a record across files. If part of the
// record has already been flushed, it flushes the rest to the same file.
func (a *bufferedLogFile) endRecord() error {
	if !a.midRecord {
		return nil
	}
	if err := a.flush(); err != nil {
		return err
	}
	a.midRecord = false
	return nil
}

// flush writes the buffer to the file. At a record boundary, it first checks whether the file was rotated.
func (a *bufferedLogFile) flush() error {
	if len(a.buf) == 0 {
		return nil
	}
	if !a.midRecord {
		if err := a.reopenIfRotated(); err != nil {
			return err
		}
	}
	n, err := a.file.Write(a.buf)
	a.size += int64(n)
	a.dirty = true
	if err != nil {
		return fmt.Errorf("write log: %w", err)
	}
	a.buf = a.buf[:0]
	return nil
}

// reopenIfRotated reopens the log file if another process has renamed or removed it. After any outside change to the
// file's identity or size, it saves the current size as the new checkpoint for rollbacks.
func (a *bufferedLogFile) reopenIfRotated() error {
	id, size, err := a.batch.logs.disk.stat(a.path)
	switch {
	case err == nil && id == a.id && size == a.size:
		return nil
	case err == nil && id == a.id: // truncated by copytruncate, or written by another process
		a.size = size
		return a.batch.updateCheckpoint(a)
	case err != nil && !isNotExist(err):
		return fmt.Errorf("stat log: %w", err)
	}
	if err := a.sync(); err != nil {
		return err
	}
	f := a.file
	a.file = nil
	if err := f.Close(); err != nil {
		return fmt.Errorf("close log: %w", err)
	}
	if err := a.open(); err != nil {
		return err
	}
	return a.batch.updateCheckpoint(a)
}

func (a *bufferedLogFile) sync() error {
	if !a.dirty {
		return nil
	}
	if err := a.file.Sync(); err != nil {
		return fmt.Errorf("sync log: %w", err)
	}
	a.dirty = false
	return nil
}
