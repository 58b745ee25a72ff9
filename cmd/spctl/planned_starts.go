package main

import (
	"context"
	"fmt"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// A planned start is a manual run that a user requested for a later time, with "spctl start --at". It gets its run ID
// at once, but no run exists until that time. It then becomes a run, unless it is skipped or was canceled.

// parseStartTime parses the --at flag of spctl start.
func (c *cli) parseStartTime(text string, follow bool) (time.Time, error) {
	if follow {
		return time.Time{}, usageErrorf("--at and --follow can't be combined").
			WithHint("leave out --follow; once the run has started, follow it with: spctl logs -f RUN")
	}
	at, hint, err := units.ParseStartTime(text, c.now(), c.userZone())
	if err != nil {
		return at, usageErrorf("--at: %w", err).WithHint("%s", hint)
	}
	return at, nil
}

// planStart asks the cluster to start a job at the given time, and prints the result.
func (c *cli) planStart(ctx context.Context, cl *client.Client, req client.Start, at time.Time) error {
	resp, err := cl.PlanStart(ctx, req, at)
	if e := errorWithCode(err, model.CodeTimeout); e != nil {
		return e.WithHint(
			"the start may or may not be planned; this command retries without planning it twice:\n%s",
			idempotentStartCommandLine(req, "--at", at.Format(time.RFC3339Nano)))
	}

	return printResponse(c, resp, explainJobNotFound(ctx, cl, req.Job, err), func(accepted *api.StartAccepted) {
		p := &accepted.PlannedStart
		c.printNewPlannedStart(p)
		if p.IsPending() {
			c.warnAboutUnmatchedMachines(ctx, cl, p.Job, p.Subset)
		}
	})
}

// printNewPlannedStart prints the result of "spctl start --at".
func (c *cli) printNewPlannedStart(p *api.PlannedManualStart) {
	// If the request was a repeat, p is the original start, which may no longer be pending.
	switch {
	case c.quiet || !c.isForPeople():
		c.printNames(p.ID)
		if !p.IsPending() {
			c.stderr("%s\n", term.Printable(c.describePlannedStartState(p)))
		}
	case p.IsPending():
		c.stdout("planned %s for %s\ncancel it with: %s\n",
			term.Printable(p.ID), c.formatAbsAndRelativeTime(p.At), commandHint("kill", p.ID))
	default:
		c.stdout("%s\n", term.Printable(c.describePlannedStartState(p)))
	}
	c.printNotices(p.Warnings...)
}

// describePlannedStartState says in one sentence what has become of a planned start.
func (c *cli) describePlannedStartState(p *api.PlannedManualStart) string {
	switch {
	case p.IsPending():
		return p.ID + " has not started: it is planned for " + c.formatAbsAndRelativeTime(p.At)
	case p.Run == nil:
		return p.ID + " has no run (" + p.State + "): " + p.Text
	case p.Run.Final():
		return fmt.Sprintf("%s has already finished: %s", p.ID, formatRunResult(p.Run))
	default:
		return fmt.Sprintf("%s is already running, since %s", p.ID, c.formatTime(p.At))
	}
}

// formatAbsAndRelativeTime formats t with its date and zone, followed by how long ago or how far in the future it is.
func (c *cli) formatAbsAndRelativeTime(t api.Time) string {
	return c.formatTime(t) + " (" + c.relativeTime(t) + ")"
}

// showPlannedStart prints the output of "spctl runs show" for a planned start that has not become a run.
func (c *cli) showPlannedStart(p *api.PlannedManualStart) {
	ended := ""
	if p.Ended != 0 {
		ended = c.formatTime(p.Ended)
	}
	c.printFields([]field{
		{"Run", p.ID},
		{"Job", p.Job},
		{"State", p.State},
		{"Why", p.Text},
		{"Due", c.formatAbsAndRelativeTime(p.At)},
		{"Planned", c.formatTime(p.Planned)},
		{"Ended", ended},
		{"By", p.Actor + " (" + p.Origin + ")"},
		{"Note", p.Note},
		{"Parameters", formatParameters(p.Parameters)},
		{"Machines", joinFirstNames(p.Subset)},
		{"Repeats", p.Parent},
	})
	c.printNotices(p.Warnings...)
}

// checkPlannedStartHasRun checks the ID of a planned start, which is a request to run a job later. It returns a
// not-found error if no run has been created for that request. In all other cases it returns nil, even if the lookup
// fails.
func (c *cli) checkPlannedStartHasRun(ctx context.Context, cl *client.Client, id string) error {
	resp, err := cl.PlannedStart(ctx, id)
	if err == nil && resp.Value.Run == nil {
		return notFoundErrorf("%s", c.describePlannedStartState(&resp.Value)).
			WithHint("see: %s", commandHint("runs show", id))
	}
	return nil
}

// findSkippedPlannedStart fetches the planned manual start behind the given JobSkip. It returns nil if the JobSkip is
// nil or is not about a skipped planned start. It also returns nil if the request fails.
func findSkippedPlannedStart(ctx context.Context, cl *client.Client, skip *api.JobSkip) *api.PlannedManualStart {
	if skip == nil || skip.PlannedStart == "" {
		return nil
	}
	resp, err := cl.PlannedStart(ctx, skip.PlannedStart)
	if err != nil || resp.Value.State != model.StartSkipped {
		return nil
	}
	return &resp.Value
}

// warnAboutPlannedStarts is called after a job is paused. It warns if the job has planned starts, because the pause
// won't stop them.
func (c *cli) warnAboutPlannedStarts(ctx context.Context, cl *client.Client, job string) {
	if count := countPlannedStarts(ctx, cl, job); count > 0 {
		c.printNotices("the pause doesn't stop its " + units.FormatCount(count, "planned start") +
			"; see: " + commandHint("jobs planned", job))
	}
}

// countPlannedStarts returns how many starts are planned for a job, or 0 if the request fails.
func countPlannedStarts(ctx context.Context, cl *client.Client, job string) int {
	starts, err := cl.PlannedStarts(ctx, url.Values{"job": {job}})
	if err != nil {
		return 0
	}
	return len(starts.Items)
}

// plannedStartDetails returns the machines, parameters and note of a planned start, in one line.
func plannedStartDetails(p *api.PlannedManualStart) string {
	machines := ""
	if len(p.Subset) > 0 {
		machines = "on " + joinFirstNames(p.Subset)
	}
	return term.JoinNonEmpty(" · ", machines, formatParameters(p.Parameters), p.Note)
}

// showPlannedStartsOfJob prints a job's planned starts as part of "spctl jobs show".
func (c *cli) showPlannedStartsOfJob(starts []api.PlannedManualStart) {
	for i := range starts {
		p := &starts[i]
		c.printFields([]field{
			{"Planned", p.ID + " at " + c.formatAbsAndRelativeTime(p.At)},
			{"", term.JoinNonEmpty(" · ", "by "+p.Actor, plannedStartDetails(p))},
		})
		for _, warning := range p.Warnings {
			c.printFields([]field{{"", "! " + warning}})
		}
	}
}

// withRemovedJobHint adds a hint to a "job not found" error. If the job was removed but still has planned starts, the
// hint says how to list them. Otherwise it gives general help, such as similar job names.
func withRemovedJobHint(ctx context.Context, cl *client.Client, job string, err error) error {
	if e := errorWithCode(err, model.CodeNotFound); e != nil {
		if count := countPlannedStarts(ctx, cl, job); count > 0 {
			return e.WithHint("it was removed, but still has %s; see: %s",
				units.FormatCount(count, "planned start"), commandHint("jobs planned", job))
		}
	}
	return explainJobNotFound(ctx, cl, job, err)
}

func (c *cli) plannedStartsCommand() *cobra.Command {
	var group string
	cmd := &cobra.Command{
		Use:   "planned [JOB]",
		Short: "List the starts that were planned with spctl start --at",
		Args:  argsInRange(0, "JOB"),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
			job := firstArgOr(args, "")
			starts, err := cl.PlannedStarts(ctx, buildQuery(map[string]string{"job": job, "group": group}))

			// If the list is empty, check that the job exists. Its name may be misspelled.
			namesOneJob := job != "" && !model.IsPattern(job)
			if err == nil && len(starts.Items) == 0 && namesOneJob {
				_, err = cl.Job(ctx, job)
				err = explainJobNotFound(ctx, cl, job, err)
			}
			return printList(c, starts, err, "no start is planned", c.showPlannedStarts)
		}),
	}
	c.addGroupFlag(cmd, &group)
	return c.completeFirstArg(cmd, allJobNames)
}

func (c *cli) showPlannedStarts(starts []api.PlannedManualStart) {
	t := &term.Table{Header: []string{"RUN", "AT", "BY", "DETAILS"}, EndsWithRemarks: true}
	for i := range starts {
		p := &starts[i]
		details := append([]string{plannedStartDetails(p)}, p.Warnings...)
		t.AddRow(p.ID, c.formatTime(p.At), p.Actor, term.JoinNonEmpty(" · ", details...))
	}
	c.printTable(t)
}

// killableIDs returns the IDs of unfinished runs and planned starts, for the shell completion of "spctl kill".
func killableIDs(ctx context.Context, cl *client.Client) []string {
	starts, err := cl.PlannedStarts(ctx, nil)
	planned := collectNames(starts.Items, err, func(p *api.PlannedManualStart) string { return p.ID })
	return append(unfinishedRunIDs(ctx, cl), planned...)
}
