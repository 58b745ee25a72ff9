package config

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

const (
	// minPollInterval is the minimum time between two polls of the directory.
	minPollInterval = 2 * time.Second
	// pollIntervalPerFile is multiplied by the number of files to get the time between polls. Large directories are
	// polled less often, because checking thousands of files takes noticeable CPU time.
	pollIntervalPerFile = 400 * time.Microsecond
	// minQuietPolls is the number of polls for which a modified directory must stay unchanged before it is loaded. The
	// wait lets an editor or a deployment finish writing.
	minQuietPolls = 2
)

// ErrStopped is returned by [Watcher.Reload] after [Watcher.Run] has returned.
var ErrStopped = errors.New("configuration watcher has stopped")

// Watcher loads a configuration directory, polls it, and reloads it once a change has been stable for two polls. It
// passes each result to a callback. If a result has errors, the caller should keep using the last good configuration.
type Watcher struct {
	dir     string
	deliver func(*Result)
	log     *slog.Logger
	loadDir func(dir string) *Result // loads the directory; tests can replace it
	reload  chan chan *Result        // requests from Reload, each with a channel for the reply
	stopped chan struct{}            // closed when Run returns

	// The remaining fields are owned by the goroutine that calls Run.
	dirAtLastLoad string                    // the directory's fingerprint when it was last loaded
	dirAtLastPoll string                    // the directory's fingerprint at the last poll
	quietPolls    int                       // number of consecutive polls without a change
	lastDelivered string                    // the fingerprint of the last delivered result
	logged        map[model.Diagnostic]bool // the problems of the last delivered result, already logged
	fileCount     int                       // number of files at the last load
}

// NewWatcher creates a watcher for dir and performs the first load.
//
// deliver is called with every new result, even one with errors. The first call happens before NewWatcher returns, and
// later calls come from the goroutine that runs [Watcher.Run]. Polling pauses while deliver runs. If progress is not
// nil, it is called with the progress of each load.
func NewWatcher(dir string, log *slog.Logger, deliver func(*Result), progress func(percent int)) *Watcher {
	cache := &parseCache{progress: progress}
	return newWatcher(dir, log, deliver, func(dir string) *Result { return cache.load(ReadDir(dir)) })
}

func newWatcher(dir string, log *slog.Logger, deliver func(*Result), loadDir func(string) *Result) *Watcher {
	w := &Watcher{
		dir:     dir,
		deliver: deliver,
		log:     log,
		loadDir: loadDir,
		reload:  make(chan chan *Result),
		stopped: make(chan struct{}),
	}
	w.loadAndDeliver(deliverAlways)
	return w
}

// Run polls the directory until ctx is done, and then returns the context's error. It must be called at most once.
func (w *Watcher) Run(ctx context.Context) error {
	defer close(w.stopped)
	ticker := time.NewTicker(minPollInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case reply := <-w.reload:
			reply <- w.loadAndDeliver(deliverAlways)
		case <-ticker.C:
			w.poll()
			interval := time.Duration(w.fileCount) * pollIntervalPerFile
			ticker.Reset(max(interval, minPollInterval))
		}
	}
}

// Reload loads the directory immediately, even if nothing changed. It passes the result to the watcher's callback, and
// also returns it.
func (w *Watcher) Reload(ctx context.Context) (*Result, error) {
	reply := make(chan *Result, 1)
	select {
	case w.reload <- reply:
		return <-reply, nil
	case <-w.stopped:
		return nil, ErrStopped
	case <-ctx.Done():
		return nil, fmt.Errorf("reload configuration: %w", ctx.Err())
	}
}

// poll checks the directory for changes, and loads it once a change has been stable for minQuietPolls polls.
func (w *Watcher) poll() {
	dirNow := dirFingerprint(w.dir)
	isAlreadyLoaded := dirNow == w.dirAtLastLoad
	isStillChanging := dirNow != w.dirAtLastPoll
	if isAlreadyLoaded || isStillChanging {
		w.dirAtLastPoll = dirNow
		w.quietPolls = 0
		return
	}

	w.quietPolls++
	if w.quietPolls >= minQuietPolls {
		w.loadAndDeliver(deliverIfChanged)
	}
}

// deliveryMode says when [Watcher.loadAndDeliver] passes a result to the callback.
type deliveryMode int

const (
	// deliverAlways passes every result to the callback, even if nothing has changed.
	deliverAlways deliveryMode = iota
	// deliverIfChanged delivers a loaded configuration only if it differs from the last one delivered. It also skips
	// delivery if the directory changed during the load.
	deliverIfChanged
)

// loadAndDeliver loads the directory and returns the result. Depending on mode, it also passes the result to the
// deliver callback.
func (w *Watcher) loadAndDeliver(mode deliveryMode) *Result {
	w.dirAtLastLoad = dirFingerprint(w.dir)
	w.dirAtLastPoll = w.dirAtLastLoad
	w.quietPolls = 0
	result := w.loadDir(w.dir)
	w.fileCount = len(result.Files)

	// If the directory changed during the load, the result may mix old and new files.
	dirAfterLoad := dirFingerprint(w.dir)
	if mode == deliverIfChanged && dirAfterLoad != w.dirAtLastLoad {
		w.dirAtLastLoad = "" // forget this load, so that a later poll repeats it
		w.dirAtLastPoll = dirAfterLoad
		return result
	}

	fingerprint := resultFingerprint(result)
	if mode == deliverIfChanged && fingerprint == w.lastDelivered {
		return result
	}
	w.lastDelivered = fingerprint

	w.log.Info("configuration read", "dir", w.dir, "summary", result.Summary(), "digest", result.Digest)
	w.logNewDiagnostics(result.Diagnostics)
	w.deliver(result)
	return result
}

// logNewDiagnostics logs the problems that the previous result did not have.
func (w *Watcher) logNewDiagnostics(problems []model.Diagnostic) {
	current := make(map[model.Diagnostic]bool, len(problems))
	for _, p := range CondenseDiagnostics(problems) {
		// Ignore the line and column, so that a problem that only moved is not logged again.
		key := model.Diagnostic{File: p.File, Path: p.Path, Message: p.Message}
		current[key] = true
		if !w.logged[key] {
			w.log.Warn("configuration", "problem", p.String())
		}
	}
	w.logged = current
}

// resultFingerprint returns a string that identifies the result of a load. It covers the files' contents and the
// problems found, because the same files can have different problems at different times.
func resultFingerprint(r *Result) string {
	var b strings.Builder
	b.WriteString(r.Digest)
	for _, p := range r.Diagnostics {
		b.WriteString("\n" + p.String())
	}
	return b.String()
}

// dirFingerprint returns a string that changes whenever a configuration file in dir changes. It uses only metadata,
// such as sizes and times.
func dirFingerprint(dir string) string {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return "unreadable: " + stripPathFromError(err).Error()
	}

	b := make([]byte, 0, 100*len(entries))
	for _, entry := range entries {
		if name := entry.Name(); isConfigFile(name) {
			b = appendFileFingerprint(b, dir+"/"+name, name)
		} else if warning, ok := ignoredEntryWarning(dir, entry); ok {
			// The entry is not loaded, but it causes a warning, so adding or removing it changes the result.
			b = append(b, warning.String()+"\n"...)
		}
	}
	return string(b)
}

// appendFileFingerprint appends a file's name and metadata to b. It must be cheap, because it runs for thousands of
// files every two seconds.
func appendFileFingerprint(b []byte, path, name string) []byte {
	b = append(b, name...)
	// Follow symlinks, because /etc may link to files in a checkout.
	info, err := os.Stat(path)
	if err != nil {
		return append(b, "/"+stripPathFromError(err).Error()+"\n"...)
	}

	inode, ctime := fileStamp(info)
	for _, n := range [...]int64{info.Size(), info.ModTime().UnixNano(), int64(inode), ctime, int64(info.Mode())} {
		b = append(b, '/')
		b = strconv.AppendInt(b, n, 36) // base 36 is the most compact
	}
	return append(b, '\n')
}
