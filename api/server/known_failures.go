package server

import (
	"net/http"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// A user can mark a failing job as a known failure, to show that someone is aware of the problem. The mark lasts until
// the job's next success.

func (c *apiCall) markJobFailureAsKnown(body api.KnownBody) error {
	const unmark = false
	return c.serveKnownFailureUpdate(body.Remark, unmark)
}

func (c *apiCall) unmarkJobFailureAsKnown() error {
	const remark, unmark = "", true
	return c.serveKnownFailureUpdate(remark, unmark)
}

// serveKnownFailureUpdate marks a job as a known failure, or removes that mark if unmark is true. The request path
// names the job. The response shows the job's mark after the change.
func (c *apiCall) serveKnownFailureUpdate(remark string, unmark bool) error {
	name := c.r.PathValue("job")
	if err := c.setKnownFailureMark(name, remark, unmark); err != nil {
		return err
	}
	view, err := c.readStateAfterWrite()
	if err != nil {
		return err
	}
	job, _ := view.Job(name)
	return c.respond(http.StatusOK, api.KnownJob{Job: name, Known: summary.KnownFailureOf(job.Known)})
}

// setKnownFailureMark marks a job's failure as known. If unmark is true, it removes the mark instead.
func (c *apiCall) setKnownFailureMark(job, remark string, unmark bool) error {
	if err := checkTextField("remark", remark, maxNoteLen); err != nil {
		return err
	}
	view, err := c.readStateForRequest()
	if err != nil {
		return err
	}
	if _, err := summary.FindJob(view, job); err != nil {
		return err
	}
	return c.srv.cfg.Node.MarkKnown(c.r.Context(), c.actor, job, remark, unmark)
}
