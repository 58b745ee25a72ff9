package server

import (
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

func (c *apiCall) listJobs() error {
	limit, after := c.parsePagination(cursorJobs)
	group, hasGroup := c.params["group"]
	name, text := c.params["name"], c.params["q"] // q searches descriptions too
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		// Select the jobs on this page.
		page := preencodedListPage{index: view.Index()}
		var jobs []*model.JobStatus
		view.Jobs(after, func(job model.JobStatus) bool {
			matches := api.NameMatchesSearch(job.Job.Name, name) &&
				api.JobMatchesSearch(job.Job.Name, job.Job.Description, text)
			inGroup := !hasGroup || job.Job.Group == group
			if !matches || !inGroup {
				return true
			}
			if len(jobs) == limit {
				page.nextCursor = encodeCursor(cursorJobs, jobs[limit-1].Job.Name)
				return false
			}
			jobs = append(jobs, &job)
			return true
		})

		summarizer := c.summarizerFor(view)
		nextScheduled, err := summarizer.NextStartTimes(c.ctx(), jobs)
		if err != nil {
			return nil, err
		}
		for i, job := range jobs {
			item, err := c.backend().encodeJob(summarizer, job, nextScheduled[i])
			if err != nil {
				return nil, err
			}
			page.items = append(page.items, item)
		}

		// Tell the client if the group is unknown. It may be misspelled.
		isEmpty := len(jobs) == 0
		page.notes = c.notesOnUnknownNames(view, &summary.RunQuery{Group: group}, isEmpty)
		return page, nil
	})
}

// jobFromPath returns the job that the request path names.
func (c *apiCall) jobFromPath(view summary.View) (model.JobStatus, error) {
	return summary.FindJob(view, c.r.PathValue("job"))
}

func (c *apiCall) getJob() error {
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		job, err := c.jobFromPath(view)
		if err != nil {
			return nil, err
		}
		summarizer := c.summarizerFor(view)
		next, err := summarizer.NextStartTimes(c.ctx(), []*model.JobStatus{&job})
		if err != nil {
			return nil, err
		}
		return summarizer.FullJob(&job, next[0]), nil
	})
}

// listNextScheduledTimes lists a job's next scheduled times.
func (c *apiCall) listNextScheduledTimes() error {
	count := c.intParam("n", defaultNextTicks, 1, maxNextTicks)
	after := c.timeParam("after", c.now())
	return c.respondFromView(func(view summary.View) (any, error) {
		job, err := c.jobFromPath(view)
		if err != nil {
			return nil, err
		}
		return cronexpr.CompileCached(&job.Job.Schedule).Explain(after, int(count)), nil
	})
}

func (c *apiCall) pauseJob(body api.PauseBody) error {
	forever := body.For == 0 && body.Until == 0 // without an end, the pause lasts until the job is resumed
	window := model.Window{Scope: model.ScopeJob, Name: c.r.PathValue("job"), Pause: true}
	return c.respondOrError(c.startMaintenanceOrPause(window, api.MaintenanceBody{PauseBody: body, Forever: forever}))
}

func (c *apiCall) resumeJob() error {
	view, err := c.readStateForRequest()
	if err != nil {
		return err
	}
	if _, err := c.jobFromPath(view); err != nil {
		return err
	}
	return c.respondOrError(c.endWindows(model.WindowFilter{
		Scope: model.ScopeJob, Name: c.r.PathValue("job"), Pause: true, AnyOwner: c.boolParam("force"),
	}))
}
