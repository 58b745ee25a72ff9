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

// messagesWait is how long a node may work on the answer to Messages.
const messagesWait = 20 * time.Second

// Search hands the runs whose output matches to each as they are found, newest first: so many at most, all for 0. The query has q, and may
// have regexp, ignore_case, lines, cursor and the filters of Runs. A search that breaks off continues where it was, on another node if
// there is one.
func (c *Client) Search(ctx context.Context, query url.Values, most int, each func(Answer[api.FoundRun]) error) (api.SearchEnd, error) {
	s := searchStream{query: url.Values{"format": {"sse"}}, each: each}
	maps.Copy(s.query, query)
	most = cmp.Or(most, 1<<31-1)
	unreadable := 0
	var missing api.MissingOutput
	for {
		s.end = nil
		err := c.keepOn(ctx, patienceOnce, nil, func() (moved, done bool, err error) {
			cursor := s.query.Get("cursor")
			if s.runs == most { // it broke off just before its end
				s.end = &api.SearchEnd{NextCursor: cursor}
				return true, true, nil
			}
			s.query.Set("limit", strconv.Itoa(most-s.runs))
			refused, err := c.stream(ctx, "search", s.query, false, s.take)
			if s.end != nil {
				return true, true, nil
			}
			moved = s.query.Get("cursor") != cursor
			missing.AtLeast = missing.AtLeast || moved // the count for the runs passed so far was in the lost end
			return moved, refused && !errors.Is(err, errBroken), cmp.Or(err, errBroken)
		})
		if err != nil {
			return api.SearchEnd{}, err
		}
		missing.Deleted += s.end.Missing.Deleted
		missing.NotRestored += s.end.Missing.NotRestored
		missing.AtLeast = missing.AtLeast || s.end.Missing.AtLeast
		s.end.Missing = missing
		if unreadable = max(unreadable, s.end.Unreadable); s.end.NextCursor == "" || s.runs == most {
			s.end.Unreadable, s.end.Complete = unreadable, s.end.Complete && unreadable == 0
			return *s.end, nil
		}
	}
}

// searchStream is a search in progress. The cursor in its query follows the events.
type searchStream struct {
	query url.Values
	each  func(Answer[api.FoundRun]) error
	runs  int
	end   *api.SearchEnd
}

func (s *searchStream) take(e sent) error {
	if e.id != "" {
		s.query.Set("cursor", e.id)
	}
	var err error
	switch e.kind {
	case "run":
		found := Answer[api.FoundRun]{Raw: e.data}
		if err = json.Unmarshal(e.data, &found.Value); err == nil {
			s.runs++
			return s.each(found)
		}
	case "end":
		var end api.SearchEnd
		if err = json.Unmarshal(e.data, &end); err == nil {
			s.end = &end
		}
	case "error":
		var p api.Problem
		if err = json.Unmarshal(e.data, &p); err == nil && p.Retryable {
			return fmt.Errorf("%w: %w", errBroken, p.Err())
		} else if err == nil {
			return p.Err()
		}
	}
	if err != nil {
		return fmt.Errorf("read event %q of the search: %w", e.kind, err)
	}
	return nil
}

// Messages groups the lines that match the query's q by their message; without q, the last lines of machines that failed. If the history is
// too long for one answer, its NextCursor continues with older runs.
func (c *Client) Messages(ctx context.Context, query url.Values) (Answer[api.Messages], error) {
	return call[api.Messages](ctx, c, request{method: http.MethodGet, path: "messages", query: query, wait: messagesWait})
}
