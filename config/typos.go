package config

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sets"
	"github.com/syscollective/saltpeter/internal/text/suggest"
)

// Unknown keys and entries are ignored, because existing files have them on purpose. But a misspelled word looks the
// same, and can switch off a job, a setting or maintenance. The active configuration distinguishes the two: ignored
// text is a typo if it describes something that is active now, and that the new files no longer have.

// activeConfig is the configuration that new files would replace.
type activeConfig struct {
	*model.Revision
	definition func(model.Digest) (*model.Job, bool)
	// removedJobs returns the written keys of the first active jobs that the files no longer have.
	removedJobs func() []map[string]json.RawMessage
}

// jobDigest returns the digest of the named job's definition, or false if there is no such job.
func (a *activeConfig) jobDigest(name string) (model.Digest, bool) {
	i, found := slices.BinarySearchFunc(a.Jobs, name,
		func(j model.JobDigest, name string) int { return strings.Compare(j.Name, name) })
	if !found {
		return model.Digest{}, false
	}
	return a.Jobs[i].Digest, true
}

// job returns the definition of an active job.
func (a *activeConfig) job(name string) (*model.Job, bool) {
	digest, _ := a.jobDigest(name)
	return a.definition(digest)
}

// removesJob reports whether the files no longer have an active job.
func (r *Result) removesJob(active *activeConfig, name string) bool {
	_, isActive := active.jobDigest(name)
	_, isDefined := r.targetsPos[name]
	return isActive && !isDefined
}

// writtenKeys returns the values in a mapping as the user wrote it. Storing a job escapes characters such as &, so they
// are always escaped here, and equal values have equal bytes.
func writtenKeys(written json.RawMessage) (values map[string]json.RawMessage) {
	var escaped bytes.Buffer
	json.HTMLEscape(&escaped, written)
	_ = json.Unmarshal(escaped.Bytes(), &values) // anything but a mapping has no keys
	return values
}

// suspectedTypo is ignored text that may be a mistake.
type suspectedTypo struct {
	problem          model.Diagnostic // the error to report if it is one
	switchesOff      func(active *activeConfig, files *Result) bool
	hidesMaintenance bool
}

// maxSuspectErrors limits the errors that CheckAgainst adds. Further misread text keeps its warnings.
const maxSuspectErrors = 1000

// CheckAgainst returns r with an error for each new piece of misread text, and for each ignored word that would switch
// off a part of the active configuration. definition looks up the active jobs. CheckAgainst returns r itself if there
// is no such error, and never modifies r.
func (r *Result) CheckAgainst(
	revision *model.Revision, definition func(model.Digest) (*model.Job, bool),
) *Result {
	if r.Digest != "" && r.Digest == revision.FilesDigest {
		return r
	}
	active := &activeConfig{Revision: revision, definition: definition}
	active.removedJobs = sync.OnceValue(func() []map[string]json.RawMessage { return r.findRemovedJobs(active) })

	// An error takes the place of the warnings at its position.
	checked := *r
	checked.suspects, checked.Diagnostics = nil, nil
	placeOf := func(p model.Diagnostic) problemDedupKey {
		return problemDedupKey{file: p.File, line: p.Line, col: p.Col}
	}
	reported := make(map[problemDedupKey]bool)
	for _, s := range r.suspects {
		message := problemDedupKey{message: s.problem.Message} // thousands of jobs may name the same channel
		isReported := reported[placeOf(s.problem)] || reported[message] || len(checked.Diagnostics) >= maxSuspectErrors
		if (isReported && !s.hidesMaintenance) || !s.switchesOff(active, r) {
			continue
		}
		checked.IsMaintenanceComplete = checked.IsMaintenanceComplete && !s.hidesMaintenance
		if !isReported {
			reported[placeOf(s.problem)] = true
			reported[message] = s.problem.Level == LevelError
			s.problem.Level = LevelError
			checked.Diagnostics = append(checked.Diagnostics, s.problem)
		}
	}
	if len(checked.Diagnostics) == 0 {
		return r
	}
	for _, p := range r.Diagnostics {
		if p.Level == LevelError || !reported[placeOf(p)] {
			checked.Diagnostics = append(checked.Diagnostics, p)
		}
	}
	sortDiagnostics(checked.Diagnostics)
	checked.updateCounts()
	return &checked
}

// maxRemovedJobs limits the search for lost names. A typo doesn't remove more jobs than that.
const maxRemovedJobs = 20

func (r *Result) findRemovedJobs(active *activeConfig) (removed []map[string]json.RawMessage) {
	for _, j := range active.Jobs {
		if !r.removesJob(active, j.Name) || len(removed) == maxRemovedJobs {
			continue
		}
		if job, ok := active.job(j.Name); ok && len(job.AsWritten) > 0 {
			removed = append(removed, writtenKeys(job.AsWritten))
		}
	}
	return removed
}

// suspect records a problem that becomes an error if isError returns true.
func (r *diagnosticReport) suspect(problem model.Diagnostic, isError func(*activeConfig, *Result) bool) {
	r.suspects = append(r.suspects, suspectedTypo{problem: problem, switchesOff: isError})
}

// suspectTypo records ignored text at pos, which becomes an error if switchesOff returns true.
func (r *diagnosticReport) suspectTypo(
	pos sourcePosition, path, hint, message string, switchesOff func(*activeConfig, *Result) bool,
) {
	r.suspect(newDiagnostic(LevelError, pos.redacted(), path, hint, replaceUnprintable(message)), switchesOff)
}

// suspectBlankFile records that a file has neither keys nor comments, as after a template that has failed.
func (r *diagnosticReport) suspectBlankFile(src *sourceFile) {
	if slices.ContainsFunc(src.lines, func(line string) bool { return strings.Contains(line, "#") }) {
		return
	}
	name := src.name
	r.suspectTypo(sourcePosition{src: src}, "", "to remove its jobs, delete the file, or write a comment into it",
		name+" is blank, as if writing it had failed",
		func(active *activeConfig, _ *Result) bool { return slices.Contains(active.Files, name) })
	r.suspects[len(r.suspects)-1].hidesMaintenance = true
}

// jobDefiningKeys lists the keys that decide whether a top-level entry is a job.
var jobDefiningKeys = append([]string{"schedule", "after", "after_failure", "command", "function", "targets"},
	requiredScheduleFields...)

// suspectMisspelledJob looks for a misspelled key that keeps the top-level entry f from being a job.
func (r *diagnosticReport) suspectMisspelledJob(f yamlField) {
	missing := missingKeys(f.val, jobDefiningKeys...)
	for _, field := range f.val.fields {
		intended := intendedKey(field.name, missing)
		if jobKeySet()[field.name] || !slices.Contains(missing, intended) {
			continue
		}
		r.suspectTypo(field.key.pos(), joinPath(f.name, field.name),
			"write "+intended+"; to stop the job, write schedule: never or delete it",
			"would remove the active job "+f.name+": "+field.name+" is not a key of a job",
			func(active *activeConfig, files *Result) bool { return files.removesJob(active, f.name) })

		// The Python Saltpeter's jobs have no "schedule", so a new entry with a word for it is meant to run.
		isTemplate := f.hasDisablingPrefix() || f.val.isMergeSource || field.hasDisablingPrefix()
		if !isTemplate && len(missingJobKeys(f.val)) == 0 && !slices.Contains(requiredScheduleFields, intended) &&
			len(missingKeys(f.val, requiredScheduleFields...)) == len(requiredScheduleFields) {
			r.markMisreadEntry(newDiagnostic(LevelWarning, field.key.pos(), joinPath(f.name, field.name),
				"write "+intended+"; to keep the entry without a job, begin its name with a dot",
				replaceUnprintable(f.name+" would never run: "+field.name+" is not a key of a job")))
		}
		return
	}
}

// suspectMisspelledKey records that a job ignores its key f, although f resembles the key intended. That is a typo if f
// is new, and the job's value for intended is no longer the active one.
func (r jobReader) suspectMisspelledKey(f yamlField, intended string) {
	if intended == "" || f.hasDisablingPrefix() {
		return
	}
	job := r.job
	r.suspectTypo(f.key.pos(), r.keyPath(f.name), "write "+intended+"; to drop the key, delete it",
		"would take "+intended+" from the active job "+job.Name+": "+f.name+" is not a key of a job",
		func(active *activeConfig, _ *Result) bool {
			activeJob, isActive := active.job(job.Name)
			if !isActive {
				return false
			}
			before, after := writtenKeys(activeJob.AsWritten), writtenKeys(job.AsWritten)
			return before[f.name] == nil && before[intended] != nil && !bytes.Equal(before[intended], after[intended])
		})
}

// suspectLostName records that a job may consist of two entries, because it repeats a key or is also a template. If it
// has just gained all the keys of a job that is gone, the line with that job's name was lost.
func (r jobReader) suspectLostName() {
	job, repeatsKey := r.job, r.mapping.repeatsKey
	if !repeatsKey && !r.mapping.isMergeSource {
		return
	}
	r.suspectTypo(r.mapping.pos(), job.Name, "restore that job's name; to remove a job, delete all its lines",
		"would remove an active job, and add its keys to "+job.Name,
		func(active *activeConfig, _ *Result) bool {
			var before json.RawMessage
			if activeJob, isActive := active.job(job.Name); isActive {
				before = activeJob.AsWritten
			}
			return slices.ContainsFunc(active.removedJobs(), func(removed map[string]json.RawMessage) bool {
				isRenamed := len(writtenKeys(job.AsWritten)) == len(removed) &&
					(!repeatsKey || len(active.removedJobs()) == 1)
				return hasAllKeys(job.AsWritten, removed) && !hasAllKeys(before, removed) &&
					(before != nil || !isRenamed)
			})
		})
}

// hasAllKeys reports whether a stored mapping has all the given keys, with the same values.
func hasAllKeys(written json.RawMessage, keys map[string]json.RawMessage) bool {
	values := writtenKeys(written)
	for key, value := range keys {
		if !bytes.Equal(values[key], value) {
			return false
		}
	}
	return true
}

// suspectIndentedJob records that a job ignores its key f. If f is new, and an active job of that name is gone, then
// that job was indented by mistake.
func (r jobReader) suspectIndentedJob(f yamlField) {
	job, hasKeys := r.job, f.val.kind == kindMap
	r.suspectTypo(f.key.pos(), r.keyPath(f.name), "write its name at the left margin; to remove it, delete its lines",
		"would remove the active job "+f.name+": it is indented under "+job.Name,
		func(active *activeConfig, files *Result) bool {
			if !files.removesJob(active, f.name) {
				return false
			}
			if activeJob, isActive := active.job(job.Name); isActive {
				return writtenKeys(activeJob.AsWritten)[f.name] == nil
			}
			return hasKeys // a renamed job may have had any other key before
		})
}

// suspectMisspelledName records that the name in f is no job or group. That is a typo if the name has replaced a
// similar one in a list. names returns that list for a configuration.
func (r *mapReader) suspectMisspelledName(
	f yamlField, name, effect string, names func(*model.Settings, model.FileMaintenance) []string,
) {
	r.suspectTypo(f.pos(), r.keyPath(f.name), "correct the name, or delete it", effect+": "+name+" is unknown",
		func(active *activeConfig, files *Result) bool {
			before := names(&active.Settings, active.Maintenance)
			after := sets.Of(names(&files.Settings, files.Maintenance))
			dropped := slices.DeleteFunc(slices.Clone(before), func(name string) bool { return after[name] })
			return len(suggest.Nearest(name, dropped)) > 0 && !slices.Contains(before, name)
		})
}

func namesUnderMaintenance(_ *model.Settings, m model.FileMaintenance) []string {
	return slices.Concat(m.Groups, m.Jobs)
}

func groupsWithOwnChannels(s *model.Settings, _ model.FileMaintenance) []string {
	return slices.Collect(maps.Keys(writtenKeys(writtenKeys(s.AsWritten)["notify"])))
}

// suspectMaintenance records that f is ignored, although it may be meant as saltpeter_maintenance.
func (r *diagnosticReport) suspectMaintenance(f yamlField) {
	if !hasMaintenanceKey(f.val) {
		return
	}
	ignored, _ := readMaintenance(new(diagnosticReport), []yamlField{f}, validMaintenanceNames{})
	r.suspectTypo(f.key.pos(), f.name, "write "+maintenanceKey+" at the left margin; to end the maintenance, delete it",
		"would end active maintenance: "+f.name+" is ignored here",
		func(active *activeConfig, files *Result) bool {
			before, after := active.Maintenance, files.Maintenance
			return (ignored.Global && before.Global && !after.Global) ||
				dropsAny(ignored.Machines, before.Machines, after.Machines) ||
				dropsAny(ignored.Groups, before.Groups, after.Groups) ||
				dropsAny(ignored.Jobs, before.Jobs, after.Jobs)
		})
	r.suspects[len(r.suspects)-1].hidesMaintenance = true
}

// dropsAny reports whether one of the names is in before, but not in after. Those two lists must be sorted.
func dropsAny(names, before, after []string) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		_, wasListed := slices.BinarySearch(before, name)
		_, isListed := slices.BinarySearch(after, name)
		return wasListed && !isListed
	})
}

// suspectSetting records that f is ignored, although it may be meant as the setting intended.
func (r *diagnosticReport) suspectSetting(f yamlField, path, intended string) {
	if f.hasDisablingPrefix() {
		return
	}
	hasSetting := func(s *model.Settings) bool {
		var written map[string]any
		return json.Unmarshal(s.AsWritten, &written) == nil && written[intended] != nil
	}
	r.suspectTypo(f.key.pos(), path, "write "+intended+" in "+configKey+"; to drop the setting, delete this key",
		"would drop the active setting "+intended+": "+path+" is ignored",
		func(active *activeConfig, files *Result) bool {
			return hasSetting(&active.Settings) && !hasSetting(&files.Settings)
		})
}

// hasDisablingPrefix reports whether f is switched off on purpose, as in _notify or .notify.
func (f yamlField) hasDisablingPrefix() bool { return strings.IndexAny(f.name, "._") == 0 }

// suspectMissingChannel records that f names a channel while the files define none.
func (r *mapReader) suspectMissingChannel(f yamlField, name string) {
	r.suspectTypo(f.pos(), r.keyPath(f.name), "restore "+notifyKey+"; to notify nobody, delete the name too",
		"would stop notifications: the active channel "+name+" is no longer in "+notifyKey,
		func(active *activeConfig, _ *Result) bool {
			hasName := func(c model.Channel) bool { return c.Name == name }
			return slices.ContainsFunc(active.Settings.Channels, hasName)
		})
}
