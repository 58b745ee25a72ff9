package server

import (
	"net/http"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

const (
	// searchBudget is how long a search works on an answer in JSON before it gives a cursor.
	searchBudget = 5 * time.Second
	// searchReport is how often a stream that finds nothing says how far it is.
	searchReport = time.Second
	// defaultLines is how many matching lines are given of each run.
	defaultLines = 10
)

// searchParams gives the query parameters of a search.
func searchParams(more ...string) []string {
	return paged(slices.Concat([]string{"q", "regexp", "ignore_case"}, more, runFilters)...)
}

// searchQuery reads a search from the request.
func (c *call) searchQuery() summary.Search {
	s := summary.Search{
		RunQuery: c.runQuery(), Text: c.params["q"], Regexp: c.flag("regexp"), IgnoreCase: c.flag("ignore_case"),
		Lines: int(c.number("lines", defaultLines, 0, summary.MaxFoundLines)), Budget: searchBudget,
	}
	s.Limit, s.Before = c.numberedPlace(cursorRuns, 63)
	return s
}

// searching has answer carry out the search of the request.
func (c *call) searching(answer func(*summary.Summarizer, summary.Search) error) error {
	s := c.searchQuery()
	v, err := c.view()
	if err != nil {
		return err
	}
	release, err := c.stream()
	if err != nil {
		return err
	}
	defer release()
	return answer(c.s.summaries.At(v), s)
}

// tellSearch answers with the result of a search, of which end is a part.
func (c *call) tellSearch(result any, end *api.SearchEnd, err error) error {
	c.lastWrite()
	setCursor(end)
	return c.tell(result, err)
}

func setCursor(end *api.SearchEnd) {
	if end.Before != 0 {
		end.NextCursor = numberCursor(cursorRuns, end.Before)
	}
}

func (c *call) getMessages() error {
	return c.searching(func(sc *summary.Summarizer, s summary.Search) error {
		messages, err := sc.Messages(c.r.Context(), s)
		return c.tellSearch(&messages, &messages.SearchEnd, err)
	})
}

func (c *call) search() error {
	format := c.word("format", "json", "sse")
	if last := c.r.Header.Get("Last-Event-ID"); last != "" && format == "sse" {
		c.params["cursor"] = last
	}
	return c.searching(func(sc *summary.Summarizer, s summary.Search) error {
		if format == "sse" {
			return c.searchEvents(sc, s)
		}
		found, err := sc.Search(c.r.Context(), s)
		return c.tellSearch(&found, &found.SearchEnd, err)
	})
}

// searchEvents sends an event "run" for each run as it is found, and then "end" or "error". The ids are cursors.
func (c *call) searchEvents(sc *summary.Summarizer, s summary.Search) error {
	var events *eventStream // begun late, so that a search that can't begin is refused with a status
	s.Budget = 0
	end, err := sc.StreamSearch(c.r.Context(), s, func(r *api.FoundRun, before uint64) bool {
		if events == nil {
			events = startEvents(c)
		}
		switch {
		case r != nil:
			events.put("run", numberCursor(cursorRuns, before), r)
		case time.Since(events.sent) < searchReport:
			return true
		default:
			events.place(numberCursor(cursorRuns, before))
		}
		select {
		case <-c.stopping():
			return false
		default:
			return events.flush() && c.r.Method != http.MethodHead && !c.ended()
		}
	})
	if events == nil && err != nil {
		c.lastWrite()
		return err
	}
	if events == nil {
		events = startEvents(c)
	}
	if setCursor(&end); err == nil {
		events.put("end", end.NextCursor, end)
	} else if c.r.Context().Err() == nil {
		problem := api.NewProblem(err)
		if problem.Status == http.StatusInternalServerError {
			c.logFailure(err)
		}
		events.put("error", "", problem)
	}
	events.flush()
	return nil
}
