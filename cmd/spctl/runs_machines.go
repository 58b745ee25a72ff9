package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
)

func (c *cli) runsMachinesCommand() *cobra.Command {
	var state string
	cmd := &cobra.Command{
		Use:   "machines RUN",
		Short: "List the machines of a run",
		Args:  exactArgs("RUN"),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
			query := buildQuery(map[string]string{"state": state})
			machines, err := cl.Machines(ctx, args[0], query, allListItems)
			return printList(c, machines, c.withRunHint(ctx, cl, args[0], err), "no machines", c.showMachines)
		}),
	}
	cmd.Flags().StringVar(&state, "state", "", "only these states, comma-separated, such as failed,lost or unfinished")
	return c.completeFirstArg(cmd, recentRunIDs)
}

func (c *cli) showMachines(machines []api.Machine) {
	t := &term.Table{
		Header: []string{
			"MACHINE", "STATE", "CODE", "STARTED", "TOOK", "OUTPUT", "REMARK", "BEGAN", "ENDED", "HOST", "WRAPPER",
		},
		WideColumns:     4, // the last four are shown only with -o wide
		EndsWithRemarks: true,
		OptionalColumns: []string{"OUTPUT", "STARTED"},
	}
	for i := range machines {
		m := &machines[i]
		t.AddRow(m.Machine, machineStateCell(m), formatOptional(m.Code, "%d"), c.relativeTime(m.Started),
			c.formatElapsed(m.Started, m.Ended), formatSize(m.OutputBytes),
			term.JoinNonEmpty(" · ", c.rebootingNote(m.Rebooting), machineNotes(m)),
			c.formatTime(m.Started), c.formatTime(m.Ended), m.Host, m.WrapperVersion)
	}
	c.printTable(t)
}

func machineStateCell(m *api.Machine) term.Cell {
	switch {
	case m.State == "ok":
		return term.Colored(m.State, term.Green)
	case !m.Final():
		return term.Colored(m.ShownState(), term.Blue)
	case isSkippedState(m.State):
		return term.Colored(m.State, term.Yellow)
	}
	return term.Colored(m.State, term.Red)
}

// isSkippedState reports whether state means that a machine took no part in its run.
func isSkippedState(state string) bool {
	s, ok := model.ParseTargetState(state)
	return ok && s.IsSkipped()
}

// machineNotes lists anything unusual about a machine's result, such as a signal or dropped output.
func machineNotes(m *api.Machine) string {
	var parts []string
	add := func(condition bool, text string) {
		if condition {
			parts = append(parts, text)
		}
	}
	add(m.Rebooted, "rebooted")
	add(m.Assumed, "assumed")
	add(m.Replaced, "replaces an assumed result")
	add(m.Reconnected, "came back, still running")
	add(m.DuplicateMinionID, "two hosts use this id")
	add(m.Killing && !m.Final(), "being killed")
	signal := machineSignalText(m)
	add(signal != "", signal)
	add(m.OutputLeftOut > 0, formatSize(m.OutputLeftOut)+" of output dropped")
	add(m.Text != "", m.Text)
	return strings.Join(parts, " · ")
}

// machineSignalText names the signal that ended the command on a machine, or returns "" if there was none.
func machineSignalText(m *api.Machine) string {
	switch {
	case m.State == model.Failed.String() && m.Code != nil && m.Text == "":
		// The failure has no other explanation, so add a likely cause, such as running out of memory.
		return api.SignalText(*m.Code, m.Signal)
	case m.Signal != 0:
		return fmt.Sprintf("signal %d", m.Signal)
	default:
		return ""
	}
}
