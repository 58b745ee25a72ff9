package failure

import (
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// UsualLines holds the lines that a job printed when it last succeeded, by their [ParsedLine.Key]. They explain no
// failure, whatever they say and in whichever language.
type UsualLines map[string]bool

// ParseUsualLines returns the lines of a successful machine's output.
func ParseUsualLines(output, machine string) UsualLines {
	usual := UsualLines{}
	var parsed ParsedLine
	for line := range strings.Lines(output) {
		parsed.Parse(visibleText(line), machine)
		usual[string(parsed.Key)] = true
	}
	return usual
}

func (u UsualLines) has(line, machine string) bool {
	if len(u) == 0 {
		return false
	}
	var parsed ParsedLine
	parsed.Parse(line, machine)
	return u[string(parsed.Key)]
}

// History is the part of the replicated state in which FindLastSuccess searches.
type History interface {
	RunsOfJob(job string, before uint64, yield func(*model.Run) bool)
	TargetsOf(run uint64, from uint32, yield func(model.Target) bool)
}

// maxSuccessLookBack limits how many runs FindLastSuccess reads.
const maxSuccessLookBack = 200

// FindLastSuccess returns a successful machine of the newest run before r that has one, and whose output is stored. A
// one-off command has no such run.
func FindLastSuccess(history History, r *model.Run) (success model.Target, found bool) {
	if r.Cause == model.CauseExec {
		return success, false
	}
	checked := 0
	history.RunsOfJob(r.Job, r.Num, func(earlier *model.Run) bool {
		if earlier.Counts[model.OK] > 0 && !earlier.OutputDropped {
			const fromFirst = 0
			history.TargetsOf(earlier.Num, fromFirst, func(t model.Target) bool {
				success, found = t, t.State == model.OK
				return !found
			})
		}
		checked++
		return !found && checked < maxSuccessLookBack
	})
	return success, found
}
