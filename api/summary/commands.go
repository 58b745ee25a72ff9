package summary

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
)

// summarizeRun returns the summary of r. Unlike basicRunSummary, it includes what an unfinished run is waiting for, and
// the command of an spctl exec run.
func (s *Summarizer) summarizeRun(r *saltpeter.Run, usual time.Duration) api.RunSummary {
	out := basicRunSummary(r, usual)
	if !r.State.Final() {
		out.WaitsFor = s.View.WaitsFor(r.Num)
	}
	if out.WaitsFor != "" {
		out.Waiting = int(r.Counts[saltpeter.Waiting])
	}
	if r.Cause == saltpeter.CauseExec {
		out.Command = r.Command
		out.UsualMillis = 0 // every exec run has a different command
	}
	return out
}

// execPseudoJob returns a pseudo-job that represents the runs of spctl exec in job lists. It returns nil if spctl exec
// has no stored runs, or if a configured job has the pseudo-job's name.
func (s *Summarizer) execPseudoJob() *jobInfo {
	if _, exists := s.View.Job(saltpeter.ExecJob); exists {
		return nil
	}
	var found *jobInfo
	s.View.RunsOfJob(saltpeter.ExecJob, 0, func(*saltpeter.Run) bool {
		found = &jobInfo{
			JobStatus: saltpeter.JobStatus{
				Job: &saltpeter.Job{Name: saltpeter.ExecJob, Group: saltpeter.ExecJob, OneOff: true},
			},
			history: &index.Job{},
		}
		return false
	})
	return found
}

// HasCommands reports whether the history contains a run of spctl exec.
func (s *Summarizer) HasCommands() bool { return s.execPseudoJob() != nil }

// Commands returns the 50 newest runs of spctl exec.
func (s *Summarizer) Commands(ctx context.Context) []api.JobStart {
	j := s.execPseudoJob()
	if j == nil {
		return nil
	}
	return s.jobStartHistory(j, s.newLastLineReader(ctx))
}
