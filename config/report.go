package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/suggest"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// The values of [model.Diagnostic.Level].
const (
	// LevelError marks a problem that prevents the configuration from being activated.
	LevelError = "error"
	// LevelWarning marks something that works, but probably not as the user intended.
	LevelWarning = "warning"
	// LevelNote marks a remark that is for information only.
	LevelNote = "note"
)

// diagnosticReport collects the problems found in configuration files. A problem is reported only once, even if several
// jobs share its line through a YAML anchor.
type diagnosticReport struct {
	problems []model.Diagnostic
	seen     map[problemDedupKey]bool                        // the problems added so far, for detecting duplicates
	repeats  map[similarDiagnosticKey]similarDiagnosticCount // the number of problems at each YAML key
	suspects []suspectedTypo
	// runnerNotes is for [Result.RunnerNotes].
	runnerNotes []model.Diagnostic

	errorCount      int // includes duplicate and suppressed errors
	suggestionCount int // number of "did you mean" searches so far
	// the files seem to be written for this program's predecessor, the Python Saltpeter
	isLegacy    bool
	done        <-chan struct{} // closed when the result is no longer needed; may be nil
	isUntrusted bool            // the files must not make this host look up a path or a name
	usage       untrustedUsage
}

// problemDedupKey holds the parts of a problem that must be equal for it to count as a duplicate.
type problemDedupKey struct {
	file      string
	line, col int
	message   string
}

// errorf adds an error at pos. path names the YAML key, such as "backup.targets", and hint suggests a fix. Both may be
// empty.
func (r *diagnosticReport) errorf(pos sourcePosition, path, hint, format string, args ...any) model.Diagnostic {
	return r.addDiagnosticAt(LevelError, pos, path, hint, fmt.Sprintf(format, args...))
}

// warnf adds a warning. Like the other methods that warn, it returns the warning for [mapReader.markMisread].
func (r *diagnosticReport) warnf(pos sourcePosition, path, hint, format string, args ...any) model.Diagnostic {
	return r.addDiagnosticAt(LevelWarning, pos, path, hint, fmt.Sprintf(format, args...))
}

// warnIgnoredf adds a warning about text that has no effect. A strict check fails on it.
func (r *diagnosticReport) warnIgnoredf(pos sourcePosition, path, hint, format string, args ...any) model.Diagnostic {
	problem := newDiagnostic(LevelWarning, pos, path, hint, fmt.Sprintf(format, args...))
	problem.HasNoEffect = true
	r.addDiagnostic(problem)
	return problem
}

func (r *diagnosticReport) notef(pos sourcePosition, path, hint, format string, args ...any) {
	r.addDiagnosticAt(LevelNote, pos, path, hint, fmt.Sprintf(format, args...))
}

// noteLegacyDifferencef adds a note about behavior that differs from the Python Saltpeter. The note becomes
// a warning if the files turn out to be written for that program.
func (r *diagnosticReport) noteLegacyDifferencef(pos sourcePosition, path, hint, format string, args ...any) {
	problem := newDiagnostic(LevelNote, pos, path, hint, fmt.Sprintf(format, args...))
	problem.IsPythonDifference = true // only points out a difference from the Python Saltpeter
	r.addDiagnostic(problem)
}

// promoteLegacyNotesToWarnings turns the notes about differences from the Python Saltpeter into warnings,
// if the files were written for that program.
func (r *diagnosticReport) promoteLegacyNotesToWarnings() {
	for i := range r.problems {
		if r.problems[i].IsPythonDifference && r.isLegacy {
			r.problems[i].Level = LevelWarning
		}
	}
}

// warnPreexistingIssuef adds a warning about a problem that the job would also have in the Python
// Saltpeter. Users who migrate from that program can then tell that the problem is not new.
func (r *diagnosticReport) warnPreexistingIssuef(
	pos sourcePosition, path, hint, format string, args ...any,
) model.Diagnostic {
	problem := newDiagnostic(LevelWarning, pos, path, hint, fmt.Sprintf(format, args...))
	problem.AlsoInPython = true // the problem is not new
	r.addDiagnostic(problem)
	return problem
}

// addDiagnosticAt adds a problem of the given level at pos. The path argument is the dotted path of the YAML key, such
// as "backup.targets".
func (r *diagnosticReport) addDiagnosticAt(
	level string, pos sourcePosition, path, hint, message string,
) model.Diagnostic {
	problem := newDiagnostic(level, pos, path, hint, message)
	r.addDiagnostic(problem)
	return problem
}

func newDiagnostic(level string, pos sourcePosition, path, hint, message string) model.Diagnostic {
	problem := model.Diagnostic{
		Line:    pos.line,
		Col:     pos.col,
		Len:     pos.length,
		Path:    path,
		Level:   level,
		Message: message,
		Hint:    hint,
		Source:  pos.sourceLine(),
	}
	if pos.src != nil {
		problem.File = pos.src.name
	}
	return problem
}

// addDiagnostic adds p to the report, unless p is a duplicate or its YAML key already has too many problems. If p is an
// error, the error count goes up even when p is left out.
func (r *diagnosticReport) addDiagnostic(p model.Diagnostic) {
	if p.Level == LevelError {
		r.errorCount++
	}
	// Check for a duplicate first, so that it doesn't count toward the limit of its YAML key.
	isDuplicate := r.seen[problemDedupKey{p.File, p.Line, p.Col, p.Message}]
	if isDuplicate || r.isFullFor(&p) {
		return
	}
	if r.suppressExcessDiagnostic(p) {
		return
	}
	r.appendOnce(p)
}

// appendOnce appends a problem unless the report already has the same message at the same position.
func (r *diagnosticReport) appendOnce(p model.Diagnostic) {
	key := problemDedupKey{p.File, p.Line, p.Col, p.Message}
	if r.seen[key] || !r.admitDiagnostic(&p) {
		return
	}
	if r.seen == nil {
		r.seen = make(map[problemDedupKey]bool)
	}
	r.seen[key] = true
	r.problems = append(r.problems, p)
}

// merge adds the problems of another report to r.
func (r *diagnosticReport) merge(other *diagnosticReport) {
	for _, p := range other.problems {
		r.appendOnce(p)
	}
	r.suspects = append(r.suspects, other.suspects...)
	r.runnerNotes = append(r.runnerNotes, other.runnerNotes...)
	r.errorCount += other.errorCount
	r.usage.errors = max(r.usage.errors, other.usage.errors) // if the other has stopped reading, so must r
	r.isLegacy = r.isLegacy || other.isLegacy
}

// maxSuggestions limits how often one report searches for a "did you mean" hint, because each search scans all known
// names.
const maxSuggestions = 20

// didYouMean returns a "did you mean" hint that lists the candidates similar to name. It returns "" if none is similar,
// or after maxSuggestions calls for the same report.
func didYouMean[V any](r *diagnosticReport, name string, candidates map[string]V) string {
	r.suggestionCount++
	if r.suggestionCount > maxSuggestions {
		return ""
	}
	return suggest.DidYouMean(name, slices.Collect(maps.Keys(candidates)))
}

// maxSuggestionCandidates is the maximum number of known names that didYouMeanIfFewNames searches.
const maxSuggestionCandidates = 200

// didYouMeanIfFewNames is like didYouMean, but returns "" if there are too many known names to search quickly.
//
// Use it when parsing a job. Each job has its own diagnosticReport, so didYouMean's per-report limit on work is not
// enough when there are thousands of jobs.
func didYouMeanIfFewNames[V any](r *diagnosticReport, name string, known map[string]V) string {
	if len(known) > maxSuggestionCandidates {
		return ""
	}
	return didYouMean(r, name, known)
}

// CondenseDiagnostics shortens a list of problems for a running node to report:
//   - Warnings and notes that differ only in their position become one entry, with a count.
//   - Problems that only point out a difference from the Python Saltpeter are dropped. A configuration
//     check still shows them.
func CondenseDiagnostics(problems []model.Diagnostic) []model.Diagnostic {
	condensed := []model.Diagnostic{}
	indexByText := map[model.Diagnostic]int{} // index in condensed, by level, message and hint
	duplicatesByIndex := map[int]int{}        // number of problems merged into each entry of condensed
	for _, p := range problems {
		if p.IsPythonDifference {
			continue
		}
		text := model.Diagnostic{Level: p.Level, Message: p.Message, Hint: p.Hint}
		index, isDuplicate := indexByText[text]
		if isDuplicate && p.Level != LevelError {
			duplicatesByIndex[index]++
			continue
		}
		indexByText[text] = len(condensed)
		condensed = append(condensed, p)
	}

	for index, n := range duplicatesByIndex {
		condensed[index].Message += "; the same in " + units.FormatCount(n, "more place")
	}
	return condensed
}

// countDiagnosticsAtLevel returns the number of problems with the given level.
func countDiagnosticsAtLevel(problems []model.Diagnostic, level string) int {
	n := 0
	for _, p := range problems {
		if p.Level == level {
			n++
		}
	}
	return n
}

// sortDiagnostics sorts problems by file, line and column.
func sortDiagnostics(problems []model.Diagnostic) {
	slices.SortStableFunc(problems, func(a, b model.Diagnostic) int {
		return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Line, b.Line), cmp.Compare(a.Col, b.Col))
	})
}
