package sinks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"time"
)

// Options configures LogFiles. Feed, Outputs, Dir and Cursor are required.
type Options struct {
	Feed    Feed
	Outputs Outputs
	// Dir returns the log directory from the active settings. If it returns "", no logs are written.
	Dir func() string
	// Cursor is the path of the file that records how far the logs are written. It belongs in the node's data
	// directory.
	Cursor string
	Logger *slog.Logger // nil discards the messages
	// Interval is the minimum pause between batches once the logs have caught up with the feed. The default is 1s.
	// After a slow batch, such as one that synced many files, the pause grows to at most five times Interval, so that
	// the logs don't compete with the replicated state for the disk.
	Interval time.Duration
	// Retry is the pause after an error. The default is 1s.
	Retry time.Duration
}

const (
	// warnInterval is the minimum time between two log messages about the same kind of problem.
	warnInterval = time.Minute
	// Writing batches takes at most 1/dutyCycleDivisor of the time, unless that would require a pause of more than
	// maxIdleIntervals times Options.Interval.
	dutyCycleDivisor = 10
	maxIdleIntervals = 5
	// maxUnsavedEvents is how many events that produce no record may pass before the cursor is saved.
	maxUnsavedEvents = 4096
)

// batchLimits holds the limits that apply while one batch is written.
type batchLimits struct {
	flushBytes int   // bytes buffered for one file before they are written
	maxBytes   int64 // bytes after which the batch is synced and the cursor may advance
	maxSyncs   int   // files that are synced concurrently
}

// LogFiles follows the change feed and writes one log file for each job.
type LogFiles struct {
	opts     Options
	log      *slog.Logger
	disk     disk
	renderer *Renderer
	limits   batchLimits

	// The remaining fields are owned by the goroutine that calls Run.
	consistent bool   // the files match saved, plus any batches completed since
	saved      cursor // the cursor on disk
	current    cursor // the cursor once all writes are durable; Files is unused
	// saveFailed is true after a failed save, when the cursor on disk may be newer than saved.
	saveFailed       bool
	freeBuffers      [][]byte
	lastItemCount    int                  // number of items in the last batch
	lastWarned       map[string]time.Time // when each warning was last logged
	lastBlockedRetry time.Time
}

// NewLogFiles returns a LogFiles, which writes nothing until Run is called.
func NewLogFiles(o Options) *LogFiles {
	o.Interval = cmp.Or(o.Interval, time.Second)
	o.Retry = cmp.Or(o.Retry, time.Second)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return &LogFiles{
		opts:       o,
		log:        o.Logger,
		disk:       osDisk{},
		renderer:   NewRenderer(o.Outputs),
		limits:     batchLimits{flushBytes: 16 << 10, maxBytes: 8 << 20, maxSyncs: 16},
		lastWarned: make(map[string]time.Time),
	}
}

// Run follows the change feed until ctx is done, and always returns nil. It retries after file errors, and logs them
// once a minute.
func (l *LogFiles) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		moved := l.opts.Feed.Moved()
		start := time.Now()
		more, err := l.step(ctx)
		if ctx.Err() != nil {
			break
		}
		switch {
		case err != nil:
			l.warnThrottled("job logs are behind: trying again", "err", err)
			waitFor(ctx, nil, l.opts.Retry)
		case !more:
			waitFor(ctx, nil, l.idleDelay(time.Since(start)))
			waitFor(ctx, moved, l.feedTimeout())
		}
	}
	if err := l.stop(); err != nil {
		l.log.Warn("job log cursor not saved: the last records are written again at the next start", "err", err)
	}
	return nil
}

// idleDelay returns the minimum pause after a batch that took the given time.
func (l *LogFiles) idleDelay(elapsed time.Duration) time.Duration {
	return min(max((dutyCycleDivisor-1)*elapsed, l.opts.Interval), maxIdleIntervals*l.opts.Interval)
}

// feedTimeout returns how long to wait for new events before blocked files are retried, or 0 to wait indefinitely.
func (l *LogFiles) feedTimeout() time.Duration {
	if len(l.current.Blocked) > 0 {
		return blockedRetryInterval
	}
	return 0
}

// waitFor blocks until wake is closed, d has elapsed or ctx is done. A d of 0 means no timeout.
func waitFor(ctx context.Context, wake <-chan struct{}, d time.Duration) {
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

// step writes at most one batch of new events, and reports whether more are ready. Once it has caught up, it also
// retries blocked files and saves the cursor if necessary.
func (l *LogFiles) step(ctx context.Context) (more bool, err error) {
	if err := l.repair(); err != nil {
		return false, err
	}
	first, next := l.opts.Feed.Bounds()
	if l.current.Next == 0 {
		if first == next {
			return false, nil
		}
		l.current.Next = first // a new node starts with the oldest event in the feed
	}
	// Read the directory after the bounds, so that it comes from settings that are at least as new as the events.
	dir := l.opts.Dir()
	if l.current.Next < next {
		more, err = l.writeNextBatch(ctx, dir, next)
	}
	if err == nil && !more {
		if err = l.retryBlocked(ctx, dir); err == nil {
			err = l.saveIfNeeded(maxUnsavedEvents)
		}
	}
	return more, err
}

// writeNextBatch writes one batch of the events between the cursor and sequence number to. It reports whether more
// events are ready.
func (l *LogFiles) writeNextBatch(ctx context.Context, dir string, to uint64) (more bool, err error) {
	from := l.current.Next
	events, err := l.readRange(from, to, systemLogName, func(name string) bool {
		_, blocked := l.current.Blocked[name]
		return !blocked
	})
	if err != nil {
		return false, fmt.Errorf("read change feed: %w", err)
	}
	if dir == "" {
		events.items = nil
	}
	next, waitErr, err := l.writeBatch(ctx, dir, events, l.markBlocked)
	if err != nil {
		l.consistent = false
		return false, err
	}
	l.current.Next = next
	return next > from && next < to && waitErr == nil, waitErr
}

// saveIfNeeded saves the cursor without file checkpoints. It does so only if the saved cursor still has checkpoints, if
// the blocked or torn files have changed, or if the cursor has advanced by at least minAdvance events.
func (l *LogFiles) saveIfNeeded(minAdvance uint64) error {
	sameBlockedFiles := maps.Equal(l.saved.Blocked, l.current.Blocked) && len(l.saved.Torn) == len(l.current.Torn)
	if len(l.saved.Files) == 0 && sameBlockedFiles && l.current.Next-l.saved.Next < minAdvance {
		return nil
	}
	c := l.current.clone()
	c.Files = nil
	if err := l.save(c); err != nil {
		l.consistent = false
		return err
	}
	return nil
}

func (l *LogFiles) stop() error {
	if !l.consistent {
		return nil // the next start repairs the files
	}
	return l.saveIfNeeded(1)
}

// repair rolls the log files back to the checkpoints in the saved cursor. It does so at startup and after every failed
// write. A file that can't be rolled back becomes blocked.
func (l *LogFiles) repair() error {
	if l.consistent {
		return nil
	}
	if err := l.load(); err != nil {
		return err
	}
	current := l.saved.clone()
	current.Files, current.Torn = nil, nil
	for _, f := range slices.Concat(l.saved.Torn, l.saved.Files) {
		err := f.rollBack(l.disk)
		if err == nil {
			continue
		}
		if probeErr := l.disk.checkWritable(filepath.Dir(f.Path)); probeErr != nil {
			return fmt.Errorf("%w: %w", errDirUnwritable, probeErr)
		}
		current.markBlocked(f.name(), current.Next)
		current.Torn = append(current.Torn, f)
		l.warnThrottled(blockedWarning, "err", err)
	}
	l.current = current
	l.consistent = true
	return nil
}

// load makes l.saved match the cursor on disk. It reads the cursor at startup, and rewrites it after a failed save.
func (l *LogFiles) load() error {
	if l.saveFailed {
		return l.save(l.saved)
	}
	if l.saved.Next > 0 {
		return nil
	}
	c, err := loadCursor(l.disk, l.opts.Cursor)
	_, unreadable := errors.AsType[*fs.PathError](err)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case unreadable:
		return err
	case err != nil:
		l.log.Error("job log cursor is unreadable: the logs restart from the oldest event", "err", err)
		return nil
	}
	l.saved = c
	return nil
}

func (l *LogFiles) save(c cursor) error {
	l.saveFailed = true
	if err := saveCursor(l.disk, l.opts.Cursor, &c); err != nil {
		return err
	}
	l.saveFailed = false
	l.saved = c
	return nil
}

func (l *LogFiles) warnThrottled(msg string, args ...any) {
	if last, warned := l.lastWarned[msg]; warned && time.Since(last) < warnInterval {
		return
	}
	l.lastWarned[msg] = time.Now()
	l.log.Warn(msg, args...)
}

// getBuffer returns an empty write buffer for a file, reusing an old one if possible. A new buffer is nil and grows as
// needed, because most files receive only a few records.
func (l *LogFiles) getBuffer() []byte {
	n := len(l.freeBuffers)
	if n == 0 {
		return nil
	}
	b := l.freeBuffers[n-1]
	l.freeBuffers = l.freeBuffers[:n-1]
	return b
}
