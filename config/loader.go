package config

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/syscollective/saltpeter/config/internal/ical"
	"github.com/syscollective/saltpeter/internal/model"
)

// A load has two steps. First, parseFile parses each file on its own, and sorts its top-level entries into jobs and
// sections such as saltpeter_config. Then a loader combines the parsed files, and reads the settings and jobs into a
// Result. A parseCache keeps the work on unchanged files from one load to the next.

// parsedFile is the result of parsing one file on its own, before it is combined with the other files.
type parsedFile struct {
	// diagnosticReport provides errorf and notef. They take a position, a key path, a hint, and then the message.
	diagnosticReport

	data       []byte
	hasContent bool // the file is not empty
	mergedKeys int  // how many keys its merges have copied

	// mayHideMaintenance is true if a part of the file was rejected, and that part may put something under maintenance.
	mayHideMaintenance bool

	configs     []yamlField // the saltpeter_config sections
	maintenance []yamlField // the saltpeter_maintenance sections
	channels    []yamlField // the saltpeter_notify sections, which define notification channels
	jobs        []*cachedJobEntry

	iCalName string // the file name, set only for an iCalendar file
}

// parseFile parses one configuration file and splits it into sections and jobs.
func (c *parseCache) parseFile(f File) *parsedFile {
	p := &parsedFile{data: f.Data}
	p.isUntrusted, p.done = c.isUntrusted, c.done
	p.parse(f)
	return p
}

func (p *parsedFile) parse(f File) {
	if isICalFileName(f.Name) {
		p.iCalName = f.Name
		return // parsed later, if a calendar uses it
	}

	text := DecodeText(f.Data)
	src := newSourceFile(f.Name, text)
	p.parseYAMLFile(src)
	if strings.HasPrefix(f.Name, ".") && !p.definesSomething() && !ownKeyPattern.MatchString(text) {
		*p = parsedFile{data: f.Data} // another tool's file, such as .pre-commit-config.yaml
		return
	}
	// A rejected part can't be inspected, so any mention of maintenance in the file counts.
	isUnreadable := strings.Contains(text, "\x00")
	if p.errorCount > 0 && (isUnreadable || strings.Contains(strings.ToLower(text), "maintenance")) {
		p.mayHideMaintenance = true
	}
}

// ownKeyPattern matches the keys that identify a file as Saltpeter's, even if it can't be parsed.
var ownKeyPattern = regexp.MustCompile(`(?im)^saltpeter|\b(saltpeter_\w+|targets)['"]?\s*:`)

// definesSomething reports whether the file has a job, a section or a calendar.
func (p *parsedFile) definesSomething() bool {
	return len(p.jobs)+len(p.configs)+len(p.maintenance)+len(p.channels) > 0 || p.iCalName != ""
}

// parseYAMLFile splits a YAML file into sections and jobs.
func (p *parsedFile) parseYAMLFile(src *sourceFile) {
	filePos := sourcePosition{src: src}
	if !utf8.ValidString(src.name) {
		p.errorf(filePos, "", "rename the file", "the file's name is not UTF-8")
		return
	}

	errorsBefore := p.errorCount
	root := parseSource(src, &p.diagnosticReport)
	hasSyntaxErrors := p.errorCount > errorsBefore
	if isEmptyDocument(root) {
		if hasSyntaxErrors {
			p.hasContent = true // the file has text, but none of it could be parsed
		} else {
			p.notef(filePos, "", "", "the file is empty")
			p.suspectBlankFile(src)
		}
		return
	}
	p.hasContent = true

	decoder := newYAMLDecoder(src, &p.diagnosticReport)
	top := decoder.decodeDocument(root)
	p.mergedKeys = min(decoder.mergedKeys, maxMergedKeys)
	switch {
	case top.kind == kindNull && p.errorCount > errorsBefore: // the whole document was already rejected
		return
	case top.kind != kindMap:
		p.errorf(top.pos(), "", "write the name of a job, a colon, and its keys below",
			"the file is %s, expected a mapping of jobs", top.kind)
		return
	}
	for _, entry := range top.fields {
		if p.mustStop() {
			return
		}
		p.addTopLevelEntry(entry)
	}
}

func isEmptyDocument(root *yaml.Node) bool {
	if root == nil {
		return true
	}
	return root.Value == "" && len(root.Content) == 0 && root.Tag == "!!null"
}

// loader combines the parsed files of one load into a Result.
type loader struct {
	diagnosticReport
	hasContent         bool // at least one file is not empty
	mayHideMaintenance bool // a file with errors may have a maintenance section that could not be read

	configs     []yamlField // the saltpeter_config sections of all files
	maintenance []yamlField // the saltpeter_maintenance sections of all files
	channels    []yamlField // the saltpeter_notify sections of all files

	jobs       []yamlField          // the jobs of all files as YAML, without duplicates
	entries    []*cachedJobEntry    // entries[i] caches the result of reading jobs[i]
	jobsByName map[string]yamlField // the first definition of each job

	iCals      map[string]*iCalFile // the iCalendar files, by name
	iCalReader ical.Reader
	guard      *configLoadWatchdog // tracks the file being read, to name it if the load panics or times out
	today      string              // the current date in UTC, such as 2026-12-24
}

// addFile adds the sections, jobs and problems of a parsed file. It rejects jobs that are already defined.
func (l *loader) addFile(file *parsedFile) {
	l.merge(&file.diagnosticReport)

	if file.iCalName != "" {
		l.iCals[file.iCalName] = &iCalFile{data: file.data}
	}
	l.hasContent = l.hasContent || file.hasContent
	l.mayHideMaintenance = l.mayHideMaintenance || file.mayHideMaintenance
	l.configs = append(l.configs, file.configs...)
	l.maintenance = append(l.maintenance, file.maintenance...)
	l.channels = append(l.channels, file.channels...)

	for _, entry := range file.jobs {
		if previous, ok := l.jobsByName[entry.name]; ok {
			pos := previous.key.pos()
			l.errorf(entry.key.pos(), entry.name, "rename one of them", "the job is defined in %s:%d:%d too",
				pos.src.name, pos.line, pos.col)
			continue
		}
		l.jobsByName[entry.name] = entry.yamlField
		l.jobs = append(l.jobs, entry.yamlField)
		l.entries = append(l.entries, entry)
	}
}

// buildResult reads the settings, jobs and maintenance sections of all files into a Result.
//
// Jobs take their defaults from the settings, so cached jobs are stale once the settings change. In that case
// buildResult returns nil, and the caller must clear the cache and start over.
func (l *loader) buildResult(cache *parseCache) *Result {
	// The settings come first, because jobs depend on them.
	l.recordFilesBeingRead(l.channels)
	channels := readChannels(&l.diagnosticReport, l.channels)
	l.recordFilesBeingRead(l.configs)
	configSection := l.mergeConfigSections()
	settings := l.readSettings(configSection, channels)
	if cache.settings != nil && !settings.equivalentTo(cache.settings) {
		return nil
	}
	cache.settings = settings
	out := &Result{Settings: settings.Settings, targetsPos: make(map[string]sourcePosition, len(l.jobs))}
	if configSection != nil {
		out.recordSettingPositions(configSection)
	}

	// Read the jobs, and check the references to them.
	allJobs := l.readJobsInto(out, settings, cache)
	if l.mustStop() { // the other checks would miss the jobs that were not read
		out.Diagnostics = l.problems
		out.isCutShort = true
		return out
	}
	knownNames := l.collectMaintenanceNames(out.Jobs, settings) // of all jobs and groups
	warnUnknownTakenOverGroups(&l.diagnosticReport, configSection, knownNames.groups)
	l.checkDependencies(allJobs)

	// Read the maintenance sections. The list is whole only if no error can have hidden a part of it.
	errorsBefore := l.errorCount
	l.recordFilesBeingRead(l.maintenance)
	out.Maintenance, out.maintenancePos = readMaintenance(&l.diagnosticReport, l.maintenance, knownNames)
	out.IsMaintenanceComplete = !l.mayHideMaintenance && l.errorCount == errorsBefore

	// Check the notification settings. An invalid job may be the only user of a channel, so it turns that check off.
	l.warnUnknownNotifyGroups(&settings.notify, knownNames.groups)
	l.warnNoClusterChannel(settings)
	if len(out.InvalidJobs) == 0 && len(out.Jobs) > 0 {
		l.warnUnusedChannels(settings, out.Jobs)
	}

	out.Counts.Jobs = len(l.jobs)
	l.promoteLegacyNotesToWarnings()
	out.Diagnostics = l.problems
	out.suspects = l.suspects
	out.RunnerNotes = l.runnerNotes
	out.isLegacy = l.isLegacy
	return out
}

// recordSettingPositions remembers where some settings are in the files, so that [Result.AddSettingsDiagnostic] and
// [Result.AddCertificateDiagnostic] can point at them.
func (r *Result) recordSettingPositions(configSection *yamlValue) {
	// Problems with the history limits point at the last of these keys that is set, or else at the section.
	r.settingsPos = configSection.pos()
	for _, key := range []string{"history_targets", "history_runs", "history_age", "output_total"} {
		if limit, ok := configSection.field(key); ok {
			r.settingsPos = limit.pos()
		}
	}
	if cert, ok := configSection.field("api_tls_cert"); ok {
		r.certPos = cert.pos()
	}
}

// readJobsInto adds the valid jobs to out.Jobs, and the names of the invalid ones to out.Refused. It returns all jobs,
// valid or not.
func (l *loader) readJobsInto(out *Result, settings *settingsWithJobDefaults, cache *parseCache) []*model.Job {
	const percentAlreadyDone = 50 // parsing the files was the first half of the load
	schedules := &scheduleCompiler{cache: map[scheduleInput]scheduleCompileResult{}}
	schedules.calendars = settings.calendars

	var allJobs []*model.Job
	for i, entry := range l.entries {
		if l.mustStop() {
			break
		}
		l.guard.setCurrentFile(entry.key.src.name)
		entry.report.isUntrusted, entry.report.done = l.isUntrusted, l.done
		entry.readJobIfNotCached(settings, schedules)
		cache.reportProgress(i+1, len(l.entries), percentAlreadyDone)

		allJobs = append(allJobs, entry.job)
		l.merge(&entry.report)
		if entry.report.errorCount == 0 {
			out.Jobs = append(out.Jobs, entry.job)
			out.targetsPos[entry.name] = entry.targetsPos
		} else {
			out.InvalidJobs = append(out.InvalidJobs, entry.name)
		}
		l.addExpansion(entry.key.src.name, estimateJobBytes(entry.job))
		if l.isUntrusted {
			entry.report = diagnosticReport{} // no later load uses this cache
		}
	}
	slices.SortFunc(out.Jobs, func(a, b *model.Job) int { return strings.Compare(a.Name, b.Name) })
	return allJobs
}

// recordFilesBeingRead tells l.guard which files the given sections come from.
func (l *loader) recordFilesBeingRead(sections []yamlField) {
	var files []string
	for _, section := range sections {
		files = append(files, section.key.src.name)
	}
	if len(files) > 0 {
		l.guard.setCurrentFile(strings.Join(slices.Compact(files), ", "))
	}
}

// mergeConfigSections merges the saltpeter_config sections of all files, or returns nil if there are none. Giving one
// key two different values is an error, because the result would depend on the order of the files.
func (l *loader) mergeConfigSections() *yamlValue {
	if len(l.configs) == 0 {
		return nil
	}
	merged := &yamlValue{
		kind:    kindMap,
		src:     l.configs[0].val.src,
		line:    l.configs[0].val.line,
		charCol: l.configs[0].val.charCol,
	}

	first := make(map[string]yamlField) // the first definition of each key
	for _, section := range l.configs {
		if l.rejectOversized(section, "the settings are too large", "shorten them") {
			continue
		}
		for _, f := range section.val.fields {
			previous, ok := first[f.name]
			if !ok {
				first[f.name] = f
				merged.fields = append(merged.fields, f)
				continue
			}
			if !bytes.Equal(previous.val.toJSON(), f.val.toJSON()) {
				pos := previous.pos()
				l.errorf(f.pos(), joinPath(configKey, f.name), "keep one of them",
					"%s has a different value in %s:%d:%d (the Python program could use either value)",
					f.name, pos.src.name, pos.line, pos.col)
			}
		}
	}
	return merged
}
