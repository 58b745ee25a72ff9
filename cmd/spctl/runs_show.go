package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/suggest"
	"github.com/syscollective/saltpeter/internal/text/units"
)

func (c *cli) runsShowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show RUN|JOB",
		Short: "Show one run or planned start, or a job's newest run",
		Args:  exactArgs("RUN"),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
			return c.showRunOrPlannedStart(ctx, cl, args[0])
		}),
	}
	return c.completeFirstArg(cmd, recentRunIDs)
}

func (c *cli) showRunOrPlannedStart(ctx context.Context, cl *client.Client, id string) error {
	resp, err := cl.Run(ctx, id)
	if isNotFound(err) {
		// The ID may belong to a start that was planned with "spctl start --at".
		if planned, plannedErr := cl.PlannedStart(ctx, id); plannedErr == nil {
			if planned.Value.Run == nil {
				return printResponse(c, planned, nil, func(p *api.PlannedManualStart) {
					c.printNameOr(p.ID, func() { c.showPlannedStart(p) })
				})
			}
			resp, err = cl.Run(ctx, id) // the run began between the two requests
		} else if newest := c.findNewestRun(ctx, cl, id); newest != nil {
			resp, err = cl.Run(ctx, newest.ID)
		}
	}

	err = c.withRunHint(ctx, cl, id, err)
	return printResponse(c, resp, err, func(r *api.Run) {
		c.printNameOr(r.ID, func() {
			detail, err := cl.RunDetail(ctx, r.ID)
			if err != nil {
				c.printNotices("some details are missing: " + err.Error())
			}
			c.showRun(r, &detail.Value)
			c.showSaltStatesOfRun(ctx, cl, r.ID)
		})
	})
}

func (c *cli) showRun(r *api.Run, detail *api.RunDetail) {
	planned := ""
	if r.Planned != 0 {
		planned = c.formatTime(r.Planned)
	}
	reconnected := ""
	if numReconnected := r.ReconnectedMachines; numReconnected > 0 {
		reconnected = units.FormatCount(numReconnected, "machine") + " assumed lost, still running the command"
	}
	scheduled, claimed := c.formatTime(r.Scheduled), c.formatTime(r.Claimed)
	if c.stdoutTTY && r.Scheduled == 0 {
		scheduled = ""
	}
	if c.stdoutTTY && claimed == c.formatTime(r.Started) {
		claimed = ""
	}
	byLabel := "By"
	if r.Exec != nil {
		byLabel = "Started by"
	}

	c.printFields([]field{
		{"Run", r.ID},
		{"Job", r.Job},
		{"State", formatRunResult(r)},
		{"Waits for", detail.WaitsFor},
		{"Changed", jobChangeAdvice(r)},
	})
	c.printFields(executedCommandFields(r, detail))
	c.printFields([]field{
		{"Why", term.JoinNonEmpty("; ", missedRunLine(r), r.Text)},
		{"Scheduled", scheduled},
		{"Planned", planned},
		{"Claimed", claimed},
		{"Started", c.formatTime(r.Started)},
		{"Ended", c.formatTime(r.Ended)},
		{"Took", term.JoinNonEmpty("; ", c.formatRunDuration(r), waitBeforeStartText(r))},
		{byLabel, describeStartedBy(r)},
		{"Note", r.Note},
		{"Parameters", formatParameters(r.Parameters)},
		{"Machines", stateCountsLine(r)},
		{"Left", c.joinNamesUnlessWide(detail.Left, maxNamesListed)},
		{"Joined", c.joinNamesUnlessWide(detail.Joined, maxNamesListed)},
		{"Rebooting", c.rebootingMachinesLine(r)},
		c.killedRunField(r),
		{"Retry", c.retryStatusLine(r)},
		{"Awaits", cmp.Or(c.awaitedMachinesLine(r.CatchUpStatus), catchUpEndReasonLine(r.CatchUpStatus))},
		{"Catch-ups", catchUpRunsLine(r.CatchUpStatus)},
		{"Reconnected", reconnected},
		{"Output", outputDropReason(r)},
		{"Digest", r.Digest},
	})
}

// killedRunField returns the label and the value that say when a run was killed, and by whom. The value is empty if the
// run was not killed.
func (c *cli) killedRunField(r *api.Run) field {
	switch {
	case r.KilledAfterEnd: // the kill only canceled a pending retry or catch-up run
		return field{"Canceled", "further attempts, at " + c.formatTime(r.Killed) + " by " + r.KilledBy}
	case r.KilledBy != "":
		return field{"Killed", c.formatTime(r.Killed) + " by " + r.KilledBy}
	default:
		return field{"Killed", ""}
	}
}

// describeStartedBy says who or what started a run, and from where.
func describeStartedBy(r *api.Run) string {
	// If an earlier run triggered this one, name that run. r.Actor would only name the scheduler.
	switch r.Cause {
	case model.CauseRetry:
		return term.JoinNonEmpty(" of ", "automatic retry", r.Parent) + " (" + r.Origin + ")"
	case model.CauseAfter:
		return term.JoinNonEmpty(": ", "another job", r.Parent) + " (" + r.Origin + ")"
	default:
		return r.Actor + " (" + r.Cause + ", " + r.Origin + ")"
	}
}

const defaultUserText = "the wrapper's user"

// executedCommandFields says what a run executed, and as whom. A run of "spctl exec" has no job that would show its
// other settings, so they are included.
func executedCommandFields(r *api.Run, detail *api.RunDetail) []field {
	request := r.Exec
	if request == nil {
		user := detail.User
		if detail.DefaultUser {
			user = defaultUserText
		}
		return []field{commandField(cmp.Or(detail.Command, r.Command), detail.Function), {"As user", user}}
	}
	targets := request.TargetsText()
	if request.AtOnce > 0 {
		targets += fmt.Sprintf(", %d at a time", request.AtOnce)
	}
	return []field{
		{"Command", request.Command},
		{"Targets", targets},
		{"As user", cmp.Or(request.User, defaultUserText)},
		{"Directory", cmp.Or(request.Cwd, "the user's home")},
		{"Variables", strings.Join(request.EnvNames, ", ")},
		{"Timeout", formatDuration(time.Duration(request.Timeout * float64(time.Second)))},
	}
}

// formatParameters returns the parameters as sorted, shell-quoted NAME=VALUE arguments.
func formatParameters(params map[string]string) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(params)) {
		parts = append(parts, shellQuote(name+"="+params[name]))
	}
	return strings.Join(parts, " ")
}

// stateCountsLine returns a run's total number of machines, followed by the number in each state.
func stateCountsLine(r *api.Run) string {
	parts := []string{fmt.Sprintf("%d", r.Counts["total"])}
	for _, s := range model.TargetStates() {
		if n := r.Counts[s.String()]; n > 0 {
			parts = append(parts, fmt.Sprintf("%s %d", s, n))
		}
	}
	return strings.Join(parts, " · ")
}

// withRunHint adds advice to a "run not found" error. It returns other errors unchanged.
func (c *cli) withRunHint(ctx context.Context, cl *client.Client, runID string, err error) error {
	apiErr := errorWithCode(err, model.CodeNotFound)
	if apiErr == nil {
		return err
	}
	if _, runErr := cl.Run(ctx, runID); runErr == nil {
		return err // the run exists, so the error is about something in it
	}

	if notStartedErr := c.checkPlannedStartHasRun(ctx, cl, runID); notStartedErr != nil {
		return notStartedErr // the ID belongs to a planned start that has no run
	}

	// Suggest the job's newest run, or else similar job names.
	job := guessJobName(ctx, cl, runID)
	newest, listErr := fetchNewestRun(ctx, cl, job)
	if listErr != nil {
		return err
	}
	if newest != nil {
		return apiErr.WithHint("the newest run of %s is %s\nsee: %s", job, newest.ID, commandHint("runs", job))
	}
	if _, jobErr := cl.Job(ctx, job); jobErr == nil {
		return notFoundErrorf("the history has no run of job %s", job).
			WithHint("it has not run yet, or its runs were deleted; see: %s", commandHint("why", job))
	}
	return apiErr.WithHint("%s", didYouMean(suggest.Similar(job, allJobNames(ctx, cl)), "see: spctl runs"))
}

// guessJobName returns the name of the job that the user's input most likely refers to. The input may be a job name or
// a run ID. A run ID consists of the job name, "_" and a suffix.
func guessJobName(ctx context.Context, cl *client.Client, text string) string {
	job, _, hasSuffix := strings.CutLast(text, "_")
	if !hasSuffix || job == "" {
		return text
	}
	if _, err := cl.Job(ctx, text); err == nil {
		return text // the "_" is part of the job's name
	}
	return job
}
