package main

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
)

func (c *cli) runsCommand() *cobra.Command {
	var f runFilterFlags
	var limit int
	var cursor string
	var onlyFailed bool
	cmd := &cobra.Command{
		Use:   "runs [JOB]",
		Short: "List runs, newest first; show one and its machines",
		Args:  argsInRange(0, "JOB"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 && f.job != "" {
				return usageErrorf("the job is given twice").WithHint("usage: %s", cmd.UseLine())
			}
			if len(args) == 1 {
				f.job = args[0]
			}
			if onlyFailed {
				f.state = api.StateUnsuccessful
			}
			if limit < 1 {
				return usageErrorf("--limit %d is out of range", limit).WithHint("1 or more")
			}
			query, err := c.runFilterQuery(f)
			if err != nil {
				return err
			}
			if cursor != "" {
				query.Set("cursor", cursor)
			}
			return c.withClient(cmd.Context(), func(ctx context.Context, cl *client.Client) error {
				return c.listRuns(ctx, cl, query, limit)
			})
		},
	}
	c.addRunFilterFlags(cmd, &f)
	cmd.Flags().BoolVar(&onlyFailed, "failed", false, "the same as --state "+api.StateUnsuccessful)
	cmd.MarkFlagsMutuallyExclusive("failed", "state")
	cmd.Flags().IntVar(&limit, "limit", 20, "maximum number to list")
	cmd.Flags().StringVar(&cursor, "cursor", "", "continue a list from its next_cursor")
	cmd.AddCommand(c.runsShowCommand(), c.runsMachinesCommand())
	return c.completeFirstArg(cmd, allJobNames)
}

func (c *cli) listRuns(ctx context.Context, cl *client.Client, query url.Values, limit int) error {
	runs, err := cl.Runs(ctx, query, limit)
	if err == nil && len(runs.Items) == 0 { // the job's name may be misspelled
		err = checkJobFilter(ctx, cl, query.Get("job"))
	}

	return printList(c, runs, err, "no runs", func(items []api.Run) {
		t := c.runsTable(items)
		if items[0].Machine != nil { // the list is filtered by a single machine
			c.addMachineColumns(t, items)
		}
		c.printTable(t)
		if runs.Next != "" {
			c.stderrUnlessQuiet("there are more: --limit, or --cursor %s\n", runs.Next)
		}
	})
}

// runsTable returns a table of runs. Two columns show when a run was created: STARTED as a relative time, and BEGAN as
// an absolute time.
func (c *cli) runsTable(runs []api.Run) *term.Table {
	t := &term.Table{
		Header: []string{
			"RUN", "STARTED", "BY", "TOOK", "RESULT", "NOTE", "GROUP", "BEGAN", "ENDED", "CAUSE", "ORIGIN",
		},
		WideColumns:     5, // GROUP and the columns after it appear only with -o wide
		EndsWithRemarks: true,
		OptionalColumns: []string{"BY", "TOOK"}, // dropped if the terminal is too narrow
	}
	for i := range runs {
		r := &runs[i]
		t.AddRow(r.ID, c.relativeTime(r.Claimed), startedBy(r), c.formatRunDuration(r), runResultCell(r),
			c.runNotesText(r), r.Group, c.formatTime(r.Claimed), c.formatTime(r.Ended), r.Cause, r.Origin)
	}
	return t
}

// addMachineColumns adds one machine's result in each run to t, which must be the runsTable of the same runs.
func (c *cli) addMachineColumns(t *term.Table, runs []api.Run) {
	column := len(t.Header) - t.WideColumns // after NOTE
	t.Header = slices.Insert(t.Header, column, "THIS MACHINE", "CODE", "TOOK HERE")
	t.OptionalColumns = append(t.OptionalColumns, "NOTE", "TOOK HERE")
	t.EndsWithRemarks = false

	for i := range runs {
		m := runs[i].Machine
		t.InsertCells(i, column,
			machineStateCell(m), formatOptional(m.Code, "%d"), c.formatElapsed(m.Started, m.Ended))
	}
}

// runNotesText returns the text of the NOTE column for a run.
func (c *cli) runNotesText(r *api.Run) string {
	return term.JoinNonEmpty(" · ", r.Command, formatParameters(r.Parameters), r.Note,
		cmp.Or(r.Text, formatUnusualFailureCounts(r)), c.retryStatusLine(r), missedRunLine(r),
		waitBeforeStartText(r), r.JobChangeText())
}

// startedBy returns who started a run. For a run that was triggered by another run, it returns the kind of trigger
// instead, such as "retry".
func startedBy(r *api.Run) string {
	switch r.Cause {
	case model.CauseRetry, model.CauseCatchUp, model.CauseAfter:
		return r.Cause
	}
	return r.Actor
}

// formatUnusualFailureCounts counts the unusual failures in a failed run, as in "1 killed, 2 lost". It covers machines
// that timed out, were killed, were lost or were unreachable.
func formatUnusualFailureCounts(r *api.Run) string {
	if r.State != model.RunFailed.String() {
		return ""
	}
	var parts []string
	states := []model.TargetState{model.TimedOut, model.Killed, model.Lost, model.Unreachable}
	for _, s := range states {
		if n := r.Counts[s.String()]; n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, s))
		}
	}
	return strings.Join(parts, ", ")
}

// retryStatusLine says whether a failed run was or will be retried. It returns "" if no retry applies to the run.
func (c *cli) retryStatusLine(r *api.Run) string {
	switch {
	case r.Retry == nil:
		return ""
	case r.Retry.BlockedBy != "":
		return "its retry at " + c.formatShortTime(r.Retry.At) + " " + r.Retry.BlockedText()
	case r.Retry.At != 0:
		return "to be tried again at " + c.formatShortTime(r.Retry.At)
	case r.Retry.Next != "":
		return "tried again: " + r.Retry.Next
	case r.Retry.Dropped != "":
		return "not tried again: " + r.Retry.Dropped
	default:
		return ""
	}
}
