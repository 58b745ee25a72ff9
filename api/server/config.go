package server

import (
	"net/http"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// listConfigRevisions lists the revisions of the configuration, newest first.
func (c *apiCall) listConfigRevisions() error {
	limit, before := c.parseNumericPagination(cursorConfig, uint64Key)
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		page := newEmptyPage[api.Revision](view)
		for _, revision := range slices.Backward(view.Revisions()) {
			if before != 0 && revision.Number >= before {
				continue
			}
			if len(page.Items) == limit {
				page.NextCursor = encodeNumericCursor(cursorConfig, page.Items[limit-1].Revision)
				break
			}
			page.Items = append(page.Items, summary.RevisionOf(&revision))
		}
		return page, nil
	})
}

// reloadConfig makes the leader reload its configuration files, and responds with the revision that is then active.
func (c *apiCall) reloadConfig(body api.ForceBody) error {
	return c.respondWithReloadResult(c.node.Reload(c.ctx(), c.actor, body.Force))
}

// respondWithReloadResult sends the response to a configuration reload: the outcome of reading the leader's files, and
// the active revision. If err is not nil, it sends nothing and returns err.
func (c *apiCall) respondWithReloadResult(result api.FilesRead, err error) error {
	if err != nil {
		return err
	}

	c.freshView = nil // the cached view predates the reload
	view, err := c.readState(c.ctx(), strongRead)
	if err != nil {
		return err
	}

	result.Problems = append([]model.Diagnostic{}, result.Problems...) // encode nil as [], not null
	return c.respond(http.StatusOK, api.Reloaded{
		FilesRead: result,
		Revision:  view.Revision().Number,
		Since:     api.Time(view.Revision().Millis),
		Jobs:      view.JobCount(),
	})
}
