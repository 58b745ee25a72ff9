package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

func (c *cli) targetsCommand() *cobra.Command {
	var ping bool
	cmd := &cobra.Command{
		Use:   "targets JOB",
		Short: "Show the machines that a job's expression matches now; nothing is started",
		Long: "Show the machines that a job's expression matches now, according to the Salt masters. This includes " +
			"machines that are down, and listed ids whose key no master has accepted. Nothing is started. --ping " +
			"checks which machines are up (10 s at most).",
		Args: exactArgs("JOB"),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
			resp, err := cl.Targets(ctx, args[0], ping)
			return printResponse(c, resp, explainJobNotFound(ctx, cl, args[0], err), c.showTargets)
		}),
	}
	cmd.Flags().BoolVar(&ping, "ping", false, "check which machines are up")
	return c.completeFirstArg(cmd, allJobNames)
}

func (c *cli) showTargets(t *api.JobTargets) {
	if len(t.Machines) > 0 {
		c.printTable(targetTable(t))
	}
	c.stdout("%s\n", term.Printable(targetSummary(t)))
	warnings := slices.Clone(t.MasterErrors) // errors of Salt masters that could not evaluate the expression
	for i := range t.Machines {
		if m := &t.Machines[i]; m.Conflict != "" {
			warnings = append(warnings, m.Machine+", at its last check: "+m.Conflict)
		}
	}
	if len(t.Unchecked) > 0 {
		warnings = append(warnings, describeUnchecked(t.Unchecked))
	}
	if t.Maintenance != "" {
		warnings = append(warnings, "the job does not start now: "+t.Maintenance)
	}
	c.printWarnings(warnings...)
}

// describeUnchecked explains [api.Matched.Unchecked].
func describeUnchecked(machines []string) string {
	return units.JoinNames(machines, len(machines), maxListedUnknownMachines) +
		": left out, because the minion hasn't answered and no master has its data, or its pillar has errors; " +
		"see: spctl doctor MACHINE"
}

// targetTable returns a table of the matched machines. It has a MASTER column only with Salt, and an UP column only if
// the machines were pinged.
func targetTable(t *api.JobTargets) *term.Table {
	isSalt := t.Launcher == model.LauncherSalt
	out := &term.Table{Header: []string{"MACHINE"}, EndsWithRemarks: true}
	if isSalt {
		out.Header = append(out.Header, "MASTER")
	}
	if t.Pinged {
		out.Header = append(out.Header, "UP")
	}
	out.Header = append(out.Header, "NOTE")
	for i := range t.Machines {
		m := &t.Machines[i]
		row := []any{m.Machine}
		if isSalt {
			row = append(row, strings.Join(m.Masters, ", "))
		}
		if t.Pinged {
			row = append(row, machineUpCell(m.Up))
		}
		out.AddRow(append(row, machineNoteCell(t, m))...)
	}
	return out
}

func machineUpCell(up *bool) term.Cell {
	switch {
	case up == nil:
		return term.Colored("-", term.Plain)
	case *up:
		return term.Colored("yes", term.Green)
	default:
		return term.Colored("no", term.Red)
	}
}

func machineNoteCell(t *api.JobTargets, m *api.MatchedMachine) term.Cell {
	if m.Known && m.LacksData && m.Maintenance == "" {
		return term.Colored("kept from the last run: the masters' data is missing or in doubt", term.Yellow)
	}
	if m.Known {
		return term.Colored(m.Maintenance, term.Yellow)
	}
	return term.Colored(unknownMachineText(t.Launcher), term.Red)
}

// unknownMachineText explains why the cluster doesn't know a machine. launcher says whether commands run through Salt
// or locally.
func unknownMachineText(launcher string) string {
	if launcher == model.LauncherSalt {
		return "unknown: no master has accepted a key"
	}
	return "unknown: not in local_minions"
}

// targetSummary describes a job's machines in one line, such as "glob: web* matches 10 machines · 2 at a time
// (batch_size)".
func targetSummary(t *api.JobTargets) string {
	var up, maintenance int
	for i := range t.Machines {
		m := &t.Machines[i]
		if m.Up != nil && *m.Up {
			up++
		}
		if m.Maintenance != "" {
			maintenance++
		}
	}

	matched := units.FormatCount(len(t.Machines), "machine")
	parts := []string{fmt.Sprintf("%s: %s matches %s", t.TargetType, strings.Join(t.Targets, ","), matched)}
	if t.Pinged {
		parts = append(parts, fmt.Sprintf("%d up", up))
	}
	if t.Unknown > 0 {
		parts = append(parts, fmt.Sprintf("%d unknown", t.Unknown))
	}
	if maintenance > 0 {
		parts = append(parts, fmt.Sprintf("%d under maintenance", maintenance))
	}
	if t.NumberOfTargets > 0 {
		parts = append(parts,
			fmt.Sprintf("each run picks %d that are up and idle (number_of_targets)", t.NumberOfTargets))
	}
	if t.Batch != "" {
		parts = append(parts, fmt.Sprintf("%s at a time (batch_size)", t.Batch))
	}
	return strings.Join(parts, " · ")
}
