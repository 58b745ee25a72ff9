package main

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter/api"
)

// This file handles the case that "spctl why --at" finds neither a run nor a skipped start at the requested time. It
// infers the reason from the job's schedule, from when the job was last edited, and from how far back its history goes.
//
// The due argument is the time or the whole day that --at selects. diag.Next is the job's first scheduled time at or
// after due.from, or 0 if there is none. So the job is due in that period if due contains diag.Next.

// describeMissingStart returns lines that explain why the history has no record of the job in the given period.
func (c *cli) describeMissingStart(diag *jobDiagnosis, due timeRange) []string {
	at := api.TimeOf(due.from)
	isDue := due.contains(diag.Next)
	if isDue {
		at = diag.Next // --at may be a whole day, so name the time at which the job was due
	}
	noRecord := "no record of a start at " + c.formatTime(at)

	// The current schedule explains a past time only if the job has not been added or edited since.
	revision := diag.Revision // the configuration revision that added or last edited the job; nil if unknown
	unchangedSince := revision == nil || revision.Since <= at
	if unchangedSince || at.Time().After(c.now()) {
		return []string{c.explainNoRunAt(diag, due)}
	}

	editedJobCount := revision.Changed
	isBeforeHistory := diag.HistoryFrom != 0 // it is set only if the history begins after due.from
	switch {
	case editedJobCount == 0: // the revision must have added this job
		return []string{noRecord + ": the job was added later, at " + c.formatTime(revision.Since)}
	case isDue && isBeforeHistory: // any record has been deleted
		return []string{c.explainNoRunAt(diag, due)}
	default:
		return []string{
			noRecord + ": the job was added or last edited later, at " + c.formatTime(revision.Since),
			"by its current schedule, " + cmp.Or(c.describeNotDue(diag, due), "it is due then"),
		}
	}
}

// explainNoRunAt explains why a job has no run at the given time. For example, the job was not due, or the time is
// in the future or before the stored history.
func (c *cli) explainNoRunAt(diag *jobDiagnosis, due timeRange) string {
	whyNotDue := c.describeNotDue(diag, due)
	next := c.formatTime(diag.Next)
	isBeforeHistory := diag.HistoryFrom != 0
	switch {
	case whyNotDue != "" && isBeforeHistory && diag.Revision == nil:
		// It is unknown when the job was added, so it may not have existed yet.
		return "the job's history begins at " + c.formatTime(diag.HistoryFrom) +
			"; by its current schedule, " + whyNotDue
	case whyNotDue != "":
		return whyNotDue
	case diag.Next.Time().After(c.now()):
		return "that is in the future: it is due at " + next
	case isBeforeHistory:
		return "no record of a start at " + next + ": the job's history begins at " + c.formatTime(diag.HistoryFrom)
	default:
		return "it was due at " + next + ", but there is no record of it; " +
			"the cluster may have been starting, or was restored later; see: spctl activity"
	}
}

// describeNotDue explains why the job is not due at the given time. It returns "" if the job is due.
func (c *cli) describeNotDue(diag *jobDiagnosis, due timeRange) string {
	switch {
	case diag.Off != "": // names the calendar or the "every" interval that excludes the day
		return fmt.Sprintf("it is not due on %s: %s", due.from.Format("Mon 2006-01-02"), diag.Off)
	case startsOnlyAfterOtherJobs(&diag.Job):
		triggerJobs := cmp.Or(diag.Job.After, diag.Job.AfterFailure, strings.Join(diag.Job.AfterAll, ", "))
		return "it has no times of its own, and was not started by " + triggerJobs + " then"
	case diag.Next == 0:
		return "it is not due then, or at any later time"
	case !due.contains(diag.Next):
		return "it is not due then; next due: " + c.formatTime(diag.Next)
	default:
		return ""
	}
}
