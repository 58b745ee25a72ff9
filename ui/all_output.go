package ui

import (
	"context"
	"strconv"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

const (
	outputsPerPage = 15
	// outputGroupTimeout limits the time for comparing the outputs of a run.
	outputGroupTimeout = 20 * time.Second
)

var groupWindow = windowSize{4 << 10, 60}

// allOutputData is the template data of the page that shows the output of all machines of a run.
type allOutputData struct {
	Run                  api.Run
	Headline             string
	Groups               []shownOutputGroup
	Page, Pages          int
	PreviousURL, NextURL string
}

type shownOutputGroup struct {
	*summary.OutputGroup
	Result api.Machine
	URL    string
	Output *renderedOutput
}

func buildAllOutputPage(ctx context.Context, p *page) (string, any, error) {
	run, err := summary.FindRun(p.state.View, p.r.PathValue("run"))
	if err != nil {
		return "", nil, err
	}
	compareCtx, cancel := context.WithTimeout(ctx, outputGroupTimeout)
	defer cancel()
	groups, err := p.state.OutputGroups(compareCtx, run)
	if err != nil {
		return "", nil, err
	}

	data := &allOutputData{Run: summary.RunOf(run), Pages: max((len(groups)+outputsPerPage-1)/outputsPerPage, 1)}
	data.Page = int(min(max(p.numberParam("page"), 1), int64(data.Pages)))
	data.Headline = run.Job + " has " + formatCount(len(groups), "result", "different results") + " on " +
		formatCount(run.Counts.Total(), "machine", "machines")
	p.Title = data.Headline
	pageURL := func(n int) string { return buildURL(runURL(run.ID)+"/output", "page", strconv.Itoa(n)) }
	if data.Page > 1 {
		data.PreviousURL = pageURL(data.Page - 1)
	}
	if data.Page < data.Pages {
		data.NextURL = pageURL(data.Page + 1)
	}

	for _, g := range firstN(groups[(data.Page-1)*outputsPerPage:], outputsPerPage) {
		shown := shownOutputGroup{OutputGroup: g, Result: summary.MachineOf(&g.First)}
		shown.URL = machineOutputURL(run.ID, g.First.Machine)
		stored, err := p.state.Output(ctx, run.ID, g.First.Machine)
		if err == nil {
			stored = newOutputSnapshot(stored)
			shown.Output, err = groupWindow.renderEnd(ctx, stored, stored.Size(), newLineNumberer(shown.URL))
		}
		if err != nil {
			shown.Output = &renderedOutput{UnavailableReason: api.NewErrorBody(err).Detail}
		}
		data.Groups = append(data.Groups, shown)
	}
	return "all-output", data, nil
}
