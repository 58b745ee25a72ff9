package sinks

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// A log file is "blocked" if it can't be opened although its directory is writable, for example because it has the
// wrong owner. One such file must not hold up the others. So writing moves on, and the file's missing events are read
// from the change feed again once it can be opened.
//
// The cursor, LogFiles.current, tracks this with sequence numbers of events. Next is the next event to write to the
// other files, and Blocked[name] is the first event that the named file lacks.

// blockedRetryInterval is how often LogFiles retries the log files that it could not open.
const blockedRetryInterval = 10 * time.Second

// errStillBlocked means that a retry of a blocked log file has failed again.
var errStillBlocked = errors.New("log still can't be opened")

const blockedWarning = "a job log can't be opened: its records wait in the change feed"

// skipBlockedFile handles a failure to open a single log file. It marks the file as blocked, to be retried later. It
// is an openErrorHandler that always returns nil, so that the batch continues with the other files.
func (l *LogFiles) skipBlockedFile(name string, seq uint64, err error) error {
	l.current.markFileBlocked(name, seq)
	l.warnThrottled(blockedWarning, "err", err)
	return nil
}

// retryBlockedFiles tries to write the missing records of every log file that could not be opened earlier. It does so
// at most once per blockedRetryInterval.
func (l *LogFiles) retryBlockedFiles(ctx context.Context, dir string) error {
	if len(l.current.Blocked) == 0 || time.Since(l.lastBlockedRetry) < blockedRetryInterval {
		return nil
	}
	l.lastBlockedRetry = time.Now()
	for _, name := range slices.Sorted(maps.Keys(l.current.Blocked)) {
		err := l.backfillBlockedFile(ctx, dir, name)
		if errors.Is(err, errStillBlocked) {
			l.warnThrottled(blockedWarning, "err", err)
			continue
		}
		if err != nil {
			return err
		}
		delete(l.current.Blocked, name)
	}
	return nil
}

// backfillBlockedFile writes the records that a log file missed while it could not be opened, one batch at a time.
// It returns errStillBlocked if the file still can't be opened.
func (l *LogFiles) backfillBlockedFile(ctx context.Context, dir, name string) error {
	if err := l.rollBackPartialWrites(name); err != nil {
		return err
	}

	isThisFile := func(other string) bool { return other == name }
	for l.current.Blocked[name] < l.current.Next {
		from := l.current.Blocked[name]
		gapLogName := name // if the feed has dropped some of the events, the note about that goes into this file too
		events, err := l.readEventRange(from, l.current.Next, gapLogName, isThisFile)
		if err != nil {
			return fmt.Errorf("read change feed: %w", err)
		}
		if events.next == from { // the feed has no more events before the cursor
			return nil
		}

		firstUnwritten, waitErr, err := l.writeBatch(ctx, dir, events, abortBatchOnOpenError)
		switch {
		case errors.Is(err, errStillBlocked):
			return err
		case err != nil:
			l.consistent = false // roll the files back before the next batch
			return err
		}
		l.current.Blocked[name] = firstUnwritten
		if waitErr != nil { // the batch stopped early, because a command's output has not reached this node yet
			return waitErr
		}
	}
	return nil
}

// abortBatchOnOpenError wraps err in errStillBlocked, which aborts the current batch. It is the openErrorHandler to use
// when retrying a log file that could not be opened earlier.
func abortBatchOnOpenError(_ string, _ uint64, err error) error {
	return fmt.Errorf("%w: %w", errStillBlocked, err)
}
