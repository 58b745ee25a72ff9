package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
)

func (c *cli) whyCommand() *cobra.Command {
	var at string
	cmd := &cobra.Command{
		Use:   "why JOB [--at 02:00]",
		Short: "Explain what happened to a job's last start, and what to do",
		Long: "Explain what happened to a job's last start, or to the one given with --at, and what to do about it. " +
			"If the job ran, show which machines failed and what they printed. If it didn't, show why.",
		Args: exactArgs("JOB"),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
			return c.diagnoseJob(ctx, cl, args[0], at)
		}),
	}
	cmd.Flags().StringVar(&at, "at", "", "when it was due: 02:00, yesterday 02:00, 2026-12-24 02:00; or a day")
	return c.completeFirstArg(cmd, allJobNames)
}

// jobDiagnosis is the output of "spctl why". It holds what is known about one start of a job: the last start, or the
// one at the time given with --at.
type jobDiagnosis struct {
	Job  api.Job        `json:"job"`
	Run  *api.RunDetail `json:"run"`  // null if there was no run
	Skip *api.JobSkip   `json:"skip"` // why the job did not run; null if it ran
	// Removed reports that the job is no longer in the configuration. Job then has only its name and group.
	Removed bool `json:"removed,omitempty"`
	// Blocker is the earlier run that was still in progress, if the start was skipped because of it.
	Blocker *api.RunDetail `json:"blocker,omitempty"`
	// Failed is an earlier run that failed on machines where the job has not succeeded since. It is nil if the Run
	// field already holds that run.
	Failed *api.RunDetail `json:"failed,omitempty"`
	// Retrying is a failed run whose retry is pending. It is nil if another field already holds that run.
	Retrying *api.RunDetail `json:"retrying,omitempty"`
	// Planned is the "spctl start --at" request that was skipped, if there is one and it is still stored.
	Planned *api.PlannedManualStart `json:"planned_start,omitempty"`
	// Off is why the job is not due on the requested day: the name of a calendar, or the job's "every" interval.
	Off string `json:"off,omitempty"`
	// Next is the first scheduled time at or after the requested time. It is set only if no run or skip was found.
	Next api.Time `json:"next_due,omitempty"`
	// HistoryFrom is when the job's history begins, if that is after the requested time.
	HistoryFrom api.Time `json:"history_from,omitempty"`
	// Revision is the configuration revision that added or last changed the job. It is set only if no run or skip was
	// found at the requested time.
	Revision *api.Revision `json:"revision,omitempty"`
}

// diagnoseJob explains what happened when the job was due at the given time. If the at argument is empty, it explains
// the job's most recent start.
func (c *cli) diagnoseJob(ctx context.Context, cl *client.Client, name, at string) error {
	job, jobErr := cl.Job(ctx, name)
	// A job that was removed from the configuration is not found, but may still have runs.
	runOfRemovedJob := findRunOfInactiveJob(ctx, cl, name, jobErr)
	if jobErr != nil && runOfRemovedJob == nil {
		if _, runErr := cl.Run(ctx, name); runErr == nil {
			return notFoundErrorf("%s is a run, not a job", name).
				WithHint("see: %s", commandHint("runs show", name))
		}
		return explainJobNotFound(ctx, cl, name, jobErr)
	}
	due, err := c.parseDayOrTime(at)
	if err != nil {
		return err
	}
	if runOfRemovedJob != nil {
		return c.diagnoseRemovedJob(ctx, cl, runOfRemovedJob, due)
	}

	diag := jobDiagnosis{Job: job.Value}
	if err := diag.fetchRunOrSkip(ctx, cl, due); err != nil {
		return err
	}
	if at == "" {
		err = diag.fetchEarlierFailures(ctx, cl)
	} else if diag.Run == nil && diag.Skip == nil {
		err = diag.fetchReasonsForNoStart(ctx, cl, due)
	}
	if err != nil {
		return err
	}

	if c.wantsJSONOrYAML() {
		return c.printValue(diag)
	}
	c.printDiagnosis(ctx, cl, &diag, due)
	return nil
}

// fetchRunOrSkip fetches the run that the user asked about, and stores it in d. If the run was skipped, it stores the
// record of the skip instead.
func (d *jobDiagnosis) fetchRunOrSkip(ctx context.Context, cl *client.Client, due timeRange) error {
	run, skip, err := findRunOrSkip(ctx, cl, &d.Job, due)
	if err != nil {
		return err
	}
	d.Skip = skip
	d.Planned = findSkippedPlannedStart(ctx, cl, skip)
	if run != nil {
		detail, err := cl.RunDetail(ctx, run.ID)
		if err != nil {
			return err
		}
		d.Run = &detail.Value
	}
	d.Blocker, err = findBlockingRun(ctx, cl, d)
	return err
}

// fetchEarlierFailures adds up to two earlier failed runs to the diagnosis: one whose failure is still unresolved, and
// one that is waiting to be retried.
func (d *jobDiagnosis) fetchEarlierFailures(ctx context.Context, cl *client.Client) (err error) {
	failedID := ""
	if failure := findFailure(d.Job.Problems); failure != nil {
		failedID = failure.Run
	}
	if shown := d.describedRun(); failedID != "" && (shown == nil || shown.ID != failedID) {
		detail, err := cl.RunDetail(ctx, failedID)
		if err == nil {
			d.Failed = &detail.Value
		} else if !isNotFound(err) { // the run may have left the history
			return err
		}
	}
	d.Retrying, err = findOtherRunAwaitingRetry(ctx, cl, d)
	return err
}

// describedRun returns the run whose machines the diagnosis describes first, or nil.
func (d *jobDiagnosis) describedRun() *api.Run {
	detail := d.Run
	if d.Skip != nil {
		detail = d.Blocker
	}
	if detail == nil {
		return nil
	}
	return &detail.Run
}

// fetchReasonsForNoStart adds the job's schedule, the start of its history and its last edit to the diagnosis. These
// facts may explain why there is no record of the job in the given time range.
func (d *jobDiagnosis) fetchReasonsForNoStart(ctx context.Context, cl *client.Client, due timeRange) (err error) {
	if d.Off, d.Next, err = findExcludedDayReason(ctx, cl, &d.Job, due); err != nil {
		return err
	}
	historyStart, err := fetchHistoryStart(ctx, cl, d.Job.Name)
	if err != nil {
		return err
	}
	if historyStart.Time().After(due.from) {
		d.HistoryFrom = historyStart
	}
	d.Revision, err = findRevision(ctx, cl, d.Job.Revision)
	return err
}

// timeRange is the period selected by the --at flag, which takes a time or a whole day. Both ends are inclusive. The
// zero value means that the flag was not set.
type timeRange struct{ from, to time.Time }

// parseDayOrTime parses the value of --at. A day without a time covers the whole day.
func (c *cli) parseDayOrTime(text string) (due timeRange, err error) {
	if text == "" {
		return due, nil
	}
	day := strings.ToLower(strings.TrimSpace(text))
	if daysAgo := slices.Index([]string{"today", "yesterday"}, day); daysAgo >= 0 {
		day = c.now().In(c.userZone()).AddDate(0, 0, -daysAgo).Format(time.DateOnly)
	}
	if midnight, err := time.ParseInLocation(time.DateOnly, day, c.userZone()); err == nil {
		lastSecond := midnight.AddDate(0, 0, 1).Add(-time.Second)
		return timeRange{from: midnight, to: lastSecond}, nil
	}
	due.from, err = c.parsePastTime("--at", text, c.now())
	due.to = due.from
	return due, err
}

func (r timeRange) isZero() bool { return r.from.IsZero() }

func (r timeRange) contains(t api.Time) bool {
	return !t.Time().Before(r.from) && !t.Time().After(r.to)
}

// containsPlannedRun reports whether the given run began within the time range and was requested in advance with "spctl
// start --at".
func (r timeRange) containsPlannedRun(run api.Run) bool {
	extended := timeRange{from: r.from, to: r.to.Add(time.Minute)} // allow for a late start
	return run.Planned != 0 && extended.contains(run.Claimed)
}
