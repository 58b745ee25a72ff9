package server

import (
	"net/http"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

func (c *call) putKnownFailure(body api.KnownBody) error {
	return c.updateKnownFailure(body.Remark, false)
}

func (c *call) deleteKnownFailure() error { return c.updateKnownFailure("", true) }

func (c *call) updateKnownFailure(remark string, unmark bool) error {
	name := c.r.PathValue("job")
	if err := c.markFailureKnown(name, remark, unmark); err != nil {
		return err
	}
	view, err := c.readAfterWrite()
	if err != nil {
		return err
	}
	job, _ := view.Job(name)
	return c.respond(http.StatusOK, api.KnownJob{Job: name, Known: summary.KnownOf(job.Known)})
}

func (c *call) markFailureKnown(job, remark string, unmark bool) error {
	if err := checkTextField("remark", remark, maxNoteLen); err != nil {
		return err
	}
	view, err := c.readRequestedView()
	if err != nil {
		return err
	}
	if _, err := summary.FindJob(view, job); err != nil {
		return err
	}
	return c.srv.cfg.Node.MarkKnown(c.r.Context(), c.actor, job, remark, unmark)
}
