package config

import (
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/units"
)

// maxRepeats is the maximum number of problems of one level that are shown for one key. It mostly affects long lists.
const maxRepeats = 5

// repeatKey identifies a group of problems that share the maxRepeats limit.
type repeatKey struct {
	file, path, level string
	python            bool
}

// repeatCount counts the problems with one repeatKey.
type repeatCount struct {
	total        int
	summaryIndex int // index in report.problems of the "N more problems" entry
}

// suppressRepeat counts p, and reports whether it exceeds maxRepeats and should be dropped. In that case it adds or
// updates a summary problem with the number of dropped problems.
func (r *report) suppressRepeat(p saltpeter.Problem) bool {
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
	count := r.repeats[key]
	count.total++
	if count.total == maxRepeats+1 {
		count.summaryIndex = len(r.problems)
		p.Path = key.path
		p.Source = ""
		p.Hint = ""
		r.problems = append(r.problems, p)
	}
	r.repeats[key] = count
	if count.total <= maxRepeats {
		return false
	}
	r.problems[count.summaryIndex].Message = units.Count(count.total-maxRepeats, "more problem") + " not shown"
	return true
}
