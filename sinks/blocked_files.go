package sinks

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// blockedRetryInterval is how often LogFiles retries the log files that it could not open.
const blockedRetryInterval = 10 * time.Second

var errStillBlocked = errors.New("log still can't be opened")

const blockedWarning = "a job log can't be opened: its records wait in the change feed"

// skipBlockedFile handles a failure to open a single log file. It marks the file as blocked, to be retried later. It
// always returns nil, so that the batch continues with the other files.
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

// backfillBlockedFile catches up a log file that could not be opened earlier. It writes the missed records until the
// file reaches the current cursor.
func (l *LogFiles) backfillBlockedFile(ctx context.Context, dir, name string) error {
	if err := l.rollBackPartialWrites(name); err != nil {
		return err
	}

	isThisFile := func(other string) bool { return other == name }
	for l.current.Blocked[name] < l.current.Next {
		from := l.current.Blocked[name]
		events, err := l.readEventRange(from, l.current.Next, name, isThisFile)
		if err != nil {
			return fmt.Errorf("read change feed: %w", err)
		}
		if events.next == from { // the feed has no more events before the cursor
			return nil
		}
		if dir == "" {
			events.items = nil
		}
		next, waitErr, err := l.writeBatch(ctx, dir, events, abortBatchOnOpenError)
		switch {
		case errors.Is(err, errStillBlocked):
			return err
		case err != nil:
			l.consistent = false
			return err
		}
		l.current.Blocked[name] = next
		if waitErr != nil {
			return waitErr
		}
	}
	return nil
}

// abortBatchOnOpenError is a callback for writeBatch that aborts the batch with errStillBlocked. It is used when
// retrying a log file that could not be opened earlier.
func abortBatchOnOpenError(_ string, _ uint64, err error) error {
	return fmt.Errorf("%w: %w", errStillBlocked, err)
}
