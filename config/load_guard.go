package config

import (
	"fmt"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/units"
)

// loadTimeout aborts a load that takes too long despite the limits on size and work. For comparison, 10,000 jobs load
// within a second.
const loadTimeout = 2 * time.Minute

// loadGuard is the state shared between the goroutine that performs a load and the caller that waits for it.
type loadGuard struct {
	file      atomic.Value // string: the name of the file being read
	abandoned atomic.Bool
}

// enterFile records which file is being read. It exits the calling goroutine if the load was abandoned after a timeout.
func (g *loadGuard) enterFile(file string) {
	if g.abandoned.Load() {
		runtime.Goexit()
	}
	g.file.Store(file)
}

// load parses and validates files. problems lists any problems that were found while reading them. A panic or timeout
// is returned as an error that names the file, so that neither can take down a node.
func (c *parseCache) load(files []File, problems []saltpeter.Problem) *Result {
	guard := new(loadGuard)
	cacheCopy := *c
	loaded := make(chan *Result, 1)
	panicked := make(chan any, 1)
	go func() {
		defer func() {
			if panicValue := recover(); panicValue != nil {
				panicked <- panicValue
			}
		}()
		loaded <- cacheCopy.loadUnguarded(files, problems, guard)
	}()
	failure := saltpeter.Problem{Level: LevelError, Hint: "undo the last change to this file, and report this as a bug"}
	select {
	case result := <-loaded:
		*c = cacheCopy
		return result
	case panicValue := <-panicked:
		failure.Message = fmt.Sprintf("internal error while reading the file: %v", panicValue)
	case <-time.After(loadTimeout):
		guard.abandoned.Store(true)
		failure.Message = "reading the configuration was stopped in this file after " +
			units.FormatDuration(loadTimeout)
	}
	// Discard the cache, because the failed load may have modified cached files or may still be doing so.
	*c = parseCache{progress: c.progress}
	failure.File, _ = guard.file.Load().(string)
	result := &Result{
		Settings: saltpeter.DefaultSettings(), Problems: append([]saltpeter.Problem{failure}, problems...),
	}
	(&loader{hasContent: true}).finishResult(result, files, countLevel(problems, LevelError) > 0)
	return result
}
