package summary

import (
	"slices"

	"github.com/syscollective/saltpeter"
)

// maxPartialRuns limits how many runs lastFullRun looks at.
const maxPartialRuns = 200

// isPartial reports whether r was meant for only some of its job's machines.
func isPartial(r *saltpeter.Run) bool { return len(r.Machines) > 0 || r.Cause == saltpeter.CauseRetry }

// lastFullRun returns the job's newest finished run that was not limited to some machines, or nil.
func (sc *Summarizer) lastFullRun(j *saltpeter.JobStatus) (full *saltpeter.Run) {
	if j.LastEnd == nil || !isPartial(j.LastEnd) {
		return j.LastEnd
	}
	seen := 0
	sc.View.RunsOfJob(j.Job.Name, 0, func(r *saltpeter.Run) bool {
		if r.State.Final() && !isPartial(r) {
			full = r
		}
		seen++
		return full == nil && seen < maxPartialRuns
	})
	return full
}

// lastMachineCount returns the number of machines of the job's last full run, or 0 if there is none.
func (sc *Summarizer) lastMachineCount(j *saltpeter.JobStatus) int {
	if r := sc.lastFullRun(j); r != nil {
		return r.Counts.Total()
	}
	return 0
}

// ExpectedMachines returns how many machines a start of job will probably reach, judging by its last full run.
// It returns 0 if there is no such run, or if the job's targets were edited since.
func (sc *Summarizer) ExpectedMachines(job string) int {
	j, ok := sc.View.Job(job)
	if !ok {
		return 0
	}
	r := sc.lastFullRun(&j)
	if r == nil {
		return 0
	}
	if r.Digest != j.Digest {
		if old, ok := sc.View.Definition(r.Digest); !ok || !haveSameTargets(old, j.Job) {
			return 0
		}
	}
	return r.Counts.Total()
}

func haveSameTargets(a, b *saltpeter.Job) bool {
	return a.TargetType == b.TargetType && a.NumberOfTargets == b.NumberOfTargets && slices.Equal(a.Targets, b.Targets)
}
