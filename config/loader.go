package config

import (
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/config/internal/ical"
	"github.com/syscollective/saltpeter/internal/suggest"
)

// parsedFile is the result of parsing one file on its own, before it is combined with the other files.
type parsedFile struct {
	problemReport
	data               []byte
	hasContent         bool // the file is not empty
	mayHideMaintenance bool // the file has errors that may hide maintenance entries
	configs            []yamlField
	maintenance        []yamlField
	channels           []yamlField
	jobs               []*cachedJobEntry
	iCalName           string // the file name, set only for an iCalendar file
}

// parseFile parses one configuration file and splits it into sections and jobs.
func parseFile(f File) *parsedFile {
	p := &parsedFile{data: f.Data}
	p.parse(f)
	return p
}

func (p *parsedFile) parse(f File) {
	if isICalFileName(f.Name) {
		p.iCalName = f.Name
		return
	}
	text, err := convertToUTF8(f.Data)
	src := newSourceFile(f.Name, text)
	filePos := sourcePosition{src: src}
	if err != nil {
		p.mayHideMaintenance = true
		p.errorf(filePos, "", "save it as UTF-8", "%v", err)
		return
	}
	if !utf8.ValidString(f.Name) {
		p.errorf(filePos, "", "rename the file", "the file's name is not UTF-8")
		return
	}
	errorsBefore := p.errorCount
	root := parseSource(src, &p.problemReport)
	p.mayHideMaintenance = p.errorCount > errorsBefore && strings.Contains(strings.ToLower(text), "maintenance")
	if isEmptyDocument(root) {
		if p.errorCount == errorsBefore {
			p.notef(filePos, "", "", "the file is empty")
		} else {
			p.hasContent = true
		}
		return
	}
	p.hasContent = true
	top := newYAMLDecoder(src, &p.problemReport).decode(root, "", 0).val
	switch {
	case top.kind == kindNull && p.errorCount > errorsBefore: // the whole document was already rejected
		return
	case top.kind != kindMap:
		p.errorf(top.pos(), "", "write the name of a job, a colon, and its keys below",
			"the file is %s, expected a mapping of jobs", top.kind)
		return
	}
	for _, entry := range top.fields {
		p.addTopLevelEntry(entry)
	}
}

func isEmptyDocument(root *yaml.Node) bool {
	if root == nil {
		return true
	}
	return root.Value == "" && len(root.Content) == 0 && root.Tag == "!!null"
}

// addTopLevelEntry records a top-level YAML entry as a section or a job. If the entry is neither, it reports a problem.
func (p *parsedFile) addTopLevelEntry(f yamlField) {
	f = p.normalizeTopLevelEntry(f)
	isSection := slices.Contains(sectionKeys, f.name)
	if isSection && f.val.isEmptyOrFalse() {
		return
	}
	switch {
	case f.val.kind != kindMap:
		p.errorf(f.pos(), f.name, "indent its keys below it", "%s (the Python program dropped this whole file)",
			notMappingMessage(f))
	case f.name == configKey:
		p.configs = append(p.configs, f)
	case f.name == maintenanceKey:
		p.maintenance = append(p.maintenance, f)
	case f.name == notifyKey:
		p.channels = append(p.channels, f)
	case isJob(f.val):
		if p.checkJobName(f) {
			p.jobs = append(p.jobs, &cachedJobEntry{yamlField: f})
		}
	default:
		if !p.rejectMisspelledSection(f) {
			p.reportNonJob(f)
		}
	}
}

// normalizeTopLevelEntry corrects the spelling of a top-level YAML entry's section name and known keys, such as
// Target-Type to target_type.
func (p *parsedFile) normalizeTopLevelEntry(f yamlField) yamlField {
	if name := canonicalKey(f.name); name != f.name && slices.Contains(sectionKeys, name) && !isJob(f.val) {
		p.warnf(f.key.pos(), name, "write "+name, "%s is read as %s", replaceUnprintable(f.name), name)
		f.name = name
	}
	if f.val.kind != kindMap {
		return f
	}
	switch f.name {
	case configKey:
		f.val = p.normalizeKeySpelling(f.val, f.name, settingKeys())
	case maintenanceKey:
		f.val = p.normalizeKeySpelling(f.val, f.name, setOf(maintenanceKeys))
	case notifyKey:
		// Its keys are user-chosen channel names.
	default:
		f.val = p.normalizeKeySpelling(f.val, f.name, jobKeySet())
	}
	return f
}

// rejectMisspelledSection reports an error and returns true if the top-level entry f looks like a misspelled section
// name. Such an entry would otherwise be silently ignored. f must not be a job.
func (p *parsedFile) rejectMisspelledSection(f yamlField) bool {
	if !strings.HasPrefix(f.name, "saltpeter") {
		return false
	}
	hint := cmp.Or(suggest.DidYouMean(f.name, sectionKeys), "known: "+strings.Join(sectionKeys, ", "))
	p.errorf(f.key.pos(), f.name, hint, "%s is neither a job nor a section", f.name)
	return true
}

// isJob reports whether a YAML mapping defines a job. A job has a command, targets, and either a schedule or a
// dependency on another job. A nearly complete job counts too.
func isJob(m *yamlValue) bool {
	if !hasScheduleOrDependency(m) {
		return false
	}
	missing := missingJobKeys(m)
	// One missing key is probably a mistake, which is reported when the job is read. But a template, which other
	// mappings merge with <<, may be incomplete on purpose.
	return len(missing) == 0 || (len(missing) == 1 && !m.isMergeSource)
}

// missingJobKeys checks m for the required keys "command" and "targets", and returns the missing ones. A "function" key
// can replace "command".
func missingJobKeys(m *yamlValue) []string {
	if _, hasFunction := m.field("function"); hasFunction {
		return missingKeys(m, "targets")
	}
	return missingKeys(m, "command", "targets")
}

func hasScheduleOrDependency(m *yamlValue) bool {
	_, hasScheduleKey := m.field("schedule")
	_, hasAfter := m.field("after")
	_, hasAfterFailure := m.field("after_failure")
	return hasScheduleKey || hasAfter || hasAfterFailure || len(missingKeys(m, requiredScheduleFields...)) == 0
}

// missingKeys returns those of the given names that the mapping m does not contain.
func missingKeys(m *yamlValue, names ...string) (missing []string) {
	for _, name := range names {
		if _, ok := m.field(name); !ok {
			missing = append(missing, name)
		}
	}
	return missing
}

// reportNonJob reports a top-level mapping that is not a job. Most such mappings are templates that hold anchors, and
// get a note. Likely mistakes, such as a job with an incomplete schedule, get a warning.
func (p *parsedFile) reportNonJob(f yamlField) {
	missing := missingJobKeys(f.val)
	synonym, hasSynonym := findKeySynonym(f.val, "schedule")
	switch {
	case slices.ContainsFunc(f.val.fields, func(child yamlField) bool {
		return child.val.kind == kindMap && hasScheduleOrDependency(child.val)
	}):
		p.warnf(f.key.pos(), f.name, "remove the indentation before the job names",
			"is not a job, and its contents are ignored: jobs belong at the top level of a file")
	case hasScheduleOrDependency(f.val):
		p.notef(f.key.pos(), f.name, "", "is not a job: %s missing (a template for anchors?)",
			joinNamesWithIsOrAre(missing))
	case len(missing) == 0 && hasSynonym && canonicalKey(synonym.name) == "every":
		hint := "add a schedule, such as schedule: '0 3 * * sat'"
		if schedule := suggestSchedule(synonym.val.text); schedule != "" {
			hint = "write schedule: '" + schedule + "' instead"
		}
		p.warnf(synonym.key.pos(), joinPath(f.name, synonym.name), hint,
			"%s is not a job: every only filters the days of a schedule, and the schedule is missing", f.name)
	case len(missing) == 0 && hasSynonym:
		p.warnf(synonym.key.pos(), joinPath(f.name, synonym.name), "write schedule: instead",
			"%s is not a job without a schedule: %s is not a known key", f.name, synonym.name)
	case len(missing) == 0 && !strings.HasPrefix(f.name, "."):
		p.warnf(f.key.pos(), f.name, "add the missing fields, or use schedule:",
			"is not a job and is ignored, as in the Python program: %s missing",
			joinNamesWithIsOrAre(missingKeys(f.val, requiredScheduleFields...)))
	default:
		p.notef(f.key.pos(), f.name, "", "has no schedule and is not a job (a template for anchors?)")
	}
}

// joinNamesWithIsOrAre joins names into the start of a sentence, such as "x is" or "x, y and z are".
func joinNamesWithIsOrAre(names []string) string {
	if len(names) == 1 {
		return names[0] + " is"
	}
	return strings.Join(names[:len(names)-1], ", ") + " and " + names[len(names)-1] + " are"
}

// checkJobName reports whether a job's name is valid, and adds any problems with it to the report.
func (p *parsedFile) checkJobName(f yamlField) bool {
	if f.key.kind == kindNull {
		p.errorf(f.key.pos(), f.name, "write a name", "YAML reads the job's name as empty")
		return false
	}
	if offset, found := findLookalikeChar(f.name); offset >= 0 {
		p.warnf(f.key.pos(), f.name, "retype it", "there is %s in the job's name: is that intended?", found.description)
	}
	if err := saltpeter.CheckJobName(f.name); err != nil {
		p.errorf(f.key.pos(), f.name, "", "%v", err)
		return false
	}
	if f.name == saltpeter.ExecJob {
		p.warnf(f.key.pos(), f.name, "rename the job",
			"spctl exec stores its runs under this name, and won't work while a job uses it")
	}
	return true
}

// loader combines the parsed files of one load into a Result.
type loader struct {
	problemReport
	hasContent         bool // at least one file is not empty
	mayHideMaintenance bool // at least one file has errors that may hide maintenance entries
	configs            []yamlField
	maintenance        []yamlField
	channels           []yamlField
	jobs               []yamlField
	entries            []*cachedJobEntry    // parallel to jobs
	jobsByName         map[string]yamlField // the first definition of each job
	iCals              map[string]*iCalFile // by file name
	iCalReader         ical.Reader
	guard              *configLoadWatchdog
	today              string // a date such as 2026-12-24
}

// addFile adds the sections, jobs and problems of a parsed file. It rejects jobs that are already defined.
func (l *loader) addFile(file *parsedFile) {
	l.merge(&file.problemReport)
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

// buildResult reads the settings, jobs and maintenance sections of all files into a Result. It returns nil if the
// settings have changed since the cached jobs were read. The caller must then clear the cache and start over.
func (l *loader) buildResult(cache *parseCache) *Result {
	l.recordFilesBeingRead(l.channels)
	channels := readChannels(&l.problemReport, l.channels)
	l.recordFilesBeingRead(l.configs)
	configSection := l.mergeConfigSections()
	s := l.readSettings(configSection, channels)
	if cache.settings != nil && !s.equivalentTo(cache.settings) {
		return nil
	}
	cache.settings = s
	out := &Result{Settings: s.Settings, targetsPos: make(map[string]sourcePosition, len(l.jobs))}
	if configSection != nil {
		out.settingsPos = configSection.pos()
		for _, key := range []string{"history_targets", "history_runs", "history_age", "output_total"} {
			if limit, ok := configSection.field(key); ok {
				out.settingsPos = limit.pos()
			}
		}
		if cert, ok := configSection.field("api_tls_cert"); ok {
			out.certPos = cert.pos()
		}
	}
	schedules := newScheduleCompiler()
	schedules.calendars = s.calendars
	var allJobs []*saltpeter.Job // includes jobs with errors
	for i, entry := range l.entries {
		l.guard.setCurrentFile(entry.key.src.name)
		entry.readJobIfNotCached(s, schedules)
		cache.reportProgress(i+1, len(l.entries), 50)
		allJobs = append(allJobs, entry.job)
		l.merge(&entry.report)
		if entry.report.errorCount == 0 {
			out.Jobs = append(out.Jobs, entry.job)
			out.targetsPos[entry.name] = entry.targetsPos
		} else {
			out.Refused = append(out.Refused, entry.name)
		}
	}
	slices.SortFunc(out.Jobs, func(a, b *saltpeter.Job) int { return strings.Compare(a.Name, b.Name) })
	known := l.collectMaintenanceNames(out.Jobs, s)
	warnUnknownTakenOverGroups(&l.problemReport, configSection, known.groups)
	l.checkDependencies(allJobs)
	errorsBefore := l.errorCount
	l.recordFilesBeingRead(l.maintenance)
	out.Maintenance, out.maintenancePos = readMaintenance(&l.problemReport, l.maintenance, known)
	out.MaintenanceWhole = !l.mayHideMaintenance && l.errorCount == errorsBefore
	l.warnUnknownNotifyGroups(&s.notify, known.groups)
	if len(out.Refused) == 0 && len(out.Jobs) > 0 {
		l.warnUnusedChannels(s, out.Jobs)
	}
	out.Counts.Jobs = len(l.jobs)
	l.promoteLegacyNotesToWarnings()
	out.Problems = l.problems
	return out
}

// recordFilesBeingRead records that the files containing these sections are now being read. If the load panics or
// times out, its error names those files.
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
		yamlScalar: yamlScalar{kind: kindMap},
		src:        l.configs[0].val.src,
		line:       l.configs[0].val.line,
		charCol:    l.configs[0].val.charCol,
	}
	first := make(map[string]yamlField)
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

// stripPathFromError removes the path from a file system error, because the reported problem already names the file.
func stripPathFromError(err error) error {
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		return pathErr.Err
	}
	return err
}
