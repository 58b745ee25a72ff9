package config

import (
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/units"
)

// Anybody with a viewer's token can have files parsed. These limits bound what that adds to the size of the files.
const (
	// maxUntrustedMessageBytes applies separately to errors, ignored text, warnings and notes. That way, harmless
	// remarks can't hide what makes a check fail.
	maxUntrustedMessageBytes = 256 << 10
	// maxUntrustedExpansion limits the memory for all jobs and merged keys, which anchors and calendars can multiply.
	maxUntrustedExpansion = 256 << 20

	// The approximate sizes of things in memory, without their texts.
	problemBytes   = 150
	mergedKeyBytes = 48
	jobBytes       = 1024
)

// untrustedUsage counts toward the limits for untrusted files, in bytes.
type untrustedUsage struct{ errors, ignored, warnings, notes, expansion int }

func (u *untrustedUsage) counterFor(p *saltpeter.Problem) *int {
	switch {
	case p.Level == LevelError:
		return &u.errors
	case p.Ignored:
		return &u.ignored
	case p.Level == LevelWarning:
		return &u.warnings
	default:
		return &u.notes
	}
}

func (r *problemReport) isFullFor(p *saltpeter.Problem) bool {
	return r.isUntrusted && *r.usage.counterFor(p) > maxUntrustedMessageBytes
}

// admitProblem reports whether the report has room for p. It turns the last problem that fits into a notice.
func (r *problemReport) admitProblem(p *saltpeter.Problem) bool {
	if r.isFullFor(p) {
		return false
	}
	used := r.usage.counterFor(p)
	*used += problemBytes + len(p.File) + len(p.Path) + len(p.Message) + len(p.Hint) + len(p.Source)
	if r.isFullFor(p) {
		*p = saltpeter.Problem{
			File: p.File, Line: p.Line, Col: p.Col, Level: p.Level, Ignored: p.Ignored, Python: p.Python,
			Message: "further problems are not shown", Hint: "spctl config check shows them all",
		}
	}
	return true
}

func estimateJobBytes(j *saltpeter.Job) int {
	return jobBytes*(1+strings.Count(j.Schedule.More, "\n")) + 2*len(j.Written) + len(j.Schedule.Except)
}

// addExpansion counts the memory for a part of the named file, and reports an error when it passes the limit.
func (r *problemReport) addExpansion(file string, bytes int) {
	r.usage.expansion += bytes
	if r.isUntrusted && r.usage.expansion > maxUntrustedExpansion {
		r.addProblem(saltpeter.Problem{
			File: file, Level: LevelError, Hint: "use an admin's token",
			Message: "the files expand to more than " + units.FormatSize(maxUntrustedExpansion),
		})
	}
}

// mustStop reports whether untrusted files have errors, and are not worth reading further.
func (r *problemReport) mustStop() bool {
	return r.isUntrusted && (r.usage.errors > maxUntrustedMessageBytes || r.usage.expansion > maxUntrustedExpansion)
}
