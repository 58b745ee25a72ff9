package ui

import (
	"cmp"
	"context"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/grep"
)

// The Runs page searches the run history, from newest to oldest. It has two views: "list" shows the matching runs, and
// "messages" groups them by the lines that they printed.
//
// A search can take long, so it has a time budget. The first request gets a short budget, and shows what it has found
// so far. If that doesn't fill the page, the browser repeats the request with the parameter "long", which allows more
// time.

const (
	// searchBudget is how long the Runs page searches before it shows its first results.
	searchBudget = 150 * time.Millisecond
	// longSearchBudget is the time limit for a search on the Runs page when the browser asks to keep searching.
	longSearchBudget = 5 * time.Second

	maxRunsPerPage   = 100
	maxMessages      = 50
	maxListedRunning = 5
	// maxOfferedNames is the maximum number of names that the search form suggests for a job or a machine.
	maxOfferedNames = 1000

	// inputTimeLayout is the time format of an HTML datetime-local input.
	inputTimeLayout = "2006-01-02T15:04"
)

// beforeHistoryHeadline is the headline shown when the requested period is older than the stored run history.
const beforeHistoryHeadline = "That is before the history begins"

// runListData is the template data of the Runs page. The page lists either the matching runs, or the messages that
// those runs printed.
type runListData struct {
	queryFilters
	Headline               string
	Since, Until           string // values of the form's time fields
	PeriodLinks, ViewLinks []filterLink
	ResultLinks            []filterLink
	Menus                  []selectMenu
	Running                []api.Run // unfinished runs, longest-running first
	HasMoreRunning         bool
	Runs                   []api.FoundRun // the results in the "list" view
	Messages               *api.Messages  // the results in the "messages" view
	Chart                  *runHistogram
	End                    api.SearchEnd // how far back the search got
	OlderURL               string        // URL of the next page, or "" if there is none
	ContinueURL            string        // URL that the browser loads automatically to continue the search, or ""
	HistoryFrom            api.Time      // when the stored history begins
	Unknown                []unknownNameNote
	RemovedJobs            []string      // jobs in the filter that no longer exist
	OtherFailuresURL       string        // set if no run is in the state "failed", but others were unsuccessful
	JobNames, MachineNames []string      // names that the form suggests
	Problem                string        // why the search is invalid
	IsTextInvalid          bool          // Problem is about the search text
	highlight              *grep.Pattern // matches the search text in output lines
}

func buildRunListPage(ctx context.Context, p *page) (string, any, error) {
	data := &runListData{queryFilters: p.queryFilters()}
	search, err := data.parseSearch(p)
	defaultView := "list"
	if search.Text != "" {
		defaultView = "messages"
	}
	view := cmp.Or(data.Get("view"), defaultView)
	if err == nil && view != "list" && view != "messages" {
		err = invalidParamError("view", view, "list or messages")
	}
	if err == nil {
		err = data.fillSearchResults(ctx, p, search, view)
		data.IsTextInvalid = err != nil // parseSearch has accepted everything but the text
	}

	// An invalid search still shows the form, so that the user can correct it.
	switch {
	case model.CodeOf(err) == model.CodeInvalid:
		problem := api.NewErrorBody(err)
		data.Problem = describeProblem(problem)
		data.Headline = "This search is not valid"
		p.errorStatus = problem.Status
	case err != nil:
		return "", nil, err
	default:
		data.fillHeadlineAndLinks(ctx, p, search)
	}

	data.buildFilterControls(view)
	data.JobNames = firstN(p.state.JobNames(), maxOfferedNames)
	data.MachineNames = firstN(p.state.MachineNames(ctx), maxOfferedNames)
	p.Title = data.Headline
	return "runs", data, nil
}

// fillSearchResults performs the search and stores the results in r. If view is "messages", the results are the
// messages that the runs printed. Otherwise they are the matching runs.
func (r *runListData) fillSearchResults(ctx context.Context, p *page, search summary.Search, view string) error {
	switch {
	case view == "messages":
		search.Limit = maxMessages
		messages, err := p.state.GroupOutputLines(ctx, search)
		if err != nil {
			return err
		}
		r.Messages = &messages
		r.End = messages.SearchEnd
		r.Chart = r.newRunHistogram(p, &messages)
	case search.Text != "":
		found, err := p.state.Search(ctx, search)
		if err != nil {
			return err
		}
		r.Runs = found.Items
		r.End = found.SearchEnd
	default:
		r.listRuns(p, search)
	}
	return nil
}

// listRuns finds the runs that match the filters, without reading their output. For the first page, it also collects
// the unfinished runs, which are shown at the top however old they are.
func (r *runListData) listRuns(p *page, search summary.Search) {
	var found []api.Run
	found, r.End = p.state.Runs(search)
	for _, run := range found {
		r.Runs = append(r.Runs, api.FoundRun{Run: run})
	}

	isLaterPage := search.BeforeRun != 0 // Before is the run number at which the previous page stopped
	filtersByState := search.State != nil || search.Unsuccessful
	if isLaterPage || filtersByState {
		return
	}
	for run := range p.state.View.UnfinishedRuns {
		if !search.MatchesRun(p.state.View, run) {
			continue
		}
		if len(r.Running) == maxListedRunning {
			r.HasMoreRunning = true
			return
		}
		r.Running = append(r.Running, summary.RunOf(run))
	}
}

// fillHeadlineAndLinks sets the headline, notes and links that surround the search results on the Runs page.
func (r *runListData) fillHeadlineAndLinks(ctx context.Context, p *page, search summary.Search) {
	isEmpty := r.runCount() == 0
	isFirstPage := search.BeforeRun == 0

	// Point out likely mistakes in the filters.
	var notes *api.FilterNotes
	if isFirstPage {
		notes = p.state.CheckFilterNames(ctx, &search.RunQuery, isEmpty)
	}
	if isEmpty && isFirstPage && p.state.MissesUnsuccessfulRuns(search.RunQuery) {
		r.OtherFailuresURL = r.URLWith("state", api.StateUnsuccessful)
	}
	r.Unknown = r.unknownNameNotes(unknownNamesExceptGroup(notes))
	if summary.IsRemovedJob(p.state.View, search.Job) {
		r.RemovedJobs = []string{search.Job}
	} else if notes != nil {
		r.RemovedJobs = notes.RemovedJobs
	}
	r.HistoryFrom = api.Time(p.state.View.HistoryStartMillis(search.Job))

	if nextCursor := p.pageReq.SearchCursor(r.End); nextCursor != "" {
		isBlank := isEmpty && notes == nil && !r.hasMissingOutput() && r.End.Unreadable == 0
		r.setContinuationURLs(nextCursor, isBlank)
	}

	endsBeforeHistory := search.UntilMillis != 0 && search.UntilMillis <= int64(r.HistoryFrom)
	switch {
	case isEmpty && len(r.Unknown) > 0:
		// The first unknown name explains the empty result, so its note becomes the headline.
		r.Headline = r.Unknown[0].Message
		r.Unknown[0].Message = ""
	case isEmpty && endsBeforeHistory:
		r.Headline = beforeHistoryHeadline
	default:
		r.Headline = r.headline(search)
	}
}

// setContinuationURLs sets the URLs that let the user continue an unfinished search. Pass true for isBlank if the
// current page has nothing to show.
func (r *runListData) setContinuationURLs(nextCursor string, isBlank bool) {
	r.OlderURL = r.URLWith("cursor", nextCursor, "long", r.Get("long"))
	isLongSearch := r.HasAny("long")
	switch {
	case !isLongSearch && len(r.Runs) < maxRunsPerPage:
		// The search ran out of time before it filled the page. Repeat it with more time.
		r.ContinueURL = r.URLWith("cursor", r.Get("cursor"), "long", "1")
	case isLongSearch && isBlank:
		// The user loses nothing if the next page replaces this one.
		r.ContinueURL = r.OlderURL
	}
}

// headline summarizes the search results, as in "3 runs printed “disk full”".
func (r *runListData) headline(search summary.Search) string {
	n := r.runCount()
	if n == 0 {
		return r.emptyHeadline(search)
	}
	hasOlderRuns := r.OlderURL != ""
	if hasOlderRuns && search.Text == "" && r.Messages == nil {
		return "Runs" // the count would only be the size of one page
	}

	subject := formatCount(n, "run", "runs")
	if search.BeforeRun != 0 {
		subject = formatCount(n, "older run", "older runs")
	}
	if hasOlderRuns || r.hasMissingOutput() {
		subject = "At least " + subject
	}
	switch {
	case search.Text != "":
		return subject + " printed “" + abbreviateCommand(search.Text) + "”"
	case r.Messages != nil:
		return subject + " ended with " + formatCount(r.Messages.Messages, "message", "different messages")
	default:
		return subject
	}
}

// emptyHeadline returns the headline for a search that found no runs.
func (r *runListData) emptyHeadline(search summary.Search) string {
	switch {
	case r.OlderURL != "":
		return "Nothing found so far"
	case r.hasMissingOutput():
		return "Nothing found in the output that is still stored"
	case search.Text != "":
		return "No stored output has “" + abbreviateCommand(search.Text) + "”"
	case r.UngroupedLineCount() > 0:
		return "No messages to show"
	case r.Messages != nil && search.TargetState == nil && !search.Unsuccessful:
		// Without a text or these filters, the "messages" view covers only machines that failed.
		return "No run failed on a machine"
	default:
		return "No run matches"
	}
}

// runCount returns the number of runs that the search found.
func (r *runListData) runCount() int {
	if r.Messages != nil {
		return r.Messages.Runs
	}
	return len(r.Runs)
}

// hasMissingOutput reports whether the search covered runs whose output is no longer stored.
func (r *runListData) hasMissingOutput() bool { return r.End.Missing != (api.MissingOutput{}) }

// UngroupedLineCount returns how many output lines were left ungrouped because the search found too many distinct
// messages. Runs whose output is no longer stored don't add to the count.
func (r *runListData) UngroupedLineCount() int {
	if r.Messages == nil {
		return 0
	}
	return r.Messages.Ungrouped - r.Messages.UngroupedMissing
}
