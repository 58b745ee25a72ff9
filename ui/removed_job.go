package ui

import (
	"context"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// removedJobData is the template data for a job that was removed, but still has runs or planned starts.
type removedJobData struct {
	Planned    []api.PlannedManualStart
	Starts     []*startWithRetries
	AllRunsURL string
}

// buildRemovedJobPage builds the page for a job that no longer exists. The page lists the job's remaining runs and
// planned starts. If there are none, it is a 404 page.
//
// findErr is the error from looking up the job. Any error other than "not found" is returned unchanged.
func buildRemovedJobPage(ctx context.Context, p *page, name string, findErr error) (string, any, error) {
	if model.CodeOf(findErr) != model.CodeNotFound {
		return "", nil, findErr
	}

	data := &removedJobData{Planned: p.state.PlannedStarts(name), AllRunsURL: buildURL("/ui/runs", "job", name)}
	data.Starts = groupRetries(p.state.RecentStartsOfRemovedJob(ctx, name))

	if len(data.Planned)+len(data.Starts) == 0 {
		title := "No job is named " + abbreviateCommand(name)
		listLink := filterLink{Label: "All jobs", URL: "/ui/jobs"}
		return buildUnknownNamePage(p, title, name, p.state.JobNames(), listLink, jobURL)
	}
	p.Title = name + " was removed"
	return "removed-job", data, nil
}
