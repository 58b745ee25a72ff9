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

// Levels of a saltpeter.Problem.
const (
	LevelError   = "error"   // the configuration does not go into force
	LevelWarning = "warning" // it does, but probably not as meant
	LevelNote    = "note"    // worth knowing
)

// report gathers problems. A line that several jobs share by an anchor is reported once.
type report struct {
	problems []saltpeter.Problem
	seen     map[seenKey]bool
	repeats  map[repeatKey]repeatCount
	errors   int  // all that were found, repeated ones included
	guessed  int  // missing names for which a near one was looked up
	former   bool // the files have what the Python program's had
}

type seenKey struct {
	file      string
	line, col int
	message   string
}

// maxGuessed bounds the missing names for which a near one is looked up: each time all names are looked at.
const maxGuessed = 20

// didYouMean suggests names in place of one that is missing. It is empty if none is near, and once there were many.
func didYouMean[V any](r *report, name string, known map[string]V) string {
	if r.guessed++; r.guessed > maxGuessed {
		return ""
	}
	return suggest.Question(name, slices.Collect(maps.Keys(known)))
}

// maxSuggestible is the most names among which each job may search for a near one.
const maxSuggestible = 200

// didYouMeanInJob is didYouMean for a job's own report. Every job may search, so the number of names is limited too.
func didYouMeanInJob[V any](r *report, name string, known map[string]V) string {
	if len(known) > maxSuggestible {
		return ""
	}
	return didYouMean(r, name, known)
}

// add adds a problem at a place; p.length may be zero.
func (r *report) add(level string, p place, path, hint, message string) {
	r.addProblem(problemAt(level, p, path, hint, message, false))
}

func problemAt(level string, p place, path, hint, message string, python bool) saltpeter.Problem {
	problem := saltpeter.Problem{Line: p.line, Col: p.col, Len: p.length, Path: path, Level: level, Message: message, Hint: hint, Source: p.shown(), Python: python}
	if p.src != nil {
		problem.File = p.src.name
	}
	return problem
}

func (r *report) addProblem(p saltpeter.Problem) {
	if p.Level == LevelError {
		r.errors++
	}
	if !r.seen[seenKey{p.File, p.Line, p.Col, p.Message}] && !r.summarize(p) {
		r.appendOnce(p)
	}
}

// appendOnce appends a problem unless the report has the same message at the same place.
func (r *report) appendOnce(p saltpeter.Problem) {
	key := seenKey{p.File, p.Line, p.Col, p.Message}
	if r.seen[key] {
		return
	}
	if r.seen == nil {
		r.seen = make(map[seenKey]bool)
	}
	r.seen[key] = true
	r.problems = append(r.problems, p)
}

// merge adds what another has gathered.
func (r *report) merge(other *report) {
	for _, p := range other.problems {
		r.appendOnce(p)
	}
	r.errors += other.errors
	r.former = r.former || other.former
}

// errorf adds an error; hint may be empty.
func (r *report) errorf(p place, path, hint, format string, args ...any) {
	r.add(LevelError, p, path, hint, fmt.Sprintf(format, args...))
}

func (r *report) warnf(p place, path, hint, format string, args ...any) {
	r.add(LevelWarning, p, path, hint, fmt.Sprintf(format, args...))
}

// pythonf tells what the Python program did otherwise: a note, and a warning in files that come from there.
func (r *report) pythonf(p place, path, hint, format string, args ...any) {
	r.addProblem(problemAt(LevelNote, p, path, hint, fmt.Sprintf(format, args...), true))
}

// alwaysf adds a warning of what was the same under the Python program.
func (r *report) alwaysf(p place, path, hint, format string, args ...any) {
	problem := problemAt(LevelWarning, p, path, hint, fmt.Sprintf(format, args...), false)
	problem.Always = true
	r.addProblem(problem)
}

// settle gives what is told of the Python program its level.
func (r *report) settle() {
	for i := range r.problems {
		if r.problems[i].Python && r.former {
			r.problems[i].Level = LevelWarning
		}
	}
}

func (r *report) notef(p place, path, hint, format string, args ...any) {
	r.add(LevelNote, p, path, hint, fmt.Sprintf(format, args...))
}

// News gives the problems that a running node reports. What the Python program did otherwise is left to those who check the files, and warnings that
// differ only in their places are one, which says how many they are.
func News(problems []saltpeter.Problem) []saltpeter.Problem {
	news, first, more := []saltpeter.Problem{}, map[saltpeter.Problem]int{}, map[int]int{}
	for _, p := range problems {
		same := saltpeter.Problem{Level: p.Level, Message: p.Message, Hint: p.Hint}
		at, known := first[same]
		switch {
		case p.Python:
		case known && p.Level != LevelError:
			more[at]++
		default:
			first[same] = len(news)
			news = append(news, p)
		}
	}
	for at, n := range more {
		news[at].Message += "; the same in " + units.Count(n, "more place")
	}
	return news
}

// count gives the number of problems of one level.
func count(problems []saltpeter.Problem, level string) int {
	n := 0
	for _, p := range problems {
		if p.Level == level {
			n++
		}
	}
	return n
}

// sortProblems brings them into the order of the files.
func sortProblems(problems []saltpeter.Problem) {
	slices.SortStableFunc(problems, func(a, b saltpeter.Problem) int {
		return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Line, b.Line), cmp.Compare(a.Col, b.Col))
	})
}
