package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
)

func (c *cli) doctorCommand() *cobra.Command {
	all := false
	cmd := &cobra.Command{
		Use:   "doctor [MACHINE...]",
		Short: "Find problems between nodes, Salt and machines; suggest fixes",
		Long: "Find problems between the node, Salt and machines. Each problem gets one line with a suggested fix, " +
			"worst first. Named machines are pinged, and a Salt job checks that their wrapper is installed, can read " +
			"its key and reaches the nodes. --all checks every machine, 500 at a time, and shows only problems, " +
			"grouping machines that have the same one. None of your jobs is started. The exit code is 1 if a check " +
			"fails.",
		RunE: func(cmd *cobra.Command, machines []string) error {
			if !all {
				return c.clientRunE(c.diagnoseMachines)(cmd, machines)
			}

			if len(machines) > 0 {
				return usageErrorf("--all can't be combined with machine names").WithHint("name some, or give --all")
			}
			cl, err := c.apiClient()
			if err != nil {
				return err
			}
			ctx, cancel := c.longRunningContext(cmd.Context()) // checking a whole fleet takes minutes
			defer cancel()
			return c.diagnoseAllMachines(ctx, cl)
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "check every machine, and show only problems")
	return c.completeFirstArg(cmd, machineNames)
}

func (c *cli) diagnoseMachines(ctx context.Context, cl *client.Client, machines []string) error {
	resp, err := cl.Diagnose(ctx, machines)
	// If err is not nil, printResponse and errorOrExitCode just return it.
	err = printResponse(c, resp, err, func(h *api.Health) { c.showHealthChecks(h, "WHERE", ": ") })
	return errorOrExitCode(err, resp.Value.Healthy, exitFailed)
}

// showHealthChecks prints a table of health checks. locationHeader is the title of the column that names the node or
// machine. hintSep is printed between a check's result and its suggested fix.
func (c *cli) showHealthChecks(h *api.Health, locationHeader, hintSep string) {
	t := &term.Table{Header: []string{"LEVEL", "CHECK", locationHeader, "FOUND"}, NameColumn: 1, EndsWithRemarks: true}
	for i := range h.Checks {
		check := &h.Checks[i]
		location := check.Node + check.Machine // a check names a node or a machine, never both
		t.AddRow(levelCell(check.Level), check.Check, location, term.JoinNonEmpty(hintSep, check.Text, check.Hint))
	}
	c.printTable(t)
}

// levelColors maps the level of a health check to its color.
var levelColors = map[string]string{api.LevelOK: term.Green, api.LevelWarn: term.Yellow, api.LevelFail: term.Red}

func levelCell(level string) term.Cell { return term.Colored(level, levelColors[level]) }
