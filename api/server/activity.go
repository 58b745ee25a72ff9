package server

import (
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// getUserActivityLog lists what users have done, such as starting or killing runs, newest first.
func (c *apiCall) getUserActivityLog() error {
	query := c.parseActivityQuery()
	return c.respondFromView(func(view summary.View) (any, error) {
		return c.buildActivityPage(c.summarizerFor(view), query)
	})
}

// parseActivityQuery parses the filters of a request for the list of user actions.
func (c *apiCall) parseActivityQuery() summary.ActivityQuery {
	query := summary.ActivityQuery{
		Person:        c.params["person"],
		Kinds:         summary.SplitNames(c.params["kind"]),
		Group:         c.params["group"],
		IncludeTokens: c.caller.role >= permissions[needTokens].minRole,
	}

	limit, before := c.parseNumericPagination(cursorActivity, int64Key)
	query.Limit = limit
	query.Before = api.Time(before)

	for _, kind := range query.Kinds {
		if !slices.Contains(api.ActionKinds(), kind) {
			c.recordParamError(invalidParamError("kind", kind, "one of "+strings.Join(api.ActionKinds(), ", ")))
		}
		if kind == api.ActionToken && !query.IncludeTokens {
			c.recordParamError(model.Errorf(model.CodeForbidden, "listing tokens needs the role %s",
				permissions[needTokens].minRole))
		}
	}
	return query
}

// buildActivityPage returns the page of user actions that query selects, with the cursor for the next page.
func (c *apiCall) buildActivityPage(summarizer *summary.Summarizer, query summary.ActivityQuery) (api.Activity, error) {
	out, err := summarizer.Activity(c.ctx(), query)
	if out.Before != 0 {
		out.NextCursor = encodeNumericCursor(cursorActivity, uint64(out.Before))
	}

	// If nothing matches at all, tell the client which names in the filters are unknown.
	isFirstPage := query.Before == 0
	if err == nil && isFirstPage && len(out.Items) == 0 {
		out.Notes = summarizer.CheckActivityNames(c.ctx(), &query)
	}
	return out, err
}
