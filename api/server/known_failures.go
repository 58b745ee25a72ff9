package server

import (
	"net/http"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// A user can mark a failing job as a known failure, to show that someone is aware of the problem. The mark covers the
// problems that are open when it is set, each until it ends.

func (c *apiCall) markJobFailureAsKnown(body api.KnownBody) error {
	const unmark = false
	return c.serveKnownFailureUpdate(body, unmark)
}

func (c *apiCall) unmarkJobFailureAsKnown() error {
	const unmark = true
	return c.serveKnownFailureUpdate(api.KnownBody{}, unmark)
}

// serveKnownFailureUpdate marks a job as a known failure, or removes that mark if unmark is true. The request path
// names the job. The response shows the job's mark after the change.
func (c *apiCall) serveKnownFailureUpdate(body api.KnownBody, unmark bool) error {
	name := c.r.PathValue("job")
	if err := c.setKnownFailureMark(name, body, unmark); err != nil {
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
func (c *apiCall) setKnownFailureMark(job string, body api.KnownBody, unmark bool) error {
	if err := checkTextField("remark", body.Remark, maxNoteLen); err != nil {
		return err
	}
	view, err := c.readStateForRequest()
	if err != nil {
		return err
	}
	status, err := summary.FindJob(view, job)
	if err != nil {
		return err
	}

	// Scripts mark a job after any run that wasn't ok. If that run opened no problem, as after a kill, there is nothing
	// to mark. The command is proposed all the same, because applying it checks the caller's groups.
	err = c.proposeKnownFailureMark(job, body, unmark)
	lastRunNotOK := status.StatusRun != nil && status.StatusRun.State != model.RunOK
	if model.CodeOf(err) == model.CodeConflict && lastRunNotOK {
		return nil
	}
	return err
}

func (c *apiCall) proposeKnownFailureMark(job string, body api.KnownBody, unmark bool) error {
	if body.For == 0 {
		return c.node.MarkKnown(c.ctx(), c.actor, job, body.Remark, unmark)
	}
	return c.node.MarkKnownFor(c.ctx(), c.actor, job, body.Remark, time.Duration(body.For))
}
