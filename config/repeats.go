package config

import (
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/units"
)

// maxRepeats is the most problems of one level that are shown for one key, which is usually a list.
const maxRepeats = 5

// repeatKey identifies the problems that share a limit.
type repeatKey struct {
	file, path, level string
	python            bool
}

// repeatCount counts the problems of a repeatKey.
type repeatCount struct {
	total   int
	summary int // the index in report.problems of the problem that stands for those above the limit
}

// summarize counts p. Above the limit it returns true, and updates a problem that says how many are left out.
func (r *report) summarize(p saltpeter.Problem) bool {
	if p.Path == "" {
		return false
	}
	key := repeatKey{p.File, p.Path, p.Level, p.Python}
	if i := strings.LastIndexByte(key.path, '['); i > 0 && strings.HasSuffix(key.path, "]") {
		key.path = key.path[:i]
	}
	if r.repeats == nil {
		r.repeats = make(map[repeatKey]repeatCount)
	}
	n := r.repeats[key]
	n.total++
	if n.total == maxRepeats+1 {
		n.summary = len(r.problems)
		p.Path, p.Source, p.Hint = key.path, "", ""
		r.problems = append(r.problems, p)
	}
	r.repeats[key] = n
	if n.total <= maxRepeats {
		return false
	}
	r.problems[n.summary].Message = units.Count(n.total-maxRepeats, "more problem") + " not shown"
	return true
}
