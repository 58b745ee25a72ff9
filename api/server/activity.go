package server

import (
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// activityQuery reads the filters of a request for what people did.
func (c *call) activityQuery() summary.ActivityQuery {
	q := summary.ActivityQuery{
		Person: c.params["person"], Kinds: summary.SplitNames(c.params["kind"]), Group: c.params["group"], Tokens: c.who.role >= rights[needTokens].role,
	}
	limit, before := c.numberedPlace(cursorActivity, 63)
	q.Limit, q.Before = limit, api.Time(before)
	for _, kind := range q.Kinds {
		if !slices.Contains(api.ActionKinds(), kind) {
			c.refuse(badParam("kind", kind, "one of "+strings.Join(api.ActionKinds(), ", ")))
		}
		if kind == api.ActionToken && !q.Tokens {
			c.refuse(saltpeter.Errorf(saltpeter.CodeForbidden, "listing tokens needs the role %s", rights[needTokens].role))
		}
	}
	return q
}

func (c *call) activity(sc *summary.Summarizer, q summary.ActivityQuery) (api.Activity, error) {
	out, err := sc.Activity(c.r.Context(), q)
	if out.Before != 0 {
		out.NextCursor = numberCursor(cursorActivity, uint64(out.Before))
	}
	return out, err
}

func (c *call) getActivity() error {
	q := c.activityQuery()
	return c.once(func(v summary.View) (any, error) { return c.activity(c.s.summaries.At(v), q) })
}
