package config

import (
	"fmt"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// loadTimeout is the time limit for loading the configuration. Even 10,000 jobs load within a second, so this is a last
// resort for a bad file that gets past the other limits.
const loadTimeout = 2 * time.Minute

// configLoadWatchdog lets a caller monitor the goroutine that loads the configuration. The caller can abandon a slow
// load, and can see which file caused a timeout or a panic.
type configLoadWatchdog struct {
	file      atomic.Value // string: the name of the file being read
	abandoned atomic.Bool  // the caller has stopped waiting
}

// setCurrentFile records which file is being read. It exits the calling goroutine if the load was abandoned after a
// timeout.
func (w *configLoadWatchdog) setCurrentFile(file string) {
	if w.abandoned.Load() {
		runtime.Goexit()
	}
	w.file.Store(file)
}

// load parses and validates the configuration files. A panic or a timeout becomes an error in the Result, so that a bad
// file can't take down the node.
//
// readDiagnostics are the problems found while reading the files. They are included in the Result.
func (c *parseCache) load(files []File, readDiagnostics []model.Diagnostic) *Result {
	// Load in another goroutine. It gets a shallow copy of the cache, because it may keep running after a timeout.
	watchdog := new(configLoadWatchdog)
	cacheCopy := *c
	loaded := make(chan *Result, 1)
	panicked := make(chan any, 1)
	go func() {
		defer func() {
			if panicValue := recover(); panicValue != nil {
				panicked <- panicValue
			}
		}()
		loaded <- cacheCopy.parseAndValidate(files, readDiagnostics, watchdog)
	}()

	failure := model.Diagnostic{Level: LevelError, Hint: "undo the last change to this file, and report this as a bug"}
	select {
	case result := <-loaded:
		*c = cacheCopy
		return result
	case panicValue := <-panicked:
		failure.Message = fmt.Sprintf("internal error while reading the file: %v", panicValue)
	case <-time.After(loadTimeout):
		watchdog.abandoned.Store(true)
		failure.Message = "loading the configuration timed out in this file after " +
			units.FormatDuration(loadTimeout)
	}

	// Discard the cache, because the failed load may have modified cached files or may still be doing so.
	*c = parseCache{progress: c.progress}
	failure.File, _ = watchdog.file.Load().(string)
	return resultOfFailedLoad(failure, files, readDiagnostics)
}

// resultOfFailedLoad returns the Result of a load that panicked or timed out. It has no jobs, and the default settings.
func resultOfFailedLoad(failure model.Diagnostic, files []File, readDiagnostics []model.Diagnostic) *Result {
	result := &Result{
		Settings:    model.DefaultSettings(),
		Diagnostics: append([]model.Diagnostic{failure}, readDiagnostics...),
	}
	hasUnreadableFiles := countDiagnosticsAtLevel(readDiagnostics, LevelError) > 0
	l := &loader{hasContent: true} // avoids the error "all files are empty"
	l.finishResult(result, files, hasUnreadableFiles)
	return result
}
