package api

import "github.com/syscollective/saltpeter/internal/text/units"

// The kinds of a [JobProblem], the worst first.
const (
	JobProblemFailed  = "failed"  // a start failed
	JobProblemBlocked = "blocked" // starts are skipped behind a run that doesn't end
	JobProblemMissed  = "missed"  // no node made a start in time
	JobProblemLate    = "late"    // a start exceeded finish_within
)

// JobProblem describes a job's open problems of one kind. A job that has any counts as failing.
type JobProblem struct {
	Kind string `json:"kind"`
	// Run is the newest run that failed, is late, or has blocked starts. It may have left the history.
	Run string `json:"run,omitempty"`
	// Machines names up to 20 of the affected machines, and Count is their total number. Both are omitted if the
	// problem concerns the job as a whole.
	Machines []string `json:"machines,omitempty"`
	Count    int      `json:"count,omitempty"`
	// Due is when the late run was due, or the first start that was not made.
	Due Time `json:"due,omitempty"`
	// Blocking is true while Run still blocks starts. Killing it releases the job.
	Blocking bool `json:"blocking,omitempty"`
	// Known is true if a user's mark covers all of the problem.
	Known bool `json:"known"`
}

// Text describes the problem in words that follow the job's name, such as "still fails on db1, db2".
func (p JobProblem) Text() string {
	const maxNames = 3
	where := ""
	if len(p.Machines) > 0 {
		where = " on " + units.JoinNames(p.Machines, p.Count, maxNames)
	}

	switch {
	case p.Blocking:
		return "is blocked by " + p.Run + where
	case p.Kind == JobProblemBlocked:
		return "was blocked by " + p.Run + where + ", and no run has ended since"
	case p.Kind == JobProblemMissed:
		return "missed a start, and no run has ended since"
	case p.Kind == JobProblemLate:
		return "did not finish " + p.Run + " in time"
	default:
		return "still fails" + where
	}
}
