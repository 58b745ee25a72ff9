package config

import (
	"fmt"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/units"
)

// loadTimeout ends a load that the limits on sizes and steps failed to keep short. 10,000 jobs load within a second.
const loadTimeout = 2 * time.Minute

// loadGuard connects a load in its own goroutine with the caller that waits for it.
type loadGuard struct {
	file      atomic.Value // string: the name of the file that is being read
	abandoned atomic.Bool
}

// enter records that the load turns to a file. It ends the load's goroutine if the caller no longer waits.
func (g *loadGuard) enter(file string) {
	if g.abandoned.Load() {
		runtime.Goexit()
	}
	g.file.Store(file)
}

// load reads the files. A panic or a timeout becomes an error that names the file, so neither can stop a node.
func (m *memory) load(files []File, problems []saltpeter.Problem) *Result {
	guard := new(loadGuard)
	work := *m
	loaded, panicked := make(chan *Result, 1), make(chan any, 1)
	go func() {
		defer func() {
			if cause := recover(); cause != nil {
				panicked <- cause
			}
		}()
		loaded <- work.loadUnguarded(files, problems, guard)
	}()
	failure := saltpeter.Problem{Level: LevelError, Hint: "undo the last change to this file, and report this as a bug"}
	select {
	case r := <-loaded:
		*m = work
		return r
	case cause := <-panicked:
		failure.Message = fmt.Sprintf("internal error while reading the file: %v", cause)
	case <-time.After(loadTimeout):
		guard.abandoned.Store(true)
		failure.Message = "reading the configuration was stopped in this file after " + units.ShowDuration(loadTimeout)
	}
	*m = memory{progress: m.progress} // the failed load may have changed cached parts, or may still do so
	failure.File, _ = guard.file.Load().(string)
	r := &Result{Settings: saltpeter.DefaultSettings(), Problems: append([]saltpeter.Problem{failure}, problems...)}
	(&loader{content: true}).finish(r, files, count(problems, LevelError) > 0)
	return r
}
