package ui

import (
	"context"

	"github.com/syscollective/saltpeter/internal/model"
)

// execRunsData is the template data of the page that lists one-off commands from spctl exec. The page is at
// /ui/jobs/exec, although these runs belong to no job.
type execRunsData struct{ Starts []*startWithRetries }

func buildExecRunsPage(ctx context.Context, p *page) (string, any, error) {
	data := &execRunsData{Starts: groupRetries(p.state.RecentExecRuns(ctx))}
	p.Title = "One-off commands"
	return "commands", data, nil
}

// HasExecRuns reports whether the history has any runs of spctl exec.
func (p *page) HasExecRuns() bool { return p.state.HasExecRuns() }

// isExecPseudoJob reports whether the job name stands for the one-off commands of "spctl exec". Their runs are listed
// under the name "exec", unless a real job has that name.
func (p *page) isExecPseudoJob(job string) bool {
	_, isRealJob := p.state.View.Job(job)
	return job == model.ExecJob && !isRealJob
}
