package main

import (
	"context"
	"fmt"
	"reflect"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) machinesCommand() *cobra.Command {
	var f runFlags
	var failing bool
	var limit int
	cmd := &cobra.Command{
		Use:   "machines [TEXT] [--failing]",
		Short: "List the machines, or those with TEXT in their names; rank those that fail where others don't",
		Long: "List the known machines, or those with TEXT in their names, each with its newest run. " +
			"--failing ranks the machines on which runs failed; flags that filter runs work only with it. " +
			"A machine failed ALONE if at least 90% of the run's other machines succeeded.",
		Args: between(0, "TEXT"),
	}
	cmd.RunE = c.asking(func(ctx context.Context, cl *client.Client, args []string) error {
		if failing {
			return c.rankMachines(ctx, cl, f, optional(args, ""), limit)
		}
		if !reflect.ValueOf(f).IsZero() || cmd.Flags().Changed("limit") {
			return usage("flags that filter runs need --failing").WithHint("the runs of one machine: spctl runs -m MACHINE")
		}
		fleet, err := cl.Fleet(ctx)
		if len(args) == 1 {
			fleet = fleet.Where(func(m *api.FleetMachine) bool { return api.HasText(m.Machine, args[0]) })
		}
		return listed(c, fleet, err, "no machines", c.showFleet)
	})
	cmd.Flags().BoolVar(&failing, "failing", false, "rank the machines that fail where others succeed")
	cmd.Flags().IntVar(&limit, "limit", 20, "how many machines to rank")
	c.addRunFlags(cmd, &f)
	return c.completing(cmd, (*cli).machineNames)
}

func (c *cli) rankMachines(ctx context.Context, cl *client.Client, f runFlags, text string, limit int) error {
	switch {
	case limit < 1:
		return usage("--limit %d is out of range", limit).WithHint("1 or more")
	case text == "":
	case len(f.machines) > 0:
		return usage("the machines are given twice").WithHint("leave out %s or -m", quote(text))
	case saltpeter.IsPattern(text):
		f.machines = []string{text}
	default:
		f.machines = []string{"*" + text + "*"}
	}
	query, err := c.runQuery(f)
	if err != nil {
		return err
	}
	query.Set("limit", strconv.Itoa(limit))
	answer, err := cl.RankMachines(ctx, query)
	if err == nil && answer.Value.Total == 0 {
		err = c.explainEmpty(ctx, cl, query)
	}
	return answered(c, answer, err, c.showRanking)
}

func (c *cli) showRanking(r *api.MachineRanking) {
	t := &table{head: []string{"RANK", "MACHINE", "ALONE", "FAILED", "LAST", "FAILS ALONE IN", "LAST RUN"}, more: 1}
	for _, m := range r.Machines {
		jobs, named := "", min(m.AloneJobCount, len(m.Jobs), 3)
		for _, j := range m.Jobs[:named] {
			jobs = joined(", ", jobs, fmt.Sprintf("%s (%d)", j.Job, j.Alone))
		}
		if m.AloneJobCount > named {
			jobs += " and " + units.Count(m.AloneJobCount-named, "other job")
		}
		t.row(m.Rank, m.Machine, m.Alone, m.Failed, c.when(m.Last), jobs, m.LastRun)
	}
	if r.Total == 0 {
		c.stderrUnlessQuiet("no machine failed\n")
	} else {
		c.show(t)
	}
	if r.Total > len(r.Machines) {
		c.stderrUnlessQuiet("%d of %d machines with failures; more: --limit\n", len(r.Machines), r.Total)
	}
	if r.CutAt != 0 {
		c.stderr("too many failures: only runs after %s are counted; for older ones use --until, --job or --group\n", c.stamp(r.CutAt))
	}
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
