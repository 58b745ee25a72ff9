package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/suggest"
	"github.com/syscollective/saltpeter/internal/units"
)

// The values of [saltpeter.Problem.Level].
const (
	LevelError   = "error"   // the configuration can't be activated
	LevelWarning = "warning" // the configuration works, but probably not as intended
	LevelNote    = "note"    // for information only
)

// report collects the problems found in configuration files. If several jobs share a line through a YAML anchor, a
// problem in that line is reported only once.
type report struct {
	problems        []saltpeter.Problem
	seen            map[problemIdentity]bool
	repeats         map[problemGroupKey]problemGroupCount
	errorCount      int  // includes duplicate and suppressed errors
	suggestionCount int  // number of "did you mean" searches so far
	isLegacy        bool // the files appear to be written for the Python Saltpeter
}

type problemIdentity struct {
	file      string
	line, col int
	message   string
}

// maxSuggestions limits the "did you mean" searches of one report, because each search scans all names.
const maxSuggestions = 20

// didYouMean returns a hint that suggests the keys of candidates that resemble name. It returns "" if there are none,
// or if the report has used up its maxSuggestions searches.
func didYouMean[V any](r *report, name string, candidates map[string]V) string {
	r.suggestionCount++
	if r.suggestionCount > maxSuggestions {
		return ""
	}
	return suggest.DidYouMean(name, slices.Collect(maps.Keys(candidates)))
}

// maxSuggestionCandidates is the maximum number of known names that didYouMeanInJob searches.
const maxSuggestionCandidates = 200

// didYouMeanInJob is like didYouMean, but returns "" if there are more than maxSuggestionCandidates names to search.
// This extra limit is needed because each job has its own report, and so its own allowance of searches.
func didYouMeanInJob[V any](r *report, name string, known map[string]V) string {
	if len(known) > maxSuggestionCandidates {
		return ""
	}
	return didYouMean(r, name, known)
}

// add adds a problem at pos, whose length may be zero.
func (r *report) add(level string, pos position, path, hint, message string) {
	r.addProblem(newProblem(level, pos, path, hint, message, false))
}

func newProblem(level string, pos position, path, hint, message string, python bool) saltpeter.Problem {
	problem := saltpeter.Problem{
		Line:    pos.line,
		Col:     pos.col,
		Len:     pos.length,
		Path:    path,
		Level:   level,
		Message: message,
		Hint:    hint,
		Source:  pos.sourceLine(),
		Python:  python,
	}
	if pos.src != nil {
		problem.File = pos.src.name
	}
	return problem
}

func (r *report) addProblem(p saltpeter.Problem) {
	if p.Level == LevelError {
		r.errorCount++
	}
	if !r.seen[problemIdentity{p.File, p.Line, p.Col, p.Message}] && !r.suppressExcessProblem(p) {
		r.appendOnce(p)
	}
}

// appendOnce appends a problem unless the report already has the same message at the same position.
func (r *report) appendOnce(p saltpeter.Problem) {
	key := problemIdentity{p.File, p.Line, p.Col, p.Message}
	if r.seen[key] {
		return
	}
	if r.seen == nil {
		r.seen = make(map[problemIdentity]bool)
	}
	r.seen[key] = true
	r.problems = append(r.problems, p)
}

// merge adds the problems of another report to r.
func (r *report) merge(other *report) {
	for _, p := range other.problems {
		r.appendOnce(p)
	}
	r.errorCount += other.errorCount
	r.isLegacy = r.isLegacy || other.isLegacy
}

// errorf adds an error. The hint may be empty.
func (r *report) errorf(pos position, path, hint, format string, args ...any) {
	r.add(LevelError, pos, path, hint, fmt.Sprintf(format, args...))
}

func (r *report) warnf(pos position, path, hint, format string, args ...any) {
	r.add(LevelWarning, pos, path, hint, fmt.Sprintf(format, args...))
}

// legacyNotef adds a note about a difference from the Python Saltpeter. If the files turn out to be written for the
// Python Saltpeter, promoteLegacyNotes later makes the note a warning.
func (r *report) legacyNotef(pos position, path, hint, format string, args ...any) {
	r.addProblem(newProblem(LevelNote, pos, path, hint, fmt.Sprintf(format, args...), true))
}

// warnUnchangedBehaviorf adds a warning about behavior that was the same in the Python Saltpeter.
func (r *report) warnUnchangedBehaviorf(pos position, path, hint, format string, args ...any) {
	problem := newProblem(LevelWarning, pos, path, hint, fmt.Sprintf(format, args...), false)
	problem.Always = true
	r.addProblem(problem)
}

// promoteLegacyNotes turns the notes from legacyNotef into warnings if the files were written for the Python Saltpeter.
func (r *report) promoteLegacyNotes() {
	for i := range r.problems {
		if r.problems[i].Python && r.isLegacy {
			r.problems[i].Level = LevelWarning
		}
	}
}

func (r *report) notef(pos position, path, hint, format string, args ...any) {
	r.add(LevelNote, pos, path, hint, fmt.Sprintf(format, args...))
}

// CondenseProblems returns the problems that a running node should report. It drops the notes about differences from
// the Python Saltpeter, because only a configuration check shows those. Warnings and notes that differ only in position
// are merged into one, with a count.
func CondenseProblems(problems []saltpeter.Problem) []saltpeter.Problem {
	condensed := []saltpeter.Problem{}
	indexByKey := map[saltpeter.Problem]int{}
	duplicates := map[int]int{}
	for _, p := range problems {
		key := saltpeter.Problem{Level: p.Level, Message: p.Message, Hint: p.Hint}
		index, known := indexByKey[key]
		if p.Python {
			continue
		}
		if known && p.Level != LevelError {
			duplicates[index]++
			continue
		}
		indexByKey[key] = len(condensed)
		condensed = append(condensed, p)
	}
	for index, n := range duplicates {
		condensed[index].Message += "; the same in " + units.Count(n, "more place")
	}
	return condensed
}

// countProblemsAtLevel returns the number of problems with the given level.
func countProblemsAtLevel(problems []saltpeter.Problem, level string) int {
	n := 0
	for _, p := range problems {
		if p.Level == level {
			n++
		}
	}
	return n
}

// sortProblems sorts problems by file, line and column.
func sortProblems(problems []saltpeter.Problem) {
	slices.SortStableFunc(problems, func(a, b saltpeter.Problem) int {
		return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Line, b.Line), cmp.Compare(a.Col, b.Col))
	})
}
