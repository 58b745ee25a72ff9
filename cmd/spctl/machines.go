package main

import (
	"context"
	"fmt"
	"reflect"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

func (c *cli) machinesCommand() *cobra.Command {
	var f runFilterFlags
	var failing bool
	var limit int
	cmd := &cobra.Command{
		Use:   "machines [TEXT] [--failing]",
		Short: "List machines, or rank those that fail where others don't",
		Long: "List the known machines, or those with TEXT in their names, each with its newest run. " +
			"--failing ranks the machines on which runs failed; flags that filter runs work only with it. " +
			"A machine failed ALONE if at least 90% of the run's other machines succeeded.",
		Args: argsInRange(0, "TEXT"),
	}
	cmd.RunE = c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
		if failing {
			return c.rankFailingMachines(ctx, cl, f, firstArgOr(args, ""), limit)
		}

		hasRunFilter := !reflect.ValueOf(f).IsZero()
		if hasRunFilter || cmd.Flags().Changed("limit") {
			return usageErrorf("flags that filter runs need --failing").
				WithHint("the runs of one machine: spctl runs -m MACHINE")
		}

		fleet, err := cl.Fleet(ctx) // printList checks err
		if len(args) == 1 {
			fleet = fleet.Where(func(m *api.FleetMachine) bool { return api.NameMatchesSearch(m.Machine, args[0]) })
		}
		return printList(c, fleet, err, "no machines", c.showFleet)
	})

	cmd.Flags().BoolVar(&failing, "failing", false, "rank the machines that fail where others succeed")
	cmd.Flags().IntVar(&limit, "limit", 20, "how many machines to rank")
	c.addRunFilterFlags(cmd, &f)
	cmd.Flags().Lookup("since").Usage = sinceActiveUsage
	return c.completeFirstArg(cmd, machineNames)
}

// rankFailingMachines prints up to limit machines on which runs have failed, the worst first. If text is not empty,
// only machines whose names match it are ranked.
func (c *cli) rankFailingMachines(
	ctx context.Context, cl *client.Client, f runFilterFlags, text string, limit int,
) error {
	if limit < 1 {
		return usageErrorf("--limit %d is out of range", limit).WithHint("1 or more")
	}

	if text != "" {
		if len(f.machines) > 0 {
			return usageErrorf("the machines are given twice").WithHint("leave out %s or -m", shellQuote(text))
		}
		pattern := text
		if !model.IsPattern(text) {
			pattern = "*" + text + "*"
		}
		f.machines = []string{pattern}
	}

	query, err := c.runFilterQuery(f)
	if err != nil {
		return err
	}
	query.Set("limit", strconv.Itoa(limit))
	resp, err := cl.RankMachines(ctx, withRunsInProgress(query))
	if err == nil && resp.Value.Total == 0 { // the reason may be a mistyped job name
		err = checkJobFilter(ctx, cl, f.job)
	}
	if err == nil {
		c.printFilterNotes(resp.Value.Notes)
	}
	return printResponse(c, resp, err, c.showMachineRanking)
}

func (c *cli) showMachineRanking(r *api.MachineRanking) {
	t := &term.Table{
		Header:          []string{"RANK", "MACHINE", "ALONE", "FAILED", "LAST", "FAILS ALONE IN", "LAST RUN"},
		WideColumns:     1,
		NameColumn:      1,
		OptionalColumns: []string{"RANK"},
	}
	for _, m := range r.Machines {
		// List the jobs in which the machine failed alone, that is, while nearly all other machines succeeded.
		// They come first in m.Jobs.
		const maxNamedJobs = 3
		jobs := ""
		named := min(m.FailedAloneJobCount, len(m.Jobs), maxNamedJobs)
		for _, j := range m.Jobs[:named] {
			jobs = term.JoinNonEmpty(", ", jobs, fmt.Sprintf("%s (%d)", j.Job, j.FailedAlone))
		}
		if m.FailedAloneJobCount > named {
			jobs += " and " + units.FormatCount(m.FailedAloneJobCount-named, "other job")
		}
		t.AddRow(m.Rank, m.Machine, m.FailedAlone, m.Failed, c.relativeTime(m.Last), jobs, m.LastRun)
	}

	if r.Total == 0 {
		c.stderrUnlessQuiet("no machine failed\n")
	} else {
		c.printTable(t)
	}
	if r.Total > len(r.Machines) {
		c.stderrUnlessQuiet("%d of %d machines with failures; more: --limit\n", len(r.Machines), r.Total)
	}
	if r.CutAt != 0 { // the ranking leaves out the runs up to this time
		c.stderr("too many failures: only runs after %s are counted; for older ones use --until, --job or --group\n",
			c.formatTime(r.CutAt))
	}
}

func (c *cli) showFleet(machines []api.FleetMachine) {
	t := &term.Table{
		Header:          []string{"MACHINE", "SEEN", "LAST RUN", "STATE", "NOTE", "HOST", "WRAPPER"},
		WideColumns:     2,
		EndsWithRemarks: true,
		OptionalColumns: []string{"LAST RUN"},
	}
	for _, m := range machines {
		state := machineStateCell(&api.Machine{State: m.State})
		if m.State == "" {
			state = term.Cell{}
		}
		note := m.Maintenance
		if m.Rebooting != nil {
			note = term.JoinNonEmpty(" · ", "rebooting "+c.rebootingNote(m.Rebooting), note)
		}
		t.AddRow(m.Machine, c.relativeTime(m.LastContact), m.Run, state, term.Colored(note, term.Yellow), m.Host,
			m.Wrapper)
	}
	c.printTable(t)
}
