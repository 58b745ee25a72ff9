package config

import (
	"cmp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sets"
	"github.com/syscollective/saltpeter/internal/text/suggest"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// Each top-level entry of a YAML file is one of three things:
//   - a section with a reserved name, such as saltpeter_config
//   - a job, recognized by its keys: a command, targets, and a schedule or a dependency on another job
//   - a template, which only holds keys for jobs to copy with a YAML merge (<<), and is otherwise ignored
//
// In messages, "the Python program" is the earlier implementation of Saltpeter.

// addTopLevelEntry records a top-level YAML entry as a section or a job. If the entry is neither, it reports a problem.
func (p *parsedFile) addTopLevelEntry(f yamlField) {
	f = p.normalizeTopLevelEntry(f)
	isSection := slices.Contains(sectionKeys, f.name)
	if isSection && f.val.isEmptyOrFalse() {
		return
	}
	isMisspelledSection := !isSection && !isJob(f.val) && resemblesSection(f)
	if isMisspelledSection {
		p.mayHideMaintenance = true // the entry is rejected below, and may be meant as saltpeter_maintenance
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
	case isMisspelledSection:
		p.rejectMisspelledSection(f)
	default:
		var own parsedFile
		own.reportNonJob(f)
		for i := range own.problems {
			own.problems[i].HasNoEffect = !isUsedTemplate(f)
		}
		p.merge(&own.diagnosticReport)
		p.suspectTyposInNonJob(f)
	}
}

// isUsedTemplate reports whether other entries copy from f, which is no job. If f contains a job or looks like one, it
// is not enough that they copy one of its values.
func isUsedTemplate(f yamlField) bool {
	if f.val.isAliased {
		return f.val.line >= f.key.line
	}
	containsJob := slices.ContainsFunc(f.val.fields, func(child yamlField) bool {
		return isJob(child.val) && !child.val.isAliased
	})
	return !containsJob && len(missingJobKeys(f.val)) > 0 && f.val.definesUsedAnchor(f.key.line)
}

// suspectTyposInNonJob records what an ignored top-level entry may be meant as.
func (p *parsedFile) suspectTyposInNonJob(f yamlField) {
	p.suspectMisspelledJob(f)

	// A prefix, as in _saltpeter_maintenance or old_saltpeter_config, disables a section on purpose.
	isDisabled := f.hasDisablingPrefix() || strings.Contains(f.name, "_saltpeter") ||
		strings.Contains(f.name, "-saltpeter")
	if isDisabled || f.val.isMergeSource {
		return
	}
	p.suspectMaintenance(f)
	for _, field := range f.val.fields {
		if settingKeys()[field.name] && len(missingJobKeys(f.val)) > 0 {
			p.suspectSetting(field, joinPath(f.name, field.name), field.name)
		}
	}
}

// resemblesSection reports whether a top-level entry is probably meant as a section.
func resemblesSection(f yamlField) bool {
	if strings.Contains(f.name, "saltpeter") {
		// A section can be disabled on purpose with a prefix, as in _saltpeter_maintenance.
		return strings.HasPrefix(f.name, "saltpeter")
	}
	// Ignoring a misspelled maintenance section would end the maintenance, so also catch typos in the word saltpeter.
	return hasMaintenanceKey(f.val) && !f.val.isMergeSource &&
		len(suggest.Nearest(f.name, []string{maintenanceKey})) > 0
}

func hasMaintenanceKey(m *yamlValue) bool {
	return len(missingKeys(m, maintenanceKeys...)) < len(maintenanceKeys)
}

// normalizeTopLevelEntry corrects variant spellings in a top-level YAML entry, such as Target-Type to target_type. This
// applies to the name of a section, and to the keys of a section or job.
func (p *parsedFile) normalizeTopLevelEntry(f yamlField) yamlField {
	name := canonicalKey(f.name)
	isSectionVariant := name != f.name && slices.Contains(sectionKeys, name)
	if isSectionVariant && !isJob(f.val) {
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
		f.val = p.normalizeKeySpelling(f.val, f.name, sets.Of(maintenanceKeys))
	case notifyKey:
		// Its keys are user-chosen channel names.
	default:
		f.val = p.normalizeKeySpelling(f.val, f.name, jobKeySet())
	}
	return f
}

// isJob reports whether a YAML mapping is meant to be a job. A job needs a command, targets, and either a schedule or a
// dependency on another job. A mapping that lacks only the command or only the targets usually counts too.
func isJob(m *yamlValue) bool {
	if !hasScheduleOrDependency(m) {
		return false
	}
	missing := missingJobKeys(m)
	// One missing key is probably a mistake, so accept the job and let readJob report the key. But if other mappings
	// merge this one, it is a template and may be incomplete on purpose.
	return len(missing) == 0 || (len(missing) == 1 && !m.isMergeSource)
}

// missingJobKeys returns which of the required keys "command" and "targets" the mapping m lacks. A "function" key can
// replace "command".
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
	if hasScheduleKey || hasAfter || hasAfterFailure {
		return true
	}
	// A schedule can also be written as one key per cron field.
	return len(missingKeys(m, requiredScheduleFields...)) == 0
}

// missingKeys returns the names that are not keys of the mapping m.
func missingKeys(m *yamlValue, names ...string) (missing []string) {
	for _, name := range names {
		if _, ok := m.field(name); !ok {
			missing = append(missing, name)
		}
	}
	return missing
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
	if err := model.CheckJobName(f.name); err != nil {
		p.errorf(f.key.pos(), f.name, "", "%v", err)
		return false
	}
	if f.name == model.ExecJob {
		p.warnf(f.key.pos(), f.name, "rename the job",
			"spctl exec stores its runs under this name, and won't work while a job uses it")
	}
	return true
}

// rejectMisspelledSection reports an error for a misspelled section name, such as saltpeter_confg. Otherwise the
// section would be silently ignored.
func (p *parsedFile) rejectMisspelledSection(f yamlField) {
	hint := cmp.Or(suggest.DidYouMean(f.name, sectionKeys), "known: "+strings.Join(sectionKeys, ", "))
	p.errorf(f.key.pos(), f.name, hint, "%s is neither a job nor a section", f.name)
}

// reportNonJob explains why a top-level mapping is not treated as a job. A likely mistake, such as an incomplete
// schedule, gets a warning. A likely template, which only holds keys for jobs to copy, gets a note.
func (p *parsedFile) reportNonJob(f yamlField) {
	missing := missingJobKeys(f.val)
	hasCommandAndTargets := len(missing) == 0
	synonym, hasSynonym := findKeySynonym(f.val, "schedule") // a key such as "cron" or "when"
	hasNestedJob := slices.ContainsFunc(f.val.fields, func(child yamlField) bool {
		return child.val.kind == kindMap && hasScheduleOrDependency(child.val)
	})
	isNamedLikeTemplate := strings.HasPrefix(f.name, ".")

	switch {
	case hasNestedJob:
		p.warnf(f.key.pos(), f.name, "remove the indentation before the job names",
			"is not a job, and its contents are ignored: jobs belong at the top level of a file")
	case hasScheduleOrDependency(f.val):
		p.notef(f.key.pos(), f.name, "", "is not a job: %s missing (a template for anchors?)",
			joinNamesWithIsOrAre(missing))
	case hasCommandAndTargets && hasSynonym && canonicalKey(synonym.name) == "every":
		hint := "add a schedule, such as schedule: '0 3 * * sat'"
		if schedule := suggestSchedule(synonym.val.text); schedule != "" {
			hint = "write schedule: '" + schedule + "' instead"
		}
		p.warnf(synonym.key.pos(), joinPath(f.name, synonym.name), hint,
			"%s is not a job: every only filters the days of a schedule, and the schedule is missing", f.name)
	case hasCommandAndTargets && hasSynonym:
		p.warnf(synonym.key.pos(), joinPath(f.name, synonym.name), "write schedule: instead",
			"%s is not a job without a schedule: %s is not a known key", f.name, synonym.name)
	case hasCommandAndTargets && !isNamedLikeTemplate:
		p.warnf(f.key.pos(), f.name, "add the missing fields, or use schedule:",
			"is not a job and is ignored, as in the Python program: %s missing",
			joinNamesWithIsOrAre(missingKeys(f.val, requiredScheduleFields...)))
	case hasMaintenanceKey(f.val) && strings.HasPrefix(canonicalKey(f.name), "maint") && !f.val.isMergeSource:
		p.warnf(f.key.pos(), f.name, "write "+maintenanceKey, "is not a section, and puts nothing under maintenance")
	default:
		p.notef(f.key.pos(), f.name, "", "has no schedule and is not a job (a template for anchors?)")
	}
}

// joinNamesWithIsOrAre joins names into the start of a sentence, such as "x is" or "x, y and z are".
func joinNamesWithIsOrAre(names []string) string {
	if len(names) == 1 {
		return names[0] + " is"
	}
	return units.JoinWith(names, "and") + " are"
}
