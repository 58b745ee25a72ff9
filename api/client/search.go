package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// messagesTimeout is how long a node may take to compute the response to Messages or SaltStates.
const messagesTimeout = 20 * time.Second

// Search calls handle for each run whose output matches, newest first, as the runs are found. It stops after limit
// runs; 0 means no limit. The query must contain q, and may contain regexp, ignore_case, lines, cursor and the filters
// of Runs. If the stream breaks, the search resumes at the same position, on another node if there is one.
func (c *Client) Search(
	ctx context.Context, query url.Values, limit int, handle func(Answer[api.FoundRun]) error,
) (api.SearchEnd, error) {
	s := searchStream{query: url.Values{"format": {"sse"}}, handle: handle}
	maps.Copy(s.query, query)
	limit = cmp.Or(limit, 1<<31-1)
	unreadable := 0
	var missing api.MissingOutput
	for {
		s.end = nil
		err := c.retryStream(ctx, streamRetryTimeout, nil, func() (progressed, done bool, err error) {
			cursor := s.query.Get("cursor")
			if s.runCount == limit { // the stream broke just before its end event
				s.end = &api.SearchEnd{NextCursor: cursor}
				return true, true, nil
			}
			s.query.Set("limit", strconv.Itoa(limit-s.runCount))
			stopped, err := c.streamEvents(ctx, "search", s.query, false, s.handleEvent)
			if s.end != nil {
				return true, true, nil
			}
			progressed = s.query.Get("cursor") != cursor
			// The count for the runs searched so far was in the end event, which was lost.
			missing.AtLeast = missing.AtLeast || progressed
			return progressed, stopped && !errors.Is(err, errStreamBroken), cmp.Or(err, errStreamBroken)
		})
		if err != nil {
			return api.SearchEnd{}, err
		}
		missing.Deleted += s.end.Missing.Deleted
		missing.NotRestored += s.end.Missing.NotRestored
		missing.AtLeast = missing.AtLeast || s.end.Missing.AtLeast
		s.end.Missing = missing
		unreadable = max(unreadable, s.end.Unreadable)
		if s.end.NextCursor == "" || s.runCount == limit {
			s.end.Unreadable = unreadable
			s.end.Complete = s.end.Complete && unreadable == 0
			return *s.end, nil
		}
	}
}

// searchStream tracks the progress of a streaming output search. Its query holds the cursor of the last event received.
type searchStream struct {
	query    url.Values
	handle   func(Answer[api.FoundRun]) error
	runCount int
	end      *api.SearchEnd
}

func (s *searchStream) handleEvent(e sseEvent) error {
	if e.id != "" {
		s.query.Set("cursor", e.id)
	}
	var err error
	switch e.kind {
	case "run":
		found := Answer[api.FoundRun]{Raw: e.data}
		if err = json.Unmarshal(e.data, &found.Value); err == nil {
			s.runCount++
			return s.handle(found)
		}
	case "end":
		var end api.SearchEnd
		if err = json.Unmarshal(e.data, &end); err == nil {
			s.end = &end
		}
	case "error":
		var p api.Problem
		if err = json.Unmarshal(e.data, &p); err == nil && p.Retryable {
			return fmt.Errorf("%w: %w", errStreamBroken, p.Err())
		} else if err == nil {
			return p.Err()
		}
	}
	if err != nil {
		return fmt.Errorf("read event %q of the search: %w", e.kind, err)
	}
	return nil
}

// Messages searches the output of runs, and returns the matching lines with similar ones grouped together. The query
// parameter "q" is the search text. Without it, Messages groups the last output line of each failed machine. If one
// response can't cover the whole history, use the result's NextCursor to continue with older runs.
func (c *Client) Messages(ctx context.Context, query url.Values) (Answer[api.Messages], error) {
	return doJSONRequest[api.Messages](ctx, c, request{
		method: http.MethodGet, path: "messages", query: query, extraTimeout: messagesTimeout,
	})
}

// SaltStates returns the Salt states that changed, would change or failed in the runs that query selects.
func (c *Client) SaltStates(ctx context.Context, query url.Values) (Answer[api.SaltStates], error) {
	return doJSONRequest[api.SaltStates](ctx, c, request{
		method: http.MethodGet, path: "salt-states", query: query, extraTimeout: messagesTimeout,
	})
}
