package main

import (
	"context"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/model"
)

// diagnoseRemovedJob implements "spctl why" for a job that is not in the configuration but still has runs in the
// history. newest is the job's newest run.
func (c *cli) diagnoseRemovedJob(ctx context.Context, cl *client.Client, newest *api.Run, due timeRange) error {
	diag := jobDiagnosis{Job: api.Job{Name: newest.Job, Group: newest.Group}}
	var run *api.Run // the run to describe, if any
	var lines []string

	// The runs of "spctl exec" also get here, because their job is not in the configuration either.
	if newest.Cause == model.CauseExec {
		lines = append(lines, "one-off commands belong to no job; see: "+commandHint("runs", newest.Job))
		if due.isZero() { // one-off commands are never due, so none of them matches --at
			run = newest
		}
	} else {
		diag.Removed = true
		lines = append(lines, newest.Job+" was removed; its runs are kept: "+commandHint("runs", newest.Job))
		var err error
		if run, diag.Skip, err = findRunOrSkip(ctx, cl, &diag.Job, due); err != nil {
			return err
		}
	}

	if diag.Skip != nil {
		lines = append(lines, c.skipSummaryLine(diag.Skip))
	}
	if run != nil {
		detail, err := cl.RunDetail(ctx, run.ID)
		if err != nil {
			return err
		}
		diag.Run = &detail.Value
		lines = append(lines, c.describeRun(diag.Run)...)
	}
	if run == nil && diag.Skip == nil {
		lines = append(lines, "the history has no start that was due at "+c.formatTime(api.TimeOf(due.from)))
	}

	if c.wantsJSONOrYAML() {
		return c.printValue(diag)
	}
	c.printLinesWithJobWarnings(ctx, cl, &diag, lines)
	return nil
}
