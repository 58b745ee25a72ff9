package main

import (
	"context"
	"maps"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
)

func (c *cli) skipsCommand() *cobra.Command {
	var since, until, group string
	cmd := &cobra.Command{
		Use:   "skips [JOB]",
		Short: "List skipped starts of one job or all jobs, with their reasons",
		Args:  argsInRange(0, "JOB"),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
			job := firstArgOr(args, "")
			hasFilter := since != "" || until != "" || group != ""
			// Only the API route for all jobs supports filters.
			if job == "" || hasFilter {
				return c.listSkips(ctx, cl, job, group, since, until)
			}
			skips, err := cl.Skips(ctx, job, allListItems)
			for _, s := range slices.Backward(c.fetchSkippedRuns(ctx, cl, url.Values{"job": {job}})) {
				skips.Items = append(skips.Items, s.Skip)
			}
			return printList(c, skips, explainJobNotFound(ctx, cl, job, err), "no start was skipped", c.showSkips)
		}),
	}
	cmd.Flags().StringVar(&since, "since", "", "only since then: 2h, 22:00, yesterday 18:00")
	cmd.Flags().StringVar(&until, "until", "", "only before")
	c.addGroupFlag(cmd, &group)
	return c.completeFirstArg(cmd, allJobNames)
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
	maps.Copy(query, buildQuery(map[string]string{"job": job}))
	skips.Items = append(skips.Items, c.fetchSkippedRuns(ctx, cl, query)...)
	return printList(c, skips, nil, "nothing was skipped", c.showSkipsWithJobColumn)
}

// fetchSkippedRuns returns the matching runs that were skipped on all machines, merged by job and reason. The node
// stores those as runs, and not with the other skipped starts. JSON and YAML list only the latter.
func (c *cli) fetchSkippedRuns(ctx context.Context, cl *client.Client, query url.Values) (skips []api.JobSkip) {
	query.Set("state", model.RunNoTargets.String())
	runs, err := cl.Runs(ctx, query, allListItems)
	if err != nil {
		return nil // the request for the other skipped starts reports the error
	}
	var groups []skipGroup
	for i := range runs.Items {
		if r := &runs.Items[i]; r.WasSkipped() {
			groups = append(groups, skipGroup{skipOfRun(r).Skip, []string{r.Job}})
		}
	}
	if len(groups) > 0 && c.wantsJSONOrYAML() {
		c.stderrUnlessQuiet("other starts were skipped on each machine; see: spctl runs --state no-targets\n")
		return nil
	}
	for _, g := range mergeSkipGroups(groups, func(g *skipGroup) string { return g.jobs[0] + "\n" + g.Detail }) {
		skips = append(skips, api.JobSkip{Job: g.jobs[0], Skip: g.Skip})
	}
	return skips
}

// showSkipsWithJobColumn prints a table of skipped starts that may belong to different jobs.
func (c *cli) showSkipsWithJobColumn(skips []api.JobSkip) {
	t := &term.Table{
		Header:          []string{"JOB", "REASON", "TIMES", "FIRST", "LAST", "DETAIL"},
		EndsWithRemarks: true,
		OptionalColumns: []string{"FIRST"},
	}
	for i := range skips {
		s := &skips[i]
		t.AddRow(s.Job, term.Colored(s.Reason, term.Yellow), s.Count, c.formatShortTime(s.First),
			c.formatShortTime(s.Last), s.Detail)
	}
	c.printTable(t)
}

// showSkips prints a table of one job's skipped starts.
func (c *cli) showSkips(skips []api.Skip) {
	t := &term.Table{Header: []string{"REASON", "TICKS", "FIRST", "LAST", "DETAIL"}, EndsWithRemarks: true}
	for i := range skips {
		s := &skips[i]
		t.AddRow(term.Colored(s.Reason, term.Yellow), s.Count, c.formatTime(s.First), c.formatTime(s.Last), s.Detail)
	}
	c.printTable(t)
}
