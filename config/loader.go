package config

import (
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/config/internal/ical"
	"github.com/syscollective/saltpeter/internal/suggest"
)

// part is what one file says by itself.
type part struct {
	report
	data        []byte
	content     bool // it holds something
	hidden      bool // it can't be read where it may speak of maintenance
	configs     []field
	maintenance []field
	channels    []field
	jobs        []*entry
	iCal        string // the file's name, if it is an iCalendar file
}

// readPart reads one file.
func readPart(f File) *part {
	l := &part{data: f.Data}
	l.file(f)
	return l
}

func (l *part) file(f File) {
	if isICal(f.Name) {
		l.iCal = f.Name
		return
	}
	text, err := decodeText(f.Data)
	src := newSource(f.Name, text)
	whole := place{src: src}
	if err != nil {
		l.hidden = true
		l.errorf(whole, "", "save it as UTF-8", "%v", err)
		return
	}
	if !utf8.ValidString(f.Name) {
		l.errorf(whole, "", "rename the file", "the file's name is not UTF-8")
		return
	}
	before := l.errors
	root := parse(src, &l.report)
	l.hidden = l.errors > before && strings.Contains(strings.ToLower(text), "maintenance")
	if root == nil || (root.Value == "" && len(root.Content) == 0 && root.Tag == "!!null") {
		if l.errors == before {
			l.notef(whole, "", "", "the file is empty")
		} else {
			l.content = true
		}
		return
	}
	l.content = true
	top := newDecoder(src, &l.report).decode(root, "", 0).val
	switch {
	case top.kind == kindNull && l.errors > before: // refused as a whole
		return
	case top.kind != kindMap:
		l.errorf(top.at(), "", "write the name of a job, a colon, and its keys below", "the file is %s, expected a mapping of jobs", top.kind)
		return
	}
	for _, entry := range top.fields {
		l.entry(entry)
	}
}

// entry sorts a top-level entry.
func (l *part) entry(f field) {
	f = l.tidyEntry(f)
	special := slices.Contains(sections, f.name)
	switch {
	case special && f.val.none():
	case f.val.kind != kindMap:
		l.errorf(f.at(), f.name, "indent its keys below it", "%s (the Python program dropped this whole file)", noMapping(f))
	case f.name == configKey:
		l.configs = append(l.configs, f)
	case f.name == maintenanceKey:
		l.maintenance = append(l.maintenance, f)
	case f.name == notifyKey:
		l.channels = append(l.channels, f)
	case l.isSlip(f):
	case !isJob(f.val):
		l.template(f)
	case l.nameOK(f):
		l.jobs = append(l.jobs, &entry{field: f})
	}
}

// tidyEntry gives a top-level entry with its known keys in their usual form.
func (l *part) tidyEntry(f field) field {
	if name := canonical(f.name); name != f.name && slices.Contains(sections, name) && !isJob(f.val) {
		l.warnf(f.key.at(), name, "write "+name, "%s is read as %s", printable(f.name), name)
		f.name = name
	}
	if f.val.kind != kindMap {
		return f
	}
	switch f.name {
	case configKey:
		f.val = l.tidy(f.val, f.name, settingKeys())
	case maintenanceKey:
		f.val = l.tidy(f.val, f.name, setOf(maintenanceKeys))
	case notifyKey: // its keys are names
	default:
		f.val = l.tidy(f.val, f.name, jobKeySet())
	}
	return f
}

// isSlip recognises a special key that is misspelt: as a job it would be ignored silently.
func (l *part) isSlip(f field) bool {
	if isJob(f.val) || !strings.HasPrefix(f.name, "saltpeter") {
		return false
	}
	hint := cmp.Or(suggest.Question(f.name, sections), "known: "+strings.Join(sections, ", "))
	l.errorf(f.key.at(), f.name, hint, "%s is neither a job nor a section", f.name)
	return true
}

// isJob reports whether a mapping is a job: it has a schedule (the Python program took those with all five keys) or comes after another,
// and it has command and targets. Without one of the latter it is a job that lacks it, unless others take it over by <<.
func isJob(m *value) bool {
	if !hasSchedule(m) {
		return false
	}
	lacks := absent(m, "command", "targets")
	return len(lacks) == 0 || len(lacks) == 1 && !m.merged
}

func hasSchedule(m *value) bool {
	_, short := m.field("schedule")
	_, after := m.field("after")
	_, afterFailure := m.field("after_failure")
	return short || after || afterFailure || len(absent(m, requiredFields...)) == 0
}

// absent gives those of the names that are no keys of a mapping.
func absent(m *value, names ...string) (out []string) {
	for _, name := range names {
		if _, ok := m.field(name); !ok {
			out = append(out, name)
		}
	}
	return out
}

// template says that a mapping is not a job: people keep anchors in such. One that has all that a job needs but a part of its
// schedule is more likely a slip.
func (l *part) template(f field) {
	lacks := absent(f.val, "command", "targets")
	other, cron := otherWord(f.val, "schedule")
	switch {
	case slices.ContainsFunc(f.val.fields, func(in field) bool { return in.val.kind == kindMap && hasSchedule(in.val) }):
		l.warnf(f.key.at(), f.name, "begin their names at the left edge of the file", "is not a job, and its contents are ignored: jobs belong at the top level of a file")
	case hasSchedule(f.val):
		l.notef(f.key.at(), f.name, "", "is not a job: %s missing (a template for anchors?)", isAre(lacks))
	case len(lacks) == 0 && cron && canonical(other.name) == "every":
		hint := "add a schedule, such as schedule: '0 3 * * sat'"
		if meant := scheduleFor(other.val.text); meant != "" {
			hint = "write schedule: '" + meant + "' instead"
		}
		l.warnf(other.key.at(), join(f.name, other.name), hint,
			"%s is not a job: every needs a schedule as well, from whose days it selects", f.name)
	case len(lacks) == 0 && cron:
		l.warnf(other.key.at(), join(f.name, other.name), "write schedule: instead", "%s is not a job without a schedule: %s is not a known key", f.name, other.name)
	case len(lacks) == 0 && !strings.HasPrefix(f.name, "."):
		l.warnf(f.key.at(), f.name, "add what is missing, or schedule:", "is not a job and is ignored, as before: %s missing", isAre(absent(f.val, requiredFields...)))
	default:
		l.notef(f.key.at(), f.name, "", "has no schedule and is not a job (a template for anchors?)")
	}
}

func isAre(names []string) string {
	if len(names) == 1 {
		return names[0] + " is"
	}
	return strings.Join(names[:len(names)-1], ", ") + " and " + names[len(names)-1] + " are"
}

// nameOK checks the name of a job.
func (l *part) nameOK(f field) bool {
	if f.key.kind == kindNull {
		l.errorf(f.key.at(), f.name, "write a name", "YAML reads the job's name as empty")
		return false
	}
	if at, found := findLookalike(f.name); at >= 0 {
		l.warnf(f.key.at(), f.name, "retype it", "there is %s in the job's name: is that intended?", found.name)
	}
	if err := saltpeter.CheckJobName(f.name); err != nil {
		l.errorf(f.key.at(), f.name, "", "%v", err)
		return false
	}
	if f.name == saltpeter.ExecJob {
		l.warnf(f.key.at(), f.name, "rename the job", "spctl exec stores its runs under this name, and won't work while a job uses it")
	}
	return true
}

// loader puts together what the files say.
type loader struct {
	report
	content     bool // some file holds something
	hidden      bool // some file can't be read where it may speak of maintenance
	configs     []field
	maintenance []field
	channels    []field
	jobs        []field
	entries     []*entry             // the same jobs
	first       map[string]field     // of each job's name
	iCals       map[string]*iCalFile // by name
	iCalReader  ical.Reader
	guard       *loadGuard
	today       string // as 2026-12-24
}

// take takes in the next file.
func (l *loader) take(p *part) {
	l.merge(&p.report)
	if p.iCal != "" {
		l.iCals[p.iCal] = &iCalFile{data: p.data}
	}
	l.content, l.hidden = l.content || p.content, l.hidden || p.hidden
	l.configs, l.maintenance, l.channels = append(l.configs, p.configs...), append(l.maintenance, p.maintenance...), append(l.channels, p.channels...)
	for _, e := range p.jobs {
		if other, ok := l.first[e.name]; ok {
			at := other.key.at()
			l.errorf(e.key.at(), e.name, "rename one of them", "the job is defined in %s:%d:%d too", at.src.name, at.line, at.col)
			continue
		}
		l.first[e.name] = e.field
		l.jobs, l.entries = append(l.jobs, e.field), append(l.entries, e)
	}
}

// result reads settings, maintenance and jobs. It gives nil where some jobs were read with other settings.
func (l *loader) result(m *memory) *Result {
	l.enterSections(l.channels)
	channels := readChannels(&l.report, l.channels)
	l.enterSections(l.configs)
	written := l.mergedConfig()
	s := l.readSettings(written, channels)
	if m.settings != nil && !s.same(m.settings) {
		return nil
	}
	m.settings = s
	out := &Result{Settings: s.Settings, targets: make(map[string]place, len(l.jobs))}
	if written != nil {
		out.settings = written.at()
		for _, key := range []string{"history_targets", "history_runs", "history_age", "output_total"} {
			if limit, ok := written.field(key); ok {
				out.settings = limit.at()
			}
		}
		if cert, ok := written.field("api_tls_cert"); ok {
			out.tls = cert.at()
		}
	}
	schedules := newCompiler()
	schedules.calendars = s.calendars
	var read []*saltpeter.Job // with the refused ones
	for i, e := range l.entries {
		l.guard.enter(e.key.src.name)
		e.read(s, schedules)
		m.did(i+1, len(l.entries), 50)
		read = append(read, e.job)
		l.merge(&e.report)
		if e.report.errors == 0 {
			out.Jobs, out.targets[e.name] = append(out.Jobs, e.job), e.targets
		} else {
			out.Refused = append(out.Refused, e.name)
		}
	}
	slices.SortFunc(out.Jobs, func(a, b *saltpeter.Job) int { return strings.Compare(a.Name, b.Name) })
	known := l.known(out.Jobs, s)
	checkTakenOver(&l.report, written, known.groups)
	l.checkAfter(read)
	before := l.errors
	l.enterSections(l.maintenance)
	out.Maintenance, out.maintained = readMaintenance(&l.report, l.maintenance, known)
	out.MaintenanceWhole = !l.hidden && l.errors == before
	l.checkNotified(&s.notified, known.groups)
	if len(out.Refused) == 0 && len(out.Jobs) > 0 {
		l.checkChannelsUsed(s, out.Jobs)
	}
	out.Counts.Jobs = len(l.jobs)
	l.settle()
	out.Problems = l.problems
	return out
}

// enterSections tells the guard which files have the sections that are read next.
func (l *loader) enterSections(sections []field) {
	var files []string
	for _, section := range sections {
		files = append(files, section.key.src.name)
	}
	if len(files) > 0 {
		l.guard.enter(strings.Join(slices.Compact(files), ", "))
	}
}

// mergedConfig merges saltpeter_config over the files. One key with two values would depend on the order of the files.
func (l *loader) mergedConfig() *value {
	if len(l.configs) == 0 {
		return nil
	}
	merged := &value{scalar: scalar{kind: kindMap}, src: l.configs[0].val.src, line: l.configs[0].val.line, char: l.configs[0].val.char}
	first := make(map[string]field)
	for _, section := range l.configs {
		if l.refuseOversized(section, "the settings are too large", "shorten them") {
			continue
		}
		for _, f := range section.val.fields {
			other, ok := first[f.name]
			if !ok {
				first[f.name] = f
				merged.fields = append(merged.fields, f)
				continue
			}
			if !bytes.Equal(other.val.written(), f.val.written()) {
				at := other.at()
				l.errorf(f.at(), join(configKey, f.name), "keep one of them",
					"%s has a different value in %s:%d:%d (the Python program used either one)", f.name, at.src.name, at.line, at.col)
			}
		}
	}
	return merged
}

// cause strips the path from an error of the file system: the problem names the file already.
func cause(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	return err
}
