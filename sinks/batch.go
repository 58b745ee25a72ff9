package sinks

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"
)

// Log files are written in batches. A batch takes a range of events from the change feed and has three steps:
//  1. Open the files, and save a checkpoint (the current size) of each in the cursor file.
//  2. Append a record for each event.
//  3. Sync the files.
//
// If a step fails or the node crashes, the files are truncated to their checkpoints and the events are written again.

// logWriteBatch holds the state for writing one range of events to the log files.
type logWriteBatch struct {
	logs         *LogFiles
	dir          string
	onOpenError  openErrorHandler
	files        map[string]*bufferedLogFile // by log name; the value is nil if the file could not be opened
	opened       []*bufferedLogFile
	byteCount    int64    // bytes rendered so far; the files add to it as they are written to
	unsyncedDirs []string // directories that may have new, unsynced entries
}

// openErrorHandler decides what a batch does when the named log file can't be opened. It returns nil to skip the file,
// or an error to abort the batch. firstSeq is the sequence number of the batch's first event for that file.
type openErrorHandler func(name string, firstSeq uint64, err error) error

// writeBatch writes events to the log files in dir and syncs the files. Its results are:
//   - next: the sequence number of the first unprocessed event.
//   - waitErr: set if the batch stopped early to wait for command output to reach this node.
//   - err: set if writing failed. The files' contents are then undefined and must be rolled back.
func (l *LogFiles) writeBatch(
	ctx context.Context, dir string, events eventRange, onOpenError openErrorHandler,
) (next uint64, waitErr, err error) {
	if dir == "" { // job logs are turned off, so pass over the events without writing them
		return events.next, nil, nil
	}

	b := &logWriteBatch{logs: l, dir: dir, onOpenError: onOpenError, files: make(map[string]*bufferedLogFile)}
	defer func() { err = errors.Join(err, b.close()) }()

	if err := b.openFiles(events.items); err != nil {
		return 0, nil, err
	}
	if len(b.opened) == 0 {
		return events.next, nil, nil
	}

	next, waitErr, err = b.writeRecords(ctx, events)
	if err == nil {
		err = b.sync()
	}
	return next, waitErr, err
}

// openFiles opens the log file of every item. It then saves each file's current size in the cursor file, so that the
// batch can be rolled back.
func (b *logWriteBatch) openFiles(items []eventWithLogName) error {
	for i := range items {
		name := items[i].name
		if _, seen := b.files[name]; seen {
			continue
		}

		file := &bufferedLogFile{batch: b, path: filepath.Join(b.dir, name+logSuffix)}
		err := file.open()
		if errors.Is(err, errDirUnwritable) {
			return err
		}
		if err != nil {
			if err := b.onOpenError(name, items[i].event.Seq, err); err != nil {
				return err
			}
			b.files[name] = nil
			continue
		}

		file.buf = b.logs.getWriteBuffer()
		b.files[name] = file
		b.opened = append(b.opened, file)
	}
	if len(b.opened) == 0 {
		return nil
	}

	updated := b.logs.current.clone() // the cursor after the last finished batch
	updated.Files = nil
	for _, file := range b.opened {
		updated.Files = append(updated.Files, file.currentCheckpoint()) // b.opened has no duplicates
	}
	return b.logs.persistCursor(updated)
}

// writeRecords appends each event to its log file. It returns the sequence number at which the next batch should begin.
//
// It stops early if the batch is full, or if an event's output has not reached this node yet. Only the second case sets
// waitErr.
func (b *logWriteBatch) writeRecords(ctx context.Context, events eventRange) (next uint64, waitErr, err error) {
	for i := range events.items {
		e := &events.items[i].event
		file := b.files[events.items[i].name]
		if file == nil { // the file could not be opened
			continue
		}

		recordStart := len(file.buf)
		err := b.logs.renderer.writeRecord(ctx, file, e)
		if err == nil {
			err = file.endRecord()
		}
		switch {
		case errors.Is(err, ErrOutputPending) && !file.midRecord:
			// No part of the record has left the buffer, so discard it. A later batch starts with this event.
			file.buf = file.buf[:recordStart]
			return e.Seq, err, nil
		case err != nil:
			return 0, nil, err
		case b.byteCount >= b.logs.limits.maxBytes:
			return e.Seq + 1, nil, nil
		}
	}
	return events.next, nil, nil
}

// sync flushes the batch's files, and makes their contents and directory entries durable.
func (b *logWriteBatch) sync() error {
	for _, file := range b.opened {
		if err := file.flush(); err != nil {
			return err
		}
	}

	// Sync concurrently, so that the file system can combine many syncs into one journal commit.
	var g errgroup.Group
	g.SetLimit(b.logs.limits.maxSyncs)
	for _, file := range b.opened {
		g.Go(file.sync)
	}
	if err := g.Wait(); err != nil {
		return err
	}

	for _, dir := range b.unsyncedDirs {
		if err := b.logs.disk.syncDir(dir); err != nil {
			return fmt.Errorf("sync log directory: %w", err)
		}
	}
	return nil
}

// updateCheckpoint saves the current size of a file as its new rollback point. It is called when another process has
// changed the file during the batch.
func (b *logWriteBatch) updateCheckpoint(file *bufferedLogFile) error {
	updated := b.logs.saved.clone() // the cursor on disk, which has this batch's other checkpoints
	updated.setCheckpoint(file.currentCheckpoint())
	return b.logs.persistCursor(updated)
}

func (b *logWriteBatch) close() error {
	var errs []error
	for _, file := range b.opened {
		b.logs.recycleWriteBuffer(file.buf)
		if file.file != nil {
			errs = append(errs, file.file.Close())
		}
	}
	return errors.Join(errs...)
}

// markDirUnsynced records that dir may have a new entry, so that the batch syncs the directory.
func (b *logWriteBatch) markDirUnsynced(dir string) {
	if !slices.Contains(b.unsyncedDirs, dir) {
		b.unsyncedDirs = append(b.unsyncedDirs, dir)
	}
}

// getWriteBuffer returns a recycled empty buffer, or nil if there is none. It doesn't preallocate, because most files
// receive only a few records.
func (l *LogFiles) getWriteBuffer() []byte {
	n := len(l.freeBuffers)
	if n == 0 {
		return nil
	}
	b := l.freeBuffers[n-1]
	l.freeBuffers = l.freeBuffers[:n-1]
	return b
}

// recycleWriteBuffer keeps buf for a later batch, unless it is unusually large or there are enough spare buffers.
func (l *LogFiles) recycleWriteBuffer(buf []byte) {
	maxCapacity := 8 * l.limits.flushBytes
	if cap(buf) <= maxCapacity && len(l.freeBuffers) < maxFreeBuffers {
		l.freeBuffers = append(l.freeBuffers, buf[:0])
	}
}
