package main

import (
	"context"
	"slices"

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
		Short: "Say what happened last night: what failed, what did not run, what still runs",
		Args:  exactly(),
		RunE: c.asking(func(ctx context.Context, cl *client.Client, _ []string) error {
			return c.report(ctx, cl, group, since, until)
		}),
	}
	cmd.Flags().StringVar(&since, "since", "yesterday 18:00", "from when on: 12h, 22:00, yesterday 18:00, 2026-12-24")
	cmd.Flags().StringVar(&until, "until", "", "until when (now)")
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
}

func (c *cli) report(ctx context.Context, cl *client.Client, group, since, until string) error {
	n := night{Failed: []api.Run{}, Going: []api.Run{}}
	var err error
	if n.Since, n.Until, err = c.pastSpan(since, until); err != nil {
		return err
	}
	query := queryOf(map[string]string{"since": n.Since, "until": n.Until, "group": group})
	runs, err := cl.Runs(ctx, query, 0)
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

func (c *cli) showNight(n *night) error {
	var from api.Time
	if err := from.UnmarshalJSON([]byte(`"` + n.Since + `"`)); err != nil {
		return err
	}
	c.stdoutUnlessQuiet("Since %s: %s ok, %d failed, %d still going on; %s did not run when due\n", c.stamp(from),
		units.Count(n.OK, "run"), len(n.Failed), len(n.Going), units.Count(len(skippedJobs(n.Skips)), "job"))
	for _, part := range []struct {
		title string
		runs  []api.Run
	}{{"Failed", n.Failed}, {"Still going on", n.Going}} {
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

func (c *cli) machinesCommand() *cobra.Command {
	return c.completing(&cobra.Command{
		Use:   "machines [TEXT]",
		Short: "List the machines that are known, or those with TEXT in their names, each with its newest run",
		Args:  between(0, "TEXT"),
		RunE: c.asking(func(ctx context.Context, cl *client.Client, args []string) error {
			fleet, err := cl.Fleet(ctx)
			if len(args) == 1 {
				fleet = fleet.Where(func(m *api.FleetMachine) bool { return api.HasText(m.Machine, args[0]) })
			}
			return listed(c, fleet, err, "no machines", c.showFleet)
		}),
	}, (*cli).machineNames)
}

func (c *cli) showFleet(machines []api.FleetMachine) {
	t := &table{head: []string{"MACHINE", "HEARD", "LAST RUN", "STATE", "NOTE", "HOST", "WRAPPER"}, more: 2}
	for _, m := range machines {
		state := machineState(&api.Machine{State: m.State})
		if m.State == "" {
			state = cell{}
		}
		t.row(m.Machine, c.when(m.Heard), m.Run, state, cell{m.Maintenance, yellow}, m.Host, m.Wrapper)
	}
	c.show(t)
}
