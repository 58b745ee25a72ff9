package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
)

func (c *cli) skipsCommand() *cobra.Command {
	var since, until, group string
	cmd := &cobra.Command{
		Use:   "skips [JOB]",
		Short: "List skipped runs of one job or all jobs, with their reasons",
		Args:  argsInRange(0, "JOB"),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
			job := firstArgOr(args, "")
			hasFilter := since != "" || until != "" || group != ""
			// Only the API route for all jobs supports filters.
			if job == "" || hasFilter {
				return c.listSkips(ctx, cl, job, group, since, until)
			}
			skips, err := cl.Skips(ctx, job, allListItems)
			return printList(c, skips, explainJobNotFound(ctx, cl, job, err), "no run was skipped", c.showSkips)
		}),
	}
	cmd.Flags().StringVar(&since, "since", "", "only since then: 2h, 22:00, yesterday 18:00")
	cmd.Flags().StringVar(&until, "until", "", "only before")
	cmd.Flags().StringVar(&group, "group", "", "only the jobs of this group")
	c.registerFlagCompletion(cmd, "group", (*cli).groupNames)
	return c.completeFirstArg(cmd, (*cli).jobNames)
}

// listSkips prints the times when jobs were due but were skipped, within the given period. The job and group arguments
// are optional filters.
func (c *cli) listSkips(ctx context.Context, cl *client.Client, job, group, since, until string) error {
	from, to, err := c.parsePeriod(since, until)
	if err != nil {
		return err
	}
	query := buildQuery(map[string]string{"group": group, "since": from, "until": to})
	skips, err := cl.AllSkips(ctx, query, allListItems)
	if err != nil {
		return err
	}
	if job != "" {
		if err := checkJobIsKnown(ctx, cl, job); err != nil {
			return err
		}
		skips = skips.Where(func(s *api.JobSkip) bool { return s.Job == job })
	}
	return printList(c, skips, nil, "nothing was skipped", c.showSkipsWithJobColumn)
}

// showSkipsWithJobColumn prints a table of skipped starts that may belong to different jobs.
func (c *cli) showSkipsWithJobColumn(skips []api.JobSkip) {
	t := &table{header: []string{"JOB", "REASON", "TIMES", "FIRST", "LAST", "DETAIL"}, wrapLastColumn: true}
	for i := range skips {
		s := &skips[i]
		t.addRow(s.Job, cell{s.Reason, yellow}, s.Count, c.formatShortTime(s.First),
			c.formatShortTime(s.Last), s.Detail)
	}
	c.printTable(t)
}

// showSkips prints a table of one job's skipped starts.
func (c *cli) showSkips(skips []api.Skip) {
	t := &table{header: []string{"REASON", "TICKS", "FIRST", "LAST", "DETAIL"}, wrapLastColumn: true}
	for i := range skips {
		s := &skips[i]
		t.addRow(cell{s.Reason, yellow}, s.Count, c.formatTime(s.First), c.formatTime(s.Last), s.Detail)
	}
	c.printTable(t)
}
