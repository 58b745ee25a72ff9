package config

import (
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/units"
)

// maxProblemsPerKey limits the problems shown for one YAML key, such as a long list with many bad items. Errors,
// warnings and notes are counted separately.
const maxProblemsPerKey = 5

// similarProblemKey identifies a group of similar problems: those with the same file, YAML key and level. Problems
// about differences from the Python Saltpeter form separate groups. At most maxProblemsPerKey problems of a group are
// shown.
type similarProblemKey struct {
	file, path, level string
	python            bool
}

// similarProblemCount counts the similar problems at one YAML key, for the "N more problems" summary.
type similarProblemCount struct {
	total        int
	summaryIndex int // index in problemReport.problems of the "N more problems" entry
}

// suppressExcessProblem counts p, and reports whether the caller should drop it. Only the first maxProblemsPerKey
// similar problems at a YAML key are kept. One "N more problems" entry replaces the rest.
func (r *problemReport) suppressExcessProblem(p saltpeter.Problem) bool {
	if p.Path == "" {
		return false
	}
	key := similarProblemKey{p.File, p.Path, p.Level, p.Python}
	if i := strings.LastIndexByte(key.path, '['); i > 0 && strings.HasSuffix(key.path, "]") {
		key.path = key.path[:i]
	}
	if r.repeats == nil {
		r.repeats = make(map[similarProblemKey]similarProblemCount)
	}
	count := r.repeats[key]
	count.total++
	if count.total == maxProblemsPerKey+1 {
		count.summaryIndex = len(r.problems)
		p.Path = key.path
		p.Source = ""
		p.Hint = ""
		r.problems = append(r.problems, p)
	}
	r.repeats[key] = count
	if count.total <= maxProblemsPerKey {
		return false
	}
	r.problems[count.summaryIndex].Message = units.FormatCount(count.total-maxProblemsPerKey, "more problem") +
		" not shown"
	return true
}
