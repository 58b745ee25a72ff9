package summary

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
)

// told is runSummary with what the replicated state says beside the run: for what it waits, and which command it is if it is no job's.
func (sc *Summarizer) told(r *saltpeter.Run, usual time.Duration) api.RunSummary {
	out := runSummary(r, usual)
	if !r.State.Final() {
		out.WaitsFor = sc.View.WaitsFor(r.Num)
	}
	if out.WaitsFor != "" {
		out.Waiting = int(r.Counts[saltpeter.Waiting])
	}
	if r.Cause == saltpeter.CauseExec {
		out.Command, out.UsualMillis = r.Command, 0 // each is another one
	}
	return out
}

// commands gives what stands for the single commands where jobs are shown, nil if none was run. A job of the files may have their name.
func (sc *Summarizer) commands() *jobView {
	if _, taken := sc.View.Job(saltpeter.ExecJob); taken {
		return nil
	}
	var found *jobView
	sc.View.RunsOfJob(saltpeter.ExecJob, 0, func(*saltpeter.Run) bool {
		found = &jobView{JobStatus: saltpeter.JobStatus{Job: &saltpeter.Job{Name: saltpeter.ExecJob, Group: saltpeter.ExecJob, OneOff: true}}, was: &index.Job{}}
		return false
	})
	return found
}

// HasCommands reports whether a person has run a single command that is kept.
func (sc *Summarizer) HasCommands() bool { return sc.commands() != nil }

// Commands gives the newest single commands that people ran, at most 50.
func (sc *Summarizer) Commands(ctx context.Context) []api.JobStart {
	j := sc.commands()
	if j == nil {
		return nil
	}
	return sc.jobStarts(j, sc.listen(ctx))
}
