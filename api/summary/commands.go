package summary

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// Users can run a one-off command on machines with "spctl exec". Such a run belongs to no configured job. It has the
// cause CauseExec, and is stored under the job name model.ExecJob.

// summarizeRun returns the complete summary of a run. For an unfinished run, the summary says what the run is waiting
// for. For a one-off command, it includes the command line. The usual argument is the job's normal duration, or 0 if
// unknown.
func (s *Summarizer) summarizeRun(r *model.Run, usual time.Duration) api.RunSummary {
	var out api.RunSummary
	if job, found := s.View.Definition(r.Digest); found {
		out = summarizeRunOfJob(r, job, usual)
	} else {
		out = basicRunSummary(r, usual)
	}
	out.Retry = retryStatusOf(s.View, r)

	if !r.State.Final() {
		out.WaitsFor = s.View.WaitReason(r.Num)
	}
	if out.WaitsFor != "" {
		out.BlockingRun = blockingRunID(s.View, r)
		out.Waiting = int(r.Counts[model.Waiting])
	}

	if r.Cause == model.CauseExec {
		out.Command = r.Command
		out.CommandScope = describeExecScope(s.View, r)
		out.UsualMillis = 0 // every exec run has a different command
	}
	return out
}

// ExecRequestOf returns the request that started r, if r is a one-off command ("spctl exec"). It returns nil if r is
// the run of a job.
func ExecRequestOf(v View, r *model.Run) *api.ExecRequest {
	if r.Cause != model.CauseExec {
		return nil
	}
	def, ok := v.Definition(r.Digest)
	if !ok {
		return nil
	}
	return &api.ExecRequest{
		Command:    def.Command,
		Targets:    def.Targets,
		TargetType: def.TargetType,
		User:       def.User,
		Cwd:        def.Cwd,
		EnvNames:   slices.Sorted(maps.Keys(def.Env)),
		Timeout:    def.Timeout.Seconds(),
		AtOnce:     def.Batch.Size,
	}
}

// describeExecScope says where and as whom a one-off command ran, such as "on web-* (2 machines) as nobody in /tmp". It
// returns "" if r is the run of a job.
func describeExecScope(v View, r *model.Run) string {
	request := ExecRequestOf(v, r)
	if request == nil {
		return ""
	}
	text := "on " + plain.SingleLine(request.TargetsText(), maxCommandBytes)
	if r.State != model.RunClaimed { // a claimed run has no machines yet
		text += " (" + units.FormatCount(r.Counts.Total(), "machine") + ")"
	}
	if request.User != "" {
		text += " as " + request.User
	}
	if request.Cwd != "" {
		text += " in " + request.Cwd
	}
	return text
}

// blockingRunID returns the ID of the earlier run that r is queued behind, or "" if there is none.
func blockingRunID(v View, r *model.Run) string {
	if blocker := v.BlockingRun(r.Num); blocker != nil {
		return blocker.ID
	}
	return ""
}

// placeholderJobForExecRuns returns a placeholder job that represents all one-off commands ("spctl exec") in lists of
// jobs. It returns nil if the history has no such commands, or if a real job has the same name as the placeholder.
func (s *Summarizer) placeholderJobForExecRuns() *jobWithHistory {
	if _, exists := s.View.Job(model.ExecJob); exists {
		return nil
	}
	var found *jobWithHistory
	s.View.RunsOfJob(model.ExecJob, fromNewestRun, func(*model.Run) bool {
		const name, group = model.ExecJob, model.ExecJob
		found = newPlaceholderJob(name, group)
		return false // one run is enough
	})
	return found
}

// HasExecRuns reports whether the history contains a one-off command.
func (s *Summarizer) HasExecRuns() bool { return s.placeholderJobForExecRuns() != nil }

// RecentExecRuns returns the 50 newest runs of one-off commands.
func (s *Summarizer) RecentExecRuns(ctx context.Context) []api.JobStart {
	j := s.placeholderJobForExecRuns()
	if j == nil {
		return nil
	}
	return s.jobStartHistory(j, s.newLastOutputLineReader(ctx))
}
