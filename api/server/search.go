package server

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

const (
	// searchBudget is how long a non-streaming search may run. After that, it responds with a cursor to continue from.
	searchBudget = 5 * time.Second
	// searchProgressInterval is how often a streaming search reports its position while it finds nothing.
	searchProgressInterval = time.Second
	// defaultSearchLines is the default number of matching lines returned for each run.
	defaultSearchLines = 10
)

// searchQueryParamNames returns the names of the query parameters that a search route accepts, plus any extra names.
func searchQueryParamNames(extra ...string) []string {
	return withPaginationParams(slices.Concat([]string{"q", "regexp", "ignore_case"}, extra, periodFilterParams)...)
}

// parseSearchParams parses the query parameters of a search.
func (c *apiCall) parseSearchParams() summary.Search {
	const minLines = 0
	search := summary.Search{
		RunQuery:    c.parseRunQuery(),
		Text:        c.params["q"],
		Regexp:      c.boolParam("regexp"),
		IgnoreCase:  c.boolParam("ignore_case"),
		LinesPerRun: int(c.intParam("lines", defaultSearchLines, minLines, summary.MaxFoundLines)),
		Budget:      searchBudget,
	}
	search.Limit, search.BeforeRun = c.parseNumericPagination(cursorRuns, int64Key)
	return search
}

// serveSearch parses the search parameters and passes them to respond, which runs the search and sends the result. A
// search can take long, so it counts against the limit on open streams.
func (c *apiCall) serveSearch(respond func(*summary.Summarizer, summary.Search) error) error {
	search := c.parseSearchParams()
	view, err := c.readStateForRequest()
	if err != nil {
		return err
	}
	release, err := c.beginStream()
	if err != nil {
		return err
	}
	defer release()
	return respond(c.summarizerFor(view), search)
}

// respondWithSearchResult adds the cursor for the next page to a search result, and sends the result. searchEnd must
// point to the SearchEnd that is embedded in the result.
func (c *apiCall) respondWithSearchResult(result any, searchEnd *api.SearchEnd, err error) error {
	c.resetWriteDeadline()
	setSearchNextCursor(searchEnd)
	return c.respondOrError(result, err)
}

// setSearchNextCursor sets end.NextCursor if the search stopped before the oldest run.
func setSearchNextCursor(end *api.SearchEnd) {
	if end.Before != 0 { // the runs with lower numbers were not searched
		end.NextCursor = encodeNumericCursor(cursorRuns, end.Before)
	}
}

// getGroupedOutputLines searches the output of runs, and groups the lines that it finds by message.
func (c *apiCall) getGroupedOutputLines() error {
	return c.serveSearch(func(summarizer *summary.Summarizer, search summary.Search) error {
		messages, err := summarizer.GroupOutputLines(c.ctx(), search)
		isEmpty := err == nil && messages.Runs == 0
		messages.Notes = c.notesOnUnknownNames(summarizer.View, &search.RunQuery, isEmpty)
		return c.respondWithSearchResult(&messages, &messages.SearchEnd, err)
	})
}

// listSaltStates searches the output of runs for Salt states that changed, would change or failed.
func (c *apiCall) listSaltStates() error {
	results := summary.SplitNames(c.params["result"])
	for _, result := range results {
		if !slices.Contains(api.SaltStateResults(), result) {
			return model.Errorf(model.CodeInvalid, "result %q is unknown", result).
				WithHint("allowed: %s", strings.Join(api.SaltStateResults(), ", "))
		}
	}

	return c.serveSearch(func(summarizer *summary.Summarizer, search summary.Search) error {
		states, err := summarizer.SaltStates(c.ctx(),
			summary.SaltStateSearch{Search: search, Run: c.params["run"], Results: results})
		isEmpty := err == nil && states.Total == 0
		states.Notes = c.notesOnUnknownNames(summarizer.View, &search.RunQuery, isEmpty)
		return c.respondWithSearchResult(&states, &states.SearchEnd, err)
	})
}

// searchRunOutput finds the runs whose output matches. It responds with one page of JSON, or with server-sent events if
// the "format" parameter is "sse".
func (c *apiCall) searchRunOutput() error {
	format := c.enumParam("format", "json", "sse")
	if last := c.r.Header.Get("Last-Event-ID"); last != "" && format == "sse" {
		c.params["cursor"] = last // the client is resuming a stream, whose event IDs are cursors
	}

	return c.serveSearch(func(summarizer *summary.Summarizer, search summary.Search) error {
		if format == "sse" {
			return c.sendSearchEvents(summarizer, search)
		}
		found, err := summarizer.Search(c.ctx(), search)
		isEmpty := err == nil && len(found.Items) == 0
		found.Notes = c.notesOnUnknownNames(summarizer.View, &search.RunQuery, isEmpty)
		return c.respondWithSearchResult(&found, &found.SearchEnd, err)
	})
}

// sendSearchEvents streams the results of a search as server-sent events. It sends a "run" event for each matching run,
// and then an "end" or "error" event. Each event ID is a cursor from which the client can resume the search.
func (c *apiCall) sendSearchEvents(summarizer *summary.Summarizer, search summary.Search) error {
	search.Budget = 0 // a streaming search has no time limit

	// The stream starts with the first result, so that a search that can't start is rejected with an HTTP status.
	var events *eventStream
	isEmpty := true

	// sendResult reports whether the search should continue. A nil run only signals progress.
	sendResult := func(run *api.FoundRun, position uint64) bool {
		if events == nil {
			events = startEventStream(c)
		}
		switch {
		case run != nil:
			isEmpty = false
			events.queueEvent("run", encodeNumericCursor(cursorRuns, position), run)
		case time.Since(events.lastSent) < searchProgressInterval:
			return true // too early for another progress report
		default:
			events.queueResumePosition(encodeNumericCursor(cursorRuns, position))
		}

		select {
		case <-c.shutdownChan():
			return false
		default:
		}
		if !events.flush() {
			return false
		}
		return c.r.Method != http.MethodHead && !c.isTokenInvalidated()
	}

	end, err := summarizer.StreamSearch(c.ctx(), search, sendResult)
	if events == nil && err != nil {
		c.resetWriteDeadline()
		return err
	}

	// Send the last event. An error is sent only if the client is still connected.
	if events == nil { // the search ended without calling sendResult
		events = startEventStream(c)
	}
	setSearchNextCursor(&end)
	if err == nil {
		end.Notes = c.notesOnUnknownNames(summarizer.View, &search.RunQuery, isEmpty)
		events.queueEvent("end", end.NextCursor, end)
	} else if c.ctx().Err() == nil {
		problem := api.NewErrorBody(err)
		if problem.Status == http.StatusInternalServerError {
			c.logInternalError(err)
		}
		events.queueEvent("error", noEventID, problem)
	}
	events.flush()
	return nil
}
