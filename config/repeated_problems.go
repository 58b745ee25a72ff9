package config

import (
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// maxDiagnosticsPerKey limits the problems shown for one YAML key, such as a long list with many bad items. Errors,
// warnings and notes are counted separately.
const maxDiagnosticsPerKey = 5

// similarDiagnosticKey identifies a group of similar problems, such as the errors in the items of one list. Only the
// first few problems of each group are shown.
type similarDiagnosticKey struct {
	file, path, level string
	python            bool // the problems only point out differences from the Python Saltpeter
	ignored           bool
}

// similarDiagnosticCount counts the problems in one group of similar problems.
type similarDiagnosticCount struct {
	total        int // includes the problems that are not shown
	summaryIndex int // index in diagnosticReport.problems of the "N more problems" entry
}

// suppressExcessDiagnostic reports whether the caller should drop the given problem. A report keeps at most
// maxDiagnosticsPerKey similar problems for each YAML key. This method summarizes the rest in a single "N more
// problems" entry.
func (r *diagnosticReport) suppressExcessDiagnostic(p model.Diagnostic) bool {
	if p.Path == "" {
		return false // the problem is not at a YAML key
	}

	key := similarDiagnosticKey{
		file: p.File, path: trimListIndex(p.Path), level: p.Level, python: p.IsPythonDifference, ignored: p.HasNoEffect,
	}
	if r.repeats == nil {
		r.repeats = make(map[similarDiagnosticKey]similarDiagnosticCount)
	}
	count := r.repeats[key]
	count.total++
	excess := count.total - maxDiagnosticsPerKey

	// The first problem over the limit becomes the "N more problems" entry.
	if excess == 1 {
		summary := p
		summary.Path = key.path
		summary.Source = ""
		summary.Hint = ""
		count.summaryIndex = len(r.problems)
		r.problems = append(r.problems, summary)
	}
	r.repeats[key] = count

	if excess <= 0 {
		return false
	}
	r.problems[count.summaryIndex].Message = units.FormatCount(excess, "more problem") + " not shown"
	return true
}

// trimListIndex removes the list index from the end of a key's path. For example, it turns "backup.targets[3]" into
// "backup.targets".
func trimListIndex(path string) string {
	bracket := strings.LastIndexByte(path, '[')
	if bracket > 0 && strings.HasSuffix(path, "]") {
		return path[:bracket]
	}
	return path
}
