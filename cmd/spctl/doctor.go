package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
)

func (c *cli) doctorCommand() *cobra.Command {
	all := false
	cmd := c.completing(&cobra.Command{
		Use:   "doctor [MACHINE...]",
		Short: "Find problems between the nodes, Salt and machines, and suggest fixes",
		Long: "Find problems between the node, Salt and machines. Each problem gets one line with a suggested fix, worst first. " +
			"Named machines are pinged, and a Salt job checks that their wrapper is installed, can read its key and reaches the nodes. " +
			"--all checks every machine, 500 at a time, and shows only problems, grouping machines that have the same one. None of your jobs is started. " +
			"The exit code is 1 if a check fails.",
		RunE: func(cmd *cobra.Command, machines []string) error {
			if !all {
				return c.asking(c.doctor)(cmd, machines)
			}
			if len(machines) > 0 {
				return usage("--all can't be combined with machine names").WithHint("name some, or give --all")
			}
			cl, err := c.connect()
			if err != nil {
				return err
			}
			ctx, cancel := c.follow(cmd.Context()) // a fleet takes minutes
			defer cancel()
			return c.doctorAll(ctx, cl)
		},
	}, (*cli).machineNames)
	cmd.Flags().BoolVar(&all, "all", false, "check every machine, and show only problems")
	return cmd
}

func (c *cli) doctor(ctx context.Context, cl *client.Client, machines []string) error {
	answer, err := cl.Doctor(ctx, machines)
	err = answered(c, answer, err, func(h *api.Health) { c.showChecks(h, "WHERE", ": ") })
	return judged(err, answer.Value.Healthy, exitFailed)
}

// showChecks lists checks, each with what was found and, behind a sign, what to do.
func (c *cli) showChecks(h *api.Health, where, sign string) {
	t := &table{head: []string{"LEVEL", "CHECK", where, "FOUND"}}
	for i := range h.Checks {
		k := &h.Checks[i]
		t.row(levelCell(k.Level), k.Check, k.Node+k.Machine, joined(sign, k.Text, k.Hint)) // never both
	}
	c.show(t)
}

func levelCell(level string) cell {
	return cell{level, map[string]string{api.LevelOK: green, api.LevelWarn: yellow, api.LevelFail: red}[level]}
}
