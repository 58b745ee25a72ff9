package ui

import (
	"context"
	"net/http"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// plannedStartData is the template data of the page for a planned start, which is a manual start of a job at a later
// time. The page has the same URL that the run will have.
type plannedStartData struct {
	api.PlannedManualStart
	Headline string
	HasJob   bool // false if the job was removed
}

// buildPlannedStartPage sets p.Title, and returns the name of the page's template and its data.
func buildPlannedStartPage(p *page, id string) (string, any, error) {
	start, err := p.state.PlannedStart(id)
	if err != nil {
		return "", nil, err
	}
	// A start that is no longer pending has the state "started", "skipped" or "canceled".
	data := &plannedStartData{PlannedManualStart: start, Headline: "The planned start was " + start.State}
	if start.IsPending() {
		data.Headline = "Planned for " + p.FullTime(start.At)
	}
	_, data.HasJob = p.state.View.Job(start.Job)
	p.Title = start.Job + ", " + data.Headline
	return "planned-start", data, nil
}

// startNowOrLater starts the requested run now or, if the submitted form specifies a time, plans it for that time. In
// both cases it returns the ID of the run.
func startNowOrLater(
	ctx context.Context, pageReq *server.PageRequest, r *http.Request, req model.StartRequest,
) (string, error) {
	// Don't trim the text. Even a space makes the form's button offer to plan the start, so it must not mean now.
	text := r.PostFormValue("at")
	if text == "" {
		run, err := pageReq.Start(ctx, req)
		return run.ID, err
	}
	state, err := pageReq.Summarizer(ctx)
	if err != nil {
		return "", err
	}
	at, hint, err := units.ParseStartTime(text, state.Now, browserZone(r))
	if err != nil {
		return "", invalidErrorf("%w", err).WithHint("%s", hint)
	}
	planned, err := pageReq.PlanStart(ctx, req, api.TimeOf(at))
	return planned.ID, err
}

// TimeZoneName returns the full name of the user's time zone, such as "Europe/Zurich". Unlike an abbreviation such as
// "CET", it stays correct when daylight saving time begins or ends.
func (p *page) TimeZoneName() string { return p.zone.String() }
