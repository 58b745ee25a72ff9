package config

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// Text that makes a job do something else than it says is misread. It is an error, unless the active job already has
// it. Only a node knows that, so the readers report a warning, and Result.CheckAgainst turns it into an error.

// textOwner is the job, or the settings, to which the keys of a mapping belong.
type textOwner struct {
	path     string           // the job's name, or configKey
	written  *json.RawMessage // a preview masks a job before it compares
	isPython bool             // the job has the Python Saltpeter's format
}

// hasNewText reports whether one of the keys has another value than in the active configuration. A key may be a path,
// such as env.HOME.
func (o *textOwner) hasNewText(active *activeConfig, keys []string) bool {
	if active.Number == 0 {
		return false // a new cluster's first files
	}
	before := active.Settings.AsWritten
	if o.path != configKey {
		job, isActive := active.job(o.path)
		if !isActive {
			return !o.isPython
		}
		before = job.AsWritten
	}
	return slices.ContainsFunc(keys, func(key string) bool {
		return !bytes.Equal(writtenValue(before, key), writtenValue(*o.written, key))
	})
}

func writtenValue(written json.RawMessage, path string) json.RawMessage {
	values := writtenKeys(written)
	if key, rest, isNested := strings.Cut(path, "."); isNested && values[path] == nil {
		return writtenValue(values[key], rest)
	}
	return values[trimListIndex(path)]
}

// markMisread records that a warning is about misread text. That text is the value at the warning's path, together with
// any other keys of the job that cause the problem.
func (r *mapReader) markMisread(warning model.Diagnostic, otherKeys ...string) {
	if owner := r.owner; owner != nil {
		keys := append([]string{strings.TrimPrefix(warning.Path, owner.path+".")}, otherKeys...)
		r.suspect(warning, func(active *activeConfig, _ *Result) bool { return owner.hasNewText(active, keys) })
	}
}

// markMisreadEntry is like markMisread, for a top-level entry that is ignored. Nothing of it is stored, so it is an
// error in any edit.
func (r *diagnosticReport) markMisreadEntry(warning model.Diagnostic) {
	r.suspect(warning, func(active *activeConfig, _ *Result) bool { return active.Number > 0 })
}

// descriptiveKeys lists the keys of a job that don't decide what runs, or who is notified.
var descriptiveKeys = []string{
	"description", "group", "utc", "start", "soft_timeout", "wrapper_loglevel", "wrapper_logdir",
}

func hasEffect(key string) bool { return jobKeySet()[key] && !slices.Contains(descriptiveKeys, key) }

// unrepeatableKeys lists the keys that say what runs, where and when. The last of two timeouts may well be meant.
var unrepeatableKeys = slices.Concat(jobDefiningKeys, []string{
	"user", "env", "secrets", "parameters", "limits", "except", "uses", "reboot", "if", "check",
})

// checkLostValues reports the known keys whose value is missing, as after a template's empty variable, or replaced.
func (r *mapReader) checkLostValues() {
	r.warnEmptyKeys()
	for _, f := range r.mapping.fields {
		if !slices.Contains(r.used, f.name) {
			continue
		}
		if f.val.text == "None" {
			hint, effect := "write a value, or leave the key out", ""
			if strings.HasSuffix(f.name, "timeout") {
				hint, effect = "write a duration, or 0 for no limit", ": there is no limit"
			}
			warning := r.warn(f, hint, "is None, which Jinja writes for an empty variable%s", effect)
			if hasEffect(f.name) {
				r.markMisread(warning)
			}
		}
		isReplaced := f.firstVal != nil && !f.firstVal.isEmptyOrFalse() && slices.Contains(unrepeatableKeys, f.name)
		if isReplaced && (f.firstVal.sizeUpTo(maxReadableSize) > maxReadableSize ||
			!bytes.Equal(f.firstVal.toJSON(), f.val.toJSON())) {
			r.markMisread(newDiagnostic(LevelWarning, f.key.pos().redacted(), r.keyPath(f.name),
				"keep one of them; if the second belongs to another job, restore that job's name above",
				"is written twice, so the first value is lost"))
		}
	}
}

// CheckWithoutCluster returns r as it is without a cluster to compare with: all misread text is an error, except in the
// Python Saltpeter's format. It also has the [Result.RunnerNotes].
func (r *Result) CheckWithoutCluster() *Result {
	unknown := &model.Revision{Number: 1}
	if !r.isLegacy {
		unknown.Files = r.Files
	}
	checked := *r.CheckAgainst(unknown, func(model.Digest) (*model.Job, bool) { return nil, false })
	checked.Diagnostics = slices.Concat(checked.Diagnostics, r.RunnerNotes)
	sortDiagnostics(checked.Diagnostics)
	checked.updateCounts()
	return &checked
}
