package ui

import (
	"context"

	"github.com/syscollective/saltpeter"
)

// commandsData is the template data for the commands that users ran with spctl exec. They belong to no job, so they are
// listed at the URL that a job named "exec" would have.
type commandsData struct{ Starts []*mergedStart }

func buildCommandsPage(ctx context.Context, p *page) (string, any, error) {
	data := &commandsData{}
	for _, s := range mergeAttempts(p.state.Commands(ctx)) {
		data.Starts = append(data.Starts, &s)
	}
	p.Title = "Single commands"
	return "commands", data, nil
}

// HasCommands reports whether the history has any runs of spctl exec.
func (p *page) HasCommands() bool { return p.state.HasCommands() }

// isExecPseudoJob reports whether job is the name that spctl exec runs use, and no real job has that name.
func (p *page) isExecPseudoJob(job string) bool {
	_, isRealJob := p.state.View.Job(job)
	return job == saltpeter.ExecJob && !isRealJob
}
