package server

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// A planned start is a manual run that a user has scheduled for a later time. When it is due, it becomes a run with the
// same ID.

// allJobs can be passed to PlannedStarts in place of a job name, to select every job.
const allJobs = ""

// listPlannedStarts lists the manual runs that are planned for later, earliest first. It includes those of jobs that
// have been removed.
func (c *apiCall) listPlannedStarts() error {
	group, hasGroup := c.params["group"]
	limit, after := c.parsePagination(cursorPlannedStarts)
	afterTime, afterID, _ := strings.Cut(after, " ")
	afterMillis, _ := strconv.ParseInt(afterTime, 10, 64) // 0 on the first page

	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		page := newEmptyPage[api.PlannedManualStart](view)
		summarizer := c.summarizerFor(view)

		// Predicting a start's problems is slow, so describe only the starts on this page.
		view.ScanPlannedStarts(afterMillis, afterID, func(p model.PlannedStart) bool {
			if j, ok := view.Job(p.Request.Job); ok {
				p.Group = j.Job.Group // the job may have moved
			}
			inGroup := !hasGroup || p.Group == group
			if !inGroup || !matchesJobList(c.params["job"], p.Request.Job) {
				return true
			}
			if len(page.Items) == limit {
				last := &page.Items[limit-1]
				page.NextCursor = encodeCursor(cursorPlannedStarts, fmt.Sprintf("%016d %s", last.At, last.ID))
				return false
			}
			item, _ := summarizer.PlannedStart(p.ID) // it is in the view
			page.Items = append(page.Items, item)
			return true
		})

		if isEmpty := len(page.Items) == 0; isEmpty {
			page.Notes = c.notesOnUnknownNames(view, &summary.RunQuery{Job: c.params["job"], Group: group}, isEmpty)
		}
		return page, nil
	})
}

// matchesJobList reports whether job is one of the comma-separated names or patterns in list. An empty list matches
// every job.
func matchesJobList(list, job string) bool {
	for _, name := range summary.SplitNames(list) {
		if name == job || (model.IsPattern(name) && model.MatchPattern(name, job)) {
			return true
		}
	}
	return list == "" || list == job // a job's name may itself contain a comma
}

// respondWithPlannedStart schedules a manual run for the given time. It then responds with 202 Accepted and a
// description of the planned run.
func (c *apiCall) respondWithPlannedStart(req model.StartRequest, at api.Time) error {
	planned, err := c.planManualRun(req, at)
	if err != nil {
		return err
	}
	c.w.Header().Set("Location", "/api/v1/planned-starts/"+api.PathEscape(planned.ID))
	return c.respond(http.StatusAccepted, api.StartAccepted{PlannedStart: planned})
}

// planManualRun validates req and schedules its run for the given time, rounded up to a whole second.
func (c *apiCall) planManualRun(req model.StartRequest, at api.Time) (api.PlannedManualStart, error) {
	// Don't reject past times here: a client must be able to repeat an accepted request after the planned time has
	// passed. The state machine validates the time.
	req.At = (int64(at) + 999) / 1000 // milliseconds to seconds
	if req.At == 0 {
		req.At = -1 // 0 would start the job now, so use another time in the past
	}

	if err := c.checkStartRequest(&req); err != nil {
		return api.PlannedManualStart{}, err
	}
	id, err := c.node.PlanStart(c.ctx(), c.actor, req)
	if err != nil {
		return api.PlannedManualStart{}, err
	}

	view, err := c.readLocalState()
	if err != nil {
		return api.PlannedManualStart{}, err
	}
	planned, err := c.summarizerFor(view).PlannedStart(id)
	if err != nil {
		return planned, model.Errorf(model.CodeNotFound, "run %s is no longer in the history", id)
	}
	return planned, nil
}

// cancelPlannedStart cancels a run that was planned for later. If the run has just started, it is killed instead. The
// list of machines must be empty, because a planned start can only be canceled as a whole.
func (c *apiCall) cancelPlannedStart(id string, machines []string) (api.Killed, error) {
	if len(machines) > 0 {
		return api.Killed{}, model.Errorf(model.CodeConflict,
			"%s is a planned start, which can't be canceled on single machines", id).
			WithHint("name no machines to cancel it entirely, then plan it again for the machines that you want")
	}

	// CodeNotFound may mean that the start has just become a run, so look for that run before giving up.
	cancelErr := c.node.CancelPlannedStart(c.ctx(), c.actor, id)
	if cancelErr != nil && model.CodeOf(cancelErr) != model.CodeNotFound {
		return api.Killed{}, cancelErr
	}
	view, err := c.readStateAfterWrite()
	if err != nil {
		return api.Killed{}, err
	}
	if run, ok := view.RunByID(id); ok {
		return c.killExistingRun(view, run, machines) // the list is empty, which means all machines
	}

	// There is no such run. Either the start was canceled, or the ID is unknown and cancelErr says so.
	return api.Killed{Run: id, StartCanceled: true}, cancelErr
}

// countCanceledStarts returns how many of the named actor's starts are pending in before, and canceled in after.
func countCanceledStarts(before, after summary.View, actor string) (count int) {
	for _, p := range before.PlannedStarts(allJobs) {
		if current, _ := after.PlannedStart(p.ID); p.Actor == actor && current.State == model.StartCanceled {
			count++
		}
	}
	return count
}
