package main

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) reportCommand() *cobra.Command {
	var since, until, group string
	cmd := &cobra.Command{
		Use:   "report [--since 18:00] [--until 06:00]",
		Short: "Summarize last night: what failed, what did not run, what is still running",
		Args:  exactly(),
	}
	cmd.RunE = c.asking(func(ctx context.Context, cl *client.Client, _ []string) error {
		if _, _, err := c.pastSpan(since, until); err != nil && !cmd.Flags().Changed("since") {
			since = "18:00" // --until names an earlier night
		}
		return c.report(ctx, cl, group, since, until)
	})
	cmd.Flags().StringVar(&since, "since", "yesterday 18:00", "start of the period: 12h, 22:00, yesterday 18:00, 2026-12-24")
	cmd.Flags().StringVar(&until, "until", "", "end of the period (now); on an earlier day, the period starts at the preceding 18:00")
	cmd.Flags().StringVar(&group, "group", "", "only the jobs of this group")
	c.completeFlag(cmd, "group", (*cli).groupNames)
	return cmd
}

// night is what happened in a time.
type night struct {
	Since  string        `json:"since"`
	Until  string        `json:"until"` // empty = now
	OK     int           `json:"ok"`
	Failed []api.Run     `json:"failed"`
	Going  []api.Run     `json:"going"`
	Skips  []api.JobSkip `json:"skips"`
	// HistoryFrom is when the history begins, if that is after Since. Shorter has the jobs whose own history begins even later.
	HistoryFrom api.Time            `json:"history_from,omitempty"`
	Shorter     map[string]api.Time `json:"shorter,omitempty"`
}

func (c *cli) report(ctx context.Context, cl *client.Client, group, since, until string) error {
	n := night{Failed: []api.Run{}, Going: []api.Run{}}
	var err error
	if n.Since, n.Until, err = c.pastSpan(since, until); err != nil {
		return err
	}
	query := queryOf(map[string]string{"since": n.Since, "until": n.Until, "group": group})
	runs, err := n.count(ctx, cl, query)
	if err != nil {
		return err
	}
	for _, r := range runs.Items {
		switch {
		case r.Retry != nil && r.Retry.Next != "": // the last attempt stands for all
		case !r.Final() || r.TriedAgain():
			n.Going = append(n.Going, r)
		case r.State == "ok":
			n.OK++
		default:
			n.Failed = append(n.Failed, r)
		}
	}
	skips, err := cl.AllSkips(ctx, query, 0)
	if err != nil {
		return err
	}
	n.Skips = slices.DeleteFunc(skips.Items, func(s api.JobSkip) bool { return s.Reason == saltpeter.SkipShadow.String() })
	if c.json() {
		return c.printValue(n)
	}
	return c.showNight(&n)
}

// count has the node count the successful runs, which may be a million, and gives the others. An older node gives all.
func (n *night) count(ctx context.Context, cl *client.Client, query url.Values) (client.List[api.Run], error) {
	counts, err := cl.CountRuns(ctx, query)
	if saltpeter.CodeOf(err) == saltpeter.CodeNotFound {
		return cl.Runs(ctx, query, 0)
	}
	if err != nil {
		return client.List[api.Run]{}, err
	}
	since, ok := timeIn(query, "since"), saltpeter.RunOK.String()
	n.OK, n.Shorter = counts.States[ok], counts.Shorter
	maps.DeleteFunc(n.Shorter, func(_ string, from api.Time) bool { return from <= since })
	if counts.HistoryFrom > since {
		n.HistoryFrom = counts.HistoryFrom
	}
	others := maps.Clone(query)
	others.Set("state", strings.Join(slices.DeleteFunc(api.RunWords(), func(state string) bool { return state == ok }), ","))
	return cl.Runs(ctx, others, 0)
}

func (c *cli) showNight(n *night) error {
	span := url.Values{"since": {n.Since}, "until": {n.Until}}
	period, until := "Since "+c.stamp(timeIn(span, "since")), timeIn(span, "until")
	if until != 0 {
		period += " until " + c.stamp(until)
	}
	if until != 0 && until <= n.HistoryFrom && n.OK+len(n.Failed)+len(n.Going)+len(n.Skips) == 0 {
		c.stdout("%s: nothing is known, because the history begins at %s\n", period, c.stamp(n.HistoryFrom))
		return nil
	}
	c.stdoutUnlessQuiet("%s: %s ok, %d failed, %d still running; %s did not run when due\n", period,
		units.Count(n.OK, "run"), len(n.Failed), len(n.Going), units.Count(len(skippedJobs(n.Skips)), "job"))
	if n.HistoryFrom != 0 {
		c.stdoutUnlessQuiet("The history begins at %s; older runs may be missing\n", c.stamp(n.HistoryFrom))
	}
	if len(n.Shorter) > 0 {
		c.stdoutUnlessQuiet("Incomplete for jobs with more runs or skips than are kept: %s\n", printable(someNames(slices.Sorted(maps.Keys(n.Shorter)))))
	}
	for _, part := range []struct {
		title string
		runs  []api.Run
	}{{"Failed", n.Failed}, {"Still running", n.Going}} {
		if len(part.runs) == 0 {
			continue
		}
		c.stdoutUnlessQuiet("\n%s\n", part.title)
		c.showRuns(client.List[api.Run]{Items: part.runs})
	}
	if len(n.Skips) > 0 {
		c.stdoutUnlessQuiet("\nDid not run\n")
		c.showAllSkips(n.Skips)
	}
	if job := firstTrouble(n); job != "" {
		c.stderrUnlessQuiet("\nwhy, and what to do: spctl why %s\n", quote(job))
	}
	return nil
}

func skippedJobs(skips []api.JobSkip) map[string]bool {
	jobs := map[string]bool{}
	for i := range skips {
		jobs[skips[i].Job] = true
	}
	return jobs
}

func firstTrouble(n *night) string {
	switch {
	case len(n.Failed) > 0 && n.Failed[0].Cause != saltpeter.CauseExec:
		return n.Failed[0].Job
	case len(n.Skips) > 0:
		return n.Skips[0].Job
	}
	return ""
}
