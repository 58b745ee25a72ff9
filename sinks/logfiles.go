package sinks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
)

// Options configures LogFiles. Feed, Outputs, Dir and CursorPath are required.
type Options struct {
	Feed    EventFeed
	Outputs OutputStore
	// Dir returns the log directory from the active settings. If it returns "", no logs are written.
	Dir func() string
	// HasDiskSpace is asked before each batch. While it returns false, the logs pause. It may be nil.
	HasDiskSpace func(dir string) bool
	// IsCaughtUp reports whether the node has applied everything from before its start. It may be nil.
	IsCaughtUp func() bool
	// CursorPath is the path of the file that records how far the logs are written. It belongs in the node's data
	// directory.
	CursorPath string
	Logger     *slog.Logger // nil discards the messages
	// Interval is the minimum pause between batches once the logs have caught up with the feed. The default is 1s.
	// After a slow batch, the pause is up to five times as long. This keeps the disk free for the replicated state.
	Interval time.Duration
	// RetryDelay is the pause after an error. The default is 1s.
	RetryDelay time.Duration
}

const (
	// warnInterval is the minimum time between two log messages about the same kind of problem.
	warnInterval = time.Minute
	// pauseFactor is the ratio of the pause after a batch to the time spent writing that batch. It keeps the writer
	// idle 90% of the time.
	pauseFactor = 9
	// maxPauseIntervals sets the longest pause after a batch, as a multiple of Options.Interval.
	maxPauseIntervals = 5
	// maxUnsavedEvents is how many events may be processed before the position in the event feed must be saved. It
	// applies even if nothing was written to a log file.
	maxUnsavedEvents = 4096
)

var errNoRoom = errors.New("job logs are paused")

// batchLimits holds the limits that apply while one batch is written.
type batchLimits struct {
	flushBytes int   // bytes buffered for one file before they are written
	maxBytes   int64 // bytes after which the batch is synced and the cursor may advance
	maxSyncs   int   // files that are synced concurrently
}

// LogFiles writes one log file for each job, from the events in the change feed. It writes the events in batches, and
// saves its position in the feed to a cursor file.
//
// If a log file can't be opened, LogFiles marks the file as blocked and goes on with the others. It writes the missed
// events once the file can be opened again.
type LogFiles struct {
	opts     Options
	log      *slog.Logger
	disk     fileSystem
	renderer *Renderer
	limits   batchLimits
	problem  atomic.Value // the result of FailureReason

	// The remaining fields are owned by the goroutine that calls Run.

	// consistent is false if the log files may contain part of an unfinished batch, which must be rolled back.
	consistent bool
	// saved is the cursor as it was last written to disk.
	saved logFilesCursor
	// current is the cursor after the last finished batch. Its Next field is the sequence number of the next event to
	// write, or 0 on a new node. Its Files field is unused.
	current logFilesCursor
	// saveFailed is true after a failed save. The cursor on disk may then be newer than l.saved.
	saveFailed bool

	freeBuffers      [][]byte             // write buffers for reuse
	lastItemCount    int                  // number of items in the last batch
	lastWarned       map[string]time.Time // when each warning was last logged
	lastBlockedRetry time.Time            // when the blocked files were last retried
}

// NewLogFiles returns a LogFiles, which writes nothing until Run is called.
func NewLogFiles(o Options) *LogFiles {
	o.Interval = cmp.Or(o.Interval, time.Second)
	o.RetryDelay = cmp.Or(o.RetryDelay, time.Second)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return &LogFiles{
		opts:       o,
		log:        o.Logger,
		disk:       osFileSystem{},
		renderer:   NewRenderer(o.Outputs),
		limits:     batchLimits{flushBytes: 16 << 10, maxBytes: 8 << 20, maxSyncs: 16},
		lastWarned: make(map[string]time.Time),
	}
}

// Run writes the log files until ctx is done, and always returns nil. After a file error it tries again, and logs a
// warning at most once a minute.
func (l *LogFiles) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		// This channel is closed when the feed grows. Get it before reading the feed, so that no event is missed.
		feedGrew := l.opts.Feed.Changed()
		start := time.Now()
		more, err := l.processNewEvents(ctx)
		if ctx.Err() != nil {
			break
		}
		l.problem.Store(l.describeProblem(err))

		switch {
		case errors.Is(err, errNoRoom):
			waitForWakeOrTimeout(ctx, nil, l.opts.RetryDelay)
		case err != nil:
			l.warnThrottled("writing job logs failed, will retry", "err", err)
			waitForWakeOrTimeout(ctx, nil, l.opts.RetryDelay)
		case !more:
			// The logs have caught up. Pause, and then wait for new events.
			waitForWakeOrTimeout(ctx, nil, l.pauseAfterBatch(time.Since(start)))
			waitForWakeOrTimeout(ctx, feedGrew, l.maxWaitForEvents())
		}
	}

	if err := l.saveCursorOnShutdown(); err != nil {
		l.log.Warn("failed to save the job log cursor: the last records will be repeated after a restart", "err", err)
	}
	return nil
}

// FailureReason says why log files can't be written now, or returns "". It is safe to call during Run.
func (l *LogFiles) FailureReason() string {
	text, _ := l.problem.Load().(string)
	return text
}

// describeProblem returns the text for FailureReason after a batch. Waiting for room or for output is reported
// elsewhere.
func (l *LogFiles) describeProblem(batchErr error) string {
	if _, isSystemError := errors.AsType[syscall.Errno](batchErr); isSystemError {
		return batchErr.Error()
	}
	if names := slices.Sorted(maps.Keys(l.current.Blocked)); len(names) > 0 {
		return names[0] + logSuffix + " can't be opened"
	}
	return ""
}

// processNewEvents writes at most one batch of new events, and reports whether more events are ready. Once it has
// caught up, it also retries the files that it could not write earlier, and saves its position if necessary.
func (l *LogFiles) processNewEvents(ctx context.Context) (more bool, err error) {
	if err := l.rollBackUnfinishedBatch(); err != nil {
		return false, err
	}

	isCaughtUp := l.opts.IsCaughtUp != nil && l.opts.IsCaughtUp()
	oldestSeq, endSeq := l.opts.Feed.Bounds() // endSeq is exclusive
	if isCaughtUp && oldestSeq < endSeq {
		l.current.rewindTo(endSeq)
	}
	if l.current.Next == 0 {
		if oldestSeq == endSeq { // the feed is empty
			return false, nil
		}
		l.current.Next = oldestSeq // a new node starts with the oldest event in the feed
	}

	// Read the directory after the bounds, so that it comes from settings that are at least as new as the events.
	dir := l.opts.Dir()
	if l.opts.HasDiskSpace != nil && !l.opts.HasDiskSpace(dir) {
		return false, cmp.Or(l.saveCursorIfNeeded(maxUnsavedEvents), errNoRoom)
	}
	if l.current.Next < endSeq {
		more, err = l.writeNextBatch(ctx, dir, endSeq)
		if err != nil || more {
			return more, err
		}
	}

	if err := l.retryBlockedFiles(ctx, dir); err != nil {
		return false, err
	}
	return false, l.saveCursorIfNeeded(maxUnsavedEvents)
}

// writeNextBatch writes one batch of events, starting at the cursor and stopping before endSeq. It reports whether more
// events are ready.
func (l *LogFiles) writeNextBatch(ctx context.Context, dir string, endSeq uint64) (more bool, err error) {
	startSeq := l.current.Next
	isWritable := func(name string) bool {
		_, blocked := l.current.Blocked[name]
		return !blocked
	}
	// If the feed has already dropped some of the events, a note about the gap goes to the system log.
	events, err := l.readEventRange(startSeq, endSeq, systemLogName, isWritable)
	if err != nil {
		return false, fmt.Errorf("read change feed: %w", err)
	}

	// waitErr means that the batch stopped early, because some command output has not reached this node yet. Unlike
	// after err, the events before nextSeq are then written, and the cursor advances.
	nextSeq, waitErr, err := l.writeBatch(ctx, dir, events, l.skipBlockedFile)
	if err != nil {
		l.consistent = false
		return false, err
	}

	l.current.Next = nextSeq
	if waitErr != nil {
		return false, waitErr
	}
	hasAdvanced := nextSeq > startSeq
	return hasAdvanced && nextSeq < endSeq, nil
}

// pauseAfterBatch returns the minimum pause before the next batch, given how long the last batch took.
func (l *LogFiles) pauseAfterBatch(elapsed time.Duration) time.Duration {
	pause := max(pauseFactor*elapsed, l.opts.Interval)
	return min(pause, maxPauseIntervals*l.opts.Interval)
}

// maxWaitForEvents returns the timeout to use when waiting for new events. It is normally 0, which means no timeout. If
// some log files are blocked, it is the interval at which they are retried.
func (l *LogFiles) maxWaitForEvents() time.Duration {
	if len(l.current.Blocked) > 0 {
		return blockedRetryInterval
	}
	return 0
}

// waitForWakeOrTimeout blocks until wake is closed, d has elapsed or ctx is done. If wake is nil, it is a plain pause.
// If d is 0, there is no timeout.
func waitForWakeOrTimeout(ctx context.Context, wake <-chan struct{}, d time.Duration) {
	var timeout <-chan time.Time
	if d > 0 {
		timeout = time.After(d)
	}
	select {
	case <-ctx.Done():
	case <-wake:
	case <-timeout:
	}
}

func (l *LogFiles) warnThrottled(msg string, args ...any) {
	if last, warned := l.lastWarned[msg]; warned && time.Since(last) < warnInterval {
		return
	}
	l.lastWarned[msg] = time.Now()
	l.log.Warn(msg, args...)
}
