package sinks

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
)

// Each record must appear in its log file exactly once, even after a crash or a failed write. So before a batch of
// events is written, the cursor file gets a "checkpoint" for each log file: its identity and size. If the batch does
// not finish, the files are truncated to their checkpoints, and the events are written again.

// rollBackUnfinishedBatch truncates the log files to the sizes recorded in the saved cursor. This is needed at startup
// and after every failed write. At other times it does nothing.
func (l *LogFiles) rollBackUnfinishedBatch() error {
	if l.consistent {
		return nil
	}
	if err := l.ensureCursorLoaded(); err != nil {
		return err
	}

	current := l.saved.clone()
	current.Files, current.Torn = nil, nil
	for _, f := range slices.Concat(l.saved.Torn, l.saved.Files) {
		err := f.rollBack(l.disk)
		if err == nil {
			continue
		}

		// If the whole directory is affected, fail. Otherwise mark only this file as blocked, to be retried later.
		if probeErr := l.disk.checkWritable(filepath.Dir(f.Path)); probeErr != nil {
			return fmt.Errorf("%w: %w", errDirUnwritable, probeErr)
		}
		current.markFileBlocked(f.escapedJobName(), current.Next)
		current.Torn = append(current.Torn, f)
		l.warnThrottled(blockedWarning, "err", err)
	}

	l.current = current
	l.consistent = true
	return nil
}

// rollBackPartialWrites removes half-written records from the named log file, after earlier attempts to remove them
// failed. The pending rollbacks are listed in l.current.Torn, and each one that succeeds is deleted from that list.
func (l *LogFiles) rollBackPartialWrites(name string) error {
	for i := 0; i < len(l.current.Torn); {
		torn := &l.current.Torn[i]
		if torn.escapedJobName() != name {
			i++
			continue
		}
		if err := torn.rollBack(l.disk); err != nil {
			return fmt.Errorf("%w: %w", errStillBlocked, err)
		}
		l.current.Torn = slices.Delete(l.current.Torn, i, i+1)
	}
	return nil
}

// rollBack truncates the log file to its size at the checkpoint. It does nothing if the file has been rotated since.
func (c *fileCheckpoint) rollBack(d fileSystem) error {
	id, size, err := d.stat(c.Path)
	if isNotExist(err) || (err == nil && c.wasRotated(id, size)) {
		return nil
	}

	const create = false
	file, err := d.open(c.Path, create)
	if err != nil {
		return fmt.Errorf("repair log: %w", err)
	}
	// Check again, because the file may have been rotated just before it was opened.
	id, size, err = file.stat()
	if err != nil || c.wasRotated(id, size) {
		return errors.Join(err, file.Close())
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

// wasRotated reports whether the log file was replaced or has shrunk since the checkpoint, given its current ID and
// size.
func (c *fileCheckpoint) wasRotated(id fileID, size int64) bool {
	return id != c.fileID || size < c.Size
}
