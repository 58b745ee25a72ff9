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
//
// The cursor lists that batch's checkpoints in Files, and its first event in Next. If a file can't be truncated, its
// checkpoint moves to the Torn list, and the file is "blocked": it gets no records until a later rollback succeeds.
// l.saved is the cursor as it is on disk, and l.current is the cursor from which writing continues.

// rollBackUnfinishedBatch truncates the log files to the sizes recorded in the saved cursor. This is needed at startup
// and after every failed write. At other times it does nothing.
func (l *LogFiles) rollBackUnfinishedBatch() error {
	if l.consistent { // no batch is unfinished
		return nil
	}
	if err := l.ensureCursorLoaded(); err != nil {
		return err
	}

	// Roll back every file, including those that were already torn. Only those that fail stay in the new cursor.
	current := l.saved.clone()
	current.Files, current.Torn = nil, nil
	for _, checkpoint := range slices.Concat(l.saved.Torn, l.saved.Files) {
		err := checkpoint.rollBack(l.disk)
		if err == nil {
			continue
		}

		// If the whole directory is affected, fail. Otherwise mark only this file as blocked, to be retried later.
		if probeErr := l.disk.checkWritable(filepath.Dir(checkpoint.Path)); probeErr != nil {
			return fmt.Errorf("%w: %w", errDirUnwritable, probeErr)
		}
		current.markFileBlocked(checkpoint.escapedJobName(), current.Next)
		current.Torn = append(current.Torn, checkpoint)
		l.warnThrottled(blockedWarning, "err", err)
	}

	l.current = current
	l.consistent = true
	return nil
}

// rollBackPartialWrites removes partly written data from one job's log file, after an earlier attempt to do so has
// failed. l.current.Torn lists the pending rollbacks. Each one that succeeds is removed from that list.
func (l *LogFiles) rollBackPartialWrites(escapedJobName string) error {
	belongsToJob := func(c fileCheckpoint) bool { return c.escapedJobName() == escapedJobName }
	for {
		i := slices.IndexFunc(l.current.Torn, belongsToJob)
		if i < 0 {
			return nil
		}
		if err := l.current.Torn[i].rollBack(l.disk); err != nil {
			return fmt.Errorf("%w: %w", errStillBlocked, err)
		}
		l.current.Torn = slices.Delete(l.current.Torn, i, i+1)
	}
}

// rollBack truncates the log file to its size at the checkpoint. It does nothing if the file has been rotated since.
func (c *fileCheckpoint) rollBack(d fileSystem) error {
	id, size, err := d.stat(c.Path)
	if isNotExist(err) || (err == nil && c.wasRotated(id, size)) {
		return nil
	}

	// Any other error from stat is ignored, because the file is checked again once it is open.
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
