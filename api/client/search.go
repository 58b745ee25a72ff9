package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// A node sends search results in pages. Each page is a stream of server-sent events: a "run" event for each match, and
// then an "end" or "error" event. The ID of each event is a cursor. The client sends the last cursor back, both to get
// the next page and to resume a broken stream.

// messagesTimeout is the extra time that the client allows a node for [Client.Messages] and [Client.SaltStates], which
// scan the output of many runs.
const messagesTimeout = 20 * time.Second

// Search searches the output of runs, and calls handle for each run that matches, newest first. It stops after limit
// runs; 0 means no limit. If the connection breaks, the search resumes where it stopped.
//
// The query parameter "q" holds the search text. The query may also contain "regexp", "ignore_case", "lines", "cursor"
// and the filters of [Client.Runs].
func (c *Client) Search(
	ctx context.Context, query url.Values, limit int, handle func(Answer[api.FoundRun]) error,
) (api.SearchEnd, error) {
	limit = cmp.Or(limit, math.MaxInt32)
	s := searchStream{client: c, query: url.Values{"format": {"sse"}}, limit: limit, handle: handle}
	maps.Copy(s.query, query)

	for {
		s.pageEnd = nil
		err := c.retryStream(ctx, retryOptions{}, func() (streamAttemptResult, error) { return s.readPage(ctx) })
		if err != nil {
			return api.SearchEnd{}, err
		}
		s.addPageToTotals()

		if s.pageEnd.NextCursor == "" || s.runCount == limit {
			end := *s.pageEnd
			end.Missing = s.missing
			end.Unreadable = s.unreadable
			end.Complete = end.Complete && s.unreadable == 0
			return end, nil
		}
	}
}

// searchStream tracks the progress of one call to [Client.Search], across pages and broken connections.
type searchStream struct {
	client *Client
	query  url.Values // the search parameters, with the cursor of the last event received
	limit  int        // the maximum number of runs to deliver
	handle func(Answer[api.FoundRun]) error

	pageEnd    *api.SearchEnd    // the "end" event of the current page; nil until it arrives
	runCount   int               // the number of runs delivered so far
	missing    api.MissingOutput // the runs whose output is no longer stored, summed over all pages
	unreadable int               // the highest number of damaged output files that a page reported
}

// readPage makes one attempt to read the rest of the current page. It sets s.pageEnd once the page is complete. If the
// result's done field is false, retryStream may call readPage again.
func (s *searchStream) readPage(ctx context.Context) (streamAttemptResult, error) {
	startCursor := s.query.Get("cursor")
	if s.runCount == s.limit {
		// The previous attempt delivered all wanted runs, and broke just before its "end" event.
		s.pageEnd = &api.SearchEnd{NextCursor: startCursor}
		return streamAttemptResult{done: true}, nil
	}

	s.query.Set("limit", strconv.Itoa(s.limit-s.runCount))
	r := request{method: http.MethodGet, path: "search", query: s.query}
	handlerFailed, err := s.client.streamEvents(ctx, r, s.handleEvent)
	if s.pageEnd != nil {
		return streamAttemptResult{done: true}, nil
	}

	progressed := s.query.Get("cursor") != startCursor
	if progressed {
		// Only the "end" event counts the missing output of the runs just searched, so the total may be too low.
		s.missing.AtLeast = true
	}
	if err == nil {
		err = errStreamBroken // the response had no "end" event
	}
	// handleEvent returns errStreamBroken for a node's temporary error. Its other errors end the search.
	done := handlerFailed && !errors.Is(err, errStreamBroken)
	return streamAttemptResult{progressed: progressed, done: done}, err
}

// addPageToTotals adds the counts in s.pageEnd to the totals of the whole search.
func (s *searchStream) addPageToTotals() {
	page := s.pageEnd
	s.missing.Deleted += page.Missing.Deleted
	s.missing.NotRestored += page.Missing.NotRestored
	s.missing.AtLeast = s.missing.AtLeast || page.Missing.AtLeast
	s.unreadable = max(s.unreadable, page.Unreadable) // each page counts all of the node's damaged files
}

func (s *searchStream) handleEvent(e sseEvent) error {
	if e.id != "" {
		s.query.Set("cursor", e.id)
	}

	switch e.kind {
	case "run":
		found := Answer[api.FoundRun]{Raw: e.data}
		if err := decodeSearchEvent(e, &found.Value); err != nil {
			return err
		}
		s.runCount++
		return s.handle(found)
	case "end":
		var end api.SearchEnd
		if err := decodeSearchEvent(e, &end); err != nil {
			return err
		}
		s.pageEnd = &end
	case "error":
		var problem api.ErrorBody
		if err := decodeSearchEvent(e, &problem); err != nil {
			return err
		}
		if problem.Retryable {
			return fmt.Errorf("%w: %w", errStreamBroken, problem.Err())
		}
		return problem.Err()
	}
	return nil
}

func decodeSearchEvent(e sseEvent, dest any) error {
	if err := json.Unmarshal(e.data, dest); err != nil {
		return fmt.Errorf("read event %q of the search: %w", e.kind, err)
	}
	return nil
}

// Messages searches the output of runs for the text in the query parameter "q". It returns the matching lines, with
// similar lines grouped together. Without "q", it groups the last line of output of each failed machine.
//
// One response may not cover the whole history. Use its NextCursor to continue with older runs.
func (c *Client) Messages(ctx context.Context, query url.Values) (Answer[api.Messages], error) {
	return doJSONRequest[api.Messages](ctx, c, request{
		method: http.MethodGet, path: "messages", query: query, extraTimeout: messagesTimeout,
	})
}

// SaltStates returns the Salt states that changed or failed in the runs that query selects. It includes the states that
// a test run would have changed.
func (c *Client) SaltStates(ctx context.Context, query url.Values) (Answer[api.SaltStates], error) {
	return doJSONRequest[api.SaltStates](ctx, c, request{
		method: http.MethodGet, path: "salt-states", query: query, extraTimeout: messagesTimeout,
	})
}
