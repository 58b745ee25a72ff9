package server

import (
	"net/http"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// listRevisions lists the newest revisions first.
func (c *call) listRevisions() error {
	limit, before := c.numberedPlace(cursorConfig, 64)
	return c.watch(func(v summary.View) (any, error) {
		page := listing[api.Revision]{Items: []api.Revision{}, Index: v.Index()}
		for _, r := range slices.Backward(v.History()) {
			if before != 0 && r.Number >= before {
				continue
			}
			if len(page.Items) == limit {
				page.NextCursor = numberCursor(cursorConfig, page.Items[limit-1].Revision)
				break
			}
			page.Items = append(page.Items, summary.RevisionOf(&r))
		}
		return page, nil
	})
}

// reloadConfig has the leader read its files, and tells what is active then.
func (c *call) reloadConfig(body api.ForceBody) error {
	return c.tellRead(c.s.cfg.Node.Reload(c.r.Context(), c.by, body.Force))
}

// tellRead tells what became of the leader's files, and what is active now.
func (c *call) tellRead(got api.FilesRead, err error) error {
	if err != nil {
		return err
	}
	c.fresh = nil // it is of before
	v, err := c.read(c.r.Context(), false)
	if err != nil {
		return err
	}
	got.Problems = append([]saltpeter.Problem{}, got.Problems...)
	return c.reply(http.StatusOK, api.Reloaded{FilesRead: got, Revision: v.Revision().Number, Since: api.Time(v.Revision().Millis), Jobs: v.JobCount()})
}
