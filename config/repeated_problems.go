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
		return false // the problem is not at a YAML key
	}

	key := similarProblemKey{file: p.File, path: trimListIndex(p.Path), level: p.Level, python: p.Python}
	if r.repeats == nil {
		r.repeats = make(map[similarProblemKey]similarProblemCount)
	}
	count := r.repeats[key]
	count.total++
	excess := count.total - maxProblemsPerKey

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
