package config

import (
	"bytes"
	"reflect"
	"time"

	"github.com/syscollective/saltpeter"
)

// parseCache keeps parsed files from one load to the next, because most files don't change. It never affects the result
// of a load.
type parseCache struct {
	files    map[string]*parsedFile // by file name
	settings *settings              // the settings with which the cached jobs were read
	progress func(percent int)      // optional callback for the progress of a load
}

// reportProgress passes the progress of a load to the callback, if there is one. A load has two phases that take about
// equally long: files (basePercent 0) and jobs (basePercent 50). done and total count the items of the current phase.
func (c *parseCache) reportProgress(done, total, basePercent int) {
	if c.progress != nil {
		c.progress(basePercent + 50*done/total)
	}
}

// loadUnguarded parses and validates the configuration files. It is [parseCache.load] without the protection against
// panics and timeouts.
func (c *parseCache) loadUnguarded(files []File, problems []saltpeter.Problem, guard *loadGuard) *Result {
	l := &loader{
		jobsByName:         make(map[string]field),
		iCals:              make(map[string]*iCalFile),
		guard:              guard,
		today:              time.Now().UTC().Format(time.DateOnly),
		mayHideMaintenance: countProblemsAtLevel(problems, LevelError) > 0,
	}
	for _, p := range problems {
		l.addProblem(p)
	}
	parsedFiles := make(map[string]*parsedFile, len(files))
	for i, f := range files {
		guard.setCurrentFile(f.Name)
		parsed := c.files[f.Name]
		if parsed == nil || !bytes.Equal(parsed.data, f.Data) {
			parsed = parseFile(f)
		}
		parsedFiles[f.Name] = parsed
		l.addFile(parsed)
		c.reportProgress(i+1, len(files), 0)
	}
	result := l.buildResult(c)
	if result == nil {
		*c = parseCache{progress: c.progress}
		return c.loadUnguarded(files, problems, guard)
	}
	c.files = parsedFiles
	l.finishResult(result, files, countProblemsAtLevel(problems, LevelError) > 0)
	return result
}

// jobEntry is the YAML entry of a job, together with the cached result of reading it.
type jobEntry struct {
	field
	report     report
	job        *saltpeter.Job // nil until read; must not be used if report has errors
	targetsPos position
}

// readJobOnce reads the job unless it is already cached. To save memory, it then drops all YAML values except those
// that checkDependencies needs.
func (e *jobEntry) readJobOnce(s *settings, schedules *scheduleCompiler) {
	if e.job != nil {
		return
	}
	e.job = readJob(&e.report, e.field, s, schedules)
	if targets, ok := e.val.field("targets"); ok {
		e.targetsPos = targets.pos()
	}
	retained := new(value)
	for _, key := range []string{"after", "after_failure"} {
		if after, ok := e.val.field(key); ok {
			retained.fields = append(retained.fields, after)
		}
	}
	e.val = retained
}

// equivalentTo reports whether both sets of settings would produce the same jobs from the same files.
func (s *settings) equivalentTo(other *settings) bool {
	a, b := *s, *other
	a.notify.groupFields, b.notify.groupFields = nil, nil
	return reflect.DeepEqual(a, b)
}
