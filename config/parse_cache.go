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
	files    map[string]*parsedFile   // by file name
	settings *settingsWithJobDefaults // the settings with which the cached jobs were read
	progress func(percent int)        // optional callback for the progress of a load
}

// reportProgress passes the percentage of the load that is complete to the progress callback, if there is one.
//
// A load has two phases: parsing the files (0 to 50%) and reading the jobs (50 to 100%). basePercent is where the
// current phase starts. The done and total arguments count that phase's files or jobs.
func (c *parseCache) reportProgress(done, total, basePercent int) {
	if c.progress != nil {
		c.progress(basePercent + 50*done/total)
	}
}

// loadWithoutPanicGuard parses and validates the configuration files. Unlike [parseCache.load], it neither recovers
// from panics nor enforces a timeout.
func (c *parseCache) loadWithoutPanicGuard(
	files []File, problems []saltpeter.Problem, guard *configLoadWatchdog,
) *Result {
	l := &loader{
		jobsByName:         make(map[string]yamlField),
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
		return c.loadWithoutPanicGuard(files, problems, guard)
	}
	c.files = parsedFiles
	l.finishResult(result, files, countProblemsAtLevel(problems, LevelError) > 0)
	return result
}

// cachedJobEntry is the YAML entry of a job, together with the cached result of reading it.
type cachedJobEntry struct {
	yamlField
	report     problemReport
	job        *saltpeter.Job // nil until read; must not be used if report has errors
	targetsPos sourcePosition
}

// readJobIfNotCached converts the entry's YAML to a job, unless that was already done. To save memory, it then discards
// the YAML except for the job's dependencies.
func (e *cachedJobEntry) readJobIfNotCached(s *settingsWithJobDefaults, schedules *scheduleCompiler) {
	if e.job != nil {
		return
	}
	e.job = readJob(&e.report, e.yamlField, s, schedules)
	if targets, ok := e.val.field("targets"); ok {
		e.targetsPos = targets.pos()
	}
	retained := new(yamlValue)
	for _, key := range []string{"after", "after_failure"} {
		if after, ok := e.val.field(key); ok {
			retained.fields = append(retained.fields, after)
		}
	}
	e.val = retained
}

// equivalentTo reports whether s and other would produce the same jobs from the same files.
func (s *settingsWithJobDefaults) equivalentTo(other *settingsWithJobDefaults) bool {
	a, b := *s, *other
	a.notify.groupFields, b.notify.groupFields = nil, nil
	return reflect.DeepEqual(a, b)
}
