package ui

import (
	"cmp"
	"context"
	"html"
	"html/template"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// A resource limits how many runs can use something at once, such as a storage server. It has a number of slots, and a
// run waits until one is free. A run can also wait for the previous run of its own job.

// resourcesData is the template data of the Resources page, which lists the runs that hold or wait for resource slots.
type resourcesData struct {
	Headline string
	All      []model.ResourceUse
}

func buildResourcesPage(_ context.Context, p *page) (string, any, error) {
	data := &resourcesData{All: p.state.View.Resources()}
	waiting := map[string]bool{} // a set of run IDs, because a run may wait for several resources
	for i := range data.All {
		for _, r := range data.All[i].Waiting {
			waiting[r.Run] = true
		}
	}
	switch {
	case len(data.All) == 0:
		data.Headline = "No resources"
	case len(waiting) == 0:
		data.Headline = "No run is waiting for a resource"
	default:
		data.Headline = formatCount(len(waiting), "run is waiting for a resource", "runs are waiting for resources")
	}
	p.Title = data.Headline
	return "resources", data, nil
}

// HasResources reports whether any resources are configured. Other pages mention resources only in that case.
func (p *page) HasResources() bool { return len(p.state.View.Settings().Resources) > 0 }

// WaitText describes what a run is waiting for, such as "waits for storage". If only some machines are waiting, it says
// how many.
func (p *page) WaitText(r *api.RunSummary) template.HTML {
	if r.BlockingRun != "" {
		link := `<a href="` + html.EscapeString(runURL(r.BlockingRun)) + `">its last run</a>`
		return template.HTML("waits for the end of " + link) //nolint:gosec // escaped above
	}
	phrase := "waits"
	if !p.AllUnfinishedAreWaiting(r) {
		phrase = formatCount(r.Waiting, "machine waits", "machines wait")
	}
	link := `<a href="/ui/resources">` + html.EscapeString(r.WaitsFor) + `</a>`
	return template.HTML(phrase + " for " + link) //nolint:gosec // escaped above
}

// AllUnfinishedAreWaiting reports whether all unfinished machines of a run are waiting.
func (p *page) AllUnfinishedAreWaiting(r *api.RunSummary) bool {
	unfinished := r.Machines - r.Finished
	return r.WaitsFor != "" && r.Waiting == unfinished
}

// RunState returns the state to display for a run in lists. It is "waiting" if all unfinished machines are waiting.
func (p *page) RunState(r *api.RunSummary) string {
	if p.AllUnfinishedAreWaiting(r) {
		return "waiting"
	}
	return r.State
}

// WaitMillis returns how long a run had to wait before it was launched on its first machine. A busy resource is one
// cause of such a wait. WaitMillis returns 0 if the run does not exist.
func (p *page) WaitMillis(runID string) int64 {
	r, ok := p.state.View.RunByID(runID)
	if !ok {
		return 0
	}
	return summary.RunTimesOf(r).Wait().Milliseconds()
}

// describeWaitCause says what a run of the job may have waited for, such as "for storage or its previous run". The text
// is meant to follow "waited 3 min". If the job is nil or has nothing to wait for, the text is "to start".
func describeWaitCause(job *model.Job) string {
	if job == nil {
		return "to start"
	}
	// The real cause of a past wait is not recorded, so list the causes that the job's configuration allows.
	causes := slices.Clone(job.Uses) // the names of the job's resources

	// The job's overlap key says what happens if it is due while still running. One of two fields holds the value.
	policy := cmp.Or(job.OverlapScope, job.OverlapAction)
	if policy == "wait" || policy == "replace" {
		causes = append(causes, "its previous run")
	}
	if len(causes) == 0 {
		return "to start"
	}
	return "for " + strings.Join(causes, " or ")
}
