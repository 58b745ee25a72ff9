package config

import (
	"bytes"
	"reflect"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// parseCache keeps parsed configuration files and their jobs from one load to the next, because most files don't
// change. It only saves time: a load has the same result without it.
type parseCache struct {
	files    map[string]*parsedFile   // by file name; each file holds its cachedJobEntry values
	settings *settingsWithJobDefaults // the settings with which the cached jobs were read
	progress func(percent int)        // optional callback for the progress of a load

	isUntrusted bool            // see ParseUntrusted
	done        <-chan struct{} // see ParseContext
}

// parseAndValidate parses and validates the configuration files. Unlike [parseCache.load], it neither recovers
// from panics nor enforces a timeout. readDiagnostics are the problems found while reading the files from disk.
func (c *parseCache) parseAndValidate(
	files []File, readDiagnostics []model.Diagnostic, watchdog *configLoadWatchdog,
) *Result {
	hasUnreadableFiles := countDiagnosticsAtLevel(readDiagnostics, LevelError) > 0
	l := &loader{
		jobsByName:         make(map[string]yamlField),
		iCals:              make(map[string]*iCalFile),
		guard:              watchdog,
		today:              time.Now().UTC().Format(time.DateOnly),
		mayHideMaintenance: hasUnreadableFiles, // an unreadable file may have a maintenance section
	}
	l.isUntrusted, l.done = c.isUntrusted, c.done
	for _, p := range readDiagnostics {
		l.addDiagnostic(p)
	}

	// Parse the files that are new or have changed, and take the others from the cache.
	const percentAlreadyDone = 0 // parsing is the first half of the load
	parsedFiles := make(map[string]*parsedFile, len(files))
	for i, f := range files {
		if l.mustStop() {
			break
		}
		watchdog.setCurrentFile(f.Name) // so that a timeout or a panic can be blamed on this file
		parsed := c.files[f.Name]
		if parsed == nil || !bytes.Equal(parsed.data, f.Data) {
			parsed = c.parseFile(f)
		}
		parsedFiles[f.Name] = parsed
		l.addFile(parsed)
		l.addExpansion(f.Name, jobBytes+parsed.mergedKeys*mergedKeyBytes)
		if c.isUntrusted {
			parsed.diagnosticReport = diagnosticReport{} // no later load uses this cache
		}
		c.reportProgress(i+1, len(files), percentAlreadyDone)
	}

	// buildResult reads the settings and the jobs, and sets c.settings. It returns nil if c held different settings.
	result := l.buildResult(c)
	if result == nil {
		// The cached jobs may have outdated defaults. Start over with an empty cache, which can't fail in this way.
		*c = parseCache{progress: c.progress}
		return c.parseAndValidate(files, readDiagnostics, watchdog)
	}
	c.files = parsedFiles
	for _, f := range files {
		if parsed := parsedFiles[f.Name]; parsed != nil && parsed.definesSomething() {
			result.UsedFiles = append(result.UsedFiles, f.Name)
		}
	}
	l.finishResult(result, files, hasUnreadableFiles)
	return result
}

// reportProgress tells the progress callback, if there is one, how far the load has come. A load has two halves:
// parsing the files, and reading the jobs. done and total count the files or jobs of the current half, and
// percentAlreadyDone is 0 in the first half and 50 in the second.
func (c *parseCache) reportProgress(done, total, percentAlreadyDone int) {
	if c.progress != nil {
		c.progress(percentAlreadyDone + 50*done/total)
	}
}

// cachedJobEntry is the YAML entry of a job, together with the cached result of reading it.
type cachedJobEntry struct {
	yamlField
	report     diagnosticReport // the problems found in this job
	job        *model.Job       // nil until read; must not be used if report has errors
	targetsPos sourcePosition   // the position of the job's "targets" value
}

// readJobIfNotCached converts the entry's YAML to a job and stores it in e.job, unless an earlier load already did.
func (e *cachedJobEntry) readJobIfNotCached(s *settingsWithJobDefaults, schedules *scheduleCompiler) {
	if e.job != nil {
		return
	}
	e.job = readJob(&e.report, e.yamlField, s, schedules)
	if targets, ok := e.val.field("targets"); ok {
		e.targetsPos = targets.pos()
	}

	// To save memory, discard the YAML. Keep only the keys that name other jobs, because every load checks them again.
	retained := new(yamlValue)
	for _, key := range []string{"after", "after_failure"} {
		if after, ok := e.val.field(key); ok {
			retained.fields = append(retained.fields, after)
		}
	}
	e.val = retained // val belongs to the embedded yamlField
}

// equivalentTo reports whether s and other hold the same settings and job defaults. If they do, cached jobs are still
// valid.
func (s *settingsWithJobDefaults) equivalentTo(other *settingsWithJobDefaults) bool {
	// Ignore groupFields, which only records positions in the files.
	a, b := *s, *other
	a.notify.groupFields, b.notify.groupFields = nil, nil
	return reflect.DeepEqual(a, b)
}
