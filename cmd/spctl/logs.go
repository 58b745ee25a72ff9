package main

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
)

// logFlags holds the flags of spctl logs.
type logFlags struct {
	machines    []string
	follow, raw bool
	failed      bool // only machines that failed
	tail        int  // number of lines, or wholeOutput
	since       string
}

func (c *cli) logsCommand() *cobra.Command {
	var f logFlags
	var machineArgs []string // the values of -m, as typed
	cmd := &cobra.Command{
		Use:   "logs RUN|JOB [-m MACHINE] [-f] [--failed] [--tail N] [--since 22:00]",
		Short: "Show the output of a run, or of the newest run of a job",
		Long: "Show the output of a run, or of the newest run of a job. " +
			"With several machines, each line starts with the machine's name. " +
			"--raw prints the exact bytes of one machine. -o json prints the API's output chunks, one per line.",
		Args: exactArgs("RUN"),
		RunE: func(cmd *cobra.Command, args []string) error {
			var err error
			if f.machines, err = parseMachineNames(machineArgs); err != nil {
				return err
			}
			if c.wantsJSONOrYAML() && f.raw {
				return usageErrorf("--raw gives bytes, not JSON").WithHint("leave out --raw or -o json")
			}
			if cmd.Flags().Changed("tail") && (f.tail < 0 || c.wantsJSONOrYAML()) {
				return usageErrorf("--tail needs a number of lines, and works only with text output")
			}
			if f.since != "" && f.follow {
				return usageErrorf("--since and --follow can't be combined").WithHint("leave out one of them")
			}

			cl, err := c.apiClient()
			if err != nil {
				return err
			}
			// There is no default timeout, because the output may be large, or go to a pager.
			ctx, cancel := c.longRunningContext(cmd.Context())
			defer cancel()
			if f.since != "" {
				return c.showLogsSince(ctx, cl, args[0], f)
			}
			return c.showOrFollowLogs(ctx, cl, args[0], f)
		},
	}

	c.addMachineFlag(cmd, &machineArgs)
	cmd.Flags().BoolVarP(&f.follow, "follow", "f", false,
		"follow until the run finishes (with -m, until those machines finish)")
	cmd.Flags().BoolVar(&f.raw, "raw", false, "the exact bytes of one machine")
	cmd.Flags().BoolVar(&f.failed, "failed", false, "only machines that failed")
	cmd.Flags().IntVar(&f.tail, "tail", wholeOutput, "only this many lines from the end of each machine's output")
	cmd.Flags().StringVar(&f.since, "since", "", "all runs of the job that started since: 2h, 22:00, yesterday 18:00")
	return c.completeFirstArg(cmd, jobNamesAndRunIDs)
}

// showLogsSince prints the output of all of a job's runs in the period given by --since, oldest first.
func (c *cli) showLogsSince(ctx context.Context, cl *client.Client, job string, f logFlags) error {
	const untilNow = ""
	since, _, err := c.parsePeriod(f.since, untilNow)
	if err != nil {
		return err
	}
	if err := checkJobIsKnown(ctx, cl, job); err != nil {
		return err
	}

	query := url.Values{"job": {job}, "since": {since}}
	runs, err := cl.Runs(ctx, query, allListItems)
	if err != nil {
		return err
	}
	c.printFilterNotes(runs.Notes)
	if len(runs.Items) == 0 {
		c.stderrUnlessQuiet("no runs since then\n")
	}

	for i := range slices.Backward(runs.Items) {
		r := &runs.Items[i]
		heading := fmt.Sprintf("▶ %s %s %s", term.Printable(r.ID), c.formatTime(r.Claimed), r.State)
		c.stderrUnlessQuiet("%s\n", c.colorize(term.Blue, heading))
		if err := c.showLogs(ctx, cl, r, f); err != nil {
			return err
		}
	}
	return nil
}

// showOrFollowLogs prints the output of the run with the given ID, or of the newest run of the job with that name.
func (c *cli) showOrFollowLogs(ctx context.Context, cl *client.Client, runOrJob string, f logFlags) error {
	waitForFirstRun := f.follow
	run, err := c.findRunByIDOrJob(ctx, cl, runOrJob, waitForFirstRun)
	if err != nil {
		return err
	}
	if f.follow {
		return c.followLogs(ctx, cl, run, f)
	}

	// If --failed finds nothing in the job's newest run, look for an earlier run with an unresolved failure.
	isNewestRunOfJob := runOrJob == run.Job
	if f.failed && isNewestRunOfJob && countFailedMachines(run) == 0 {
		if run, err = c.selectRunWithFailures(ctx, cl, run, f.machines); err != nil {
			return err
		}
	}
	return c.showLogs(ctx, cl, run, f)
}

// showLogs prints the output that a run has stored so far.
func (c *cli) showLogs(ctx context.Context, cl *client.Client, run *api.Run, f logFlags) error {
	c.printOutputDropReason(run)
	machines, err := fetchMachines(ctx, cl, run.ID, f.machines)
	if err != nil {
		return err
	}

	countBeforeFilter := len(machines)
	if f.failed {
		machines = slices.DeleteFunc(machines, func(m api.Machine) bool { return !countsAsFailed(run, &m) })
	}
	switch {
	case len(machines) == 0 && countBeforeFilter > 0:
		c.stderrUnlessQuiet("run %s is %s, and no machine failed\n", term.Printable(run.ID), run.State)
		return nil
	case len(machines) == 0:
		c.stderrUnlessQuiet("run %s is %s and has no machines\n", term.Printable(run.ID), run.State)
		return nil
	case f.raw && len(machines) > 1:
		return rawFlagManyMachinesError(machines)
	}

	// The follower only prints stored output here. The loop below picks the machines, so it needs no list of them.
	printer := newRunFollower(c, cl, run.ID, nil)
	printer.raw = f.raw
	printer.tail = f.tail
	width := c.machinePrefixWidth(machines)
	// Name the machine on each line if there are several, even if --failed has left only one of them.
	omitPrefix := countBeforeFilter == 1
	const follow = false
	for i := range machines {
		m := &machines[i]
		w := printer.newWriter(m.Machine, width, omitPrefix)
		if err := printer.printOutput(ctx, m.Machine, follow, w); err != nil {
			return err
		}
		// If the run's entire output is gone, printOutputDropReason has already said so.
		hasDroppedBytes := m.OutputLeftOut > 0
		if hasDroppedBytes && !run.OutputDropped && !c.wantsJSONOrYAML() {
			c.printDroppedBytes(m)
		}
	}

	if !slices.ContainsFunc(machines, mayHaveStarted) {
		c.stderrUnlessQuiet("run %s is %s, and started on none of these machines; see: %s\n",
			term.Printable(run.ID), run.State, commandHint("why", run.Job))
	}
	return nil
}

// printDroppedBytes prints how many bytes of a machine's output are missing.
func (c *cli) printDroppedBytes(m *api.Machine) {
	if m.OutputBytes == 0 { // output_limit can't be the cause, because it always keeps the beginning
		c.stderr("%s: %s of output are missing\n", term.Printable(m.Machine), formatSize(m.OutputLeftOut))
		return
	}
	c.stderr("%s: %s of output were dropped (output_limit)\n", term.Printable(m.Machine), formatSize(m.OutputLeftOut))
}

// These are the reasons why a run's output is gone. Each completes the sentence "the output was ...".
const (
	reasonDeleted     = "deleted to make room (output_total)"
	reasonNotRestored = "not in the restored backup"
)

// outputDropReason returns why a run's output is no longer stored, or "" if it is still there.
func outputDropReason(run *api.Run) string {
	switch {
	case run.OutputNotRestored: // OutputDropped is then set too
		return reasonNotRestored
	case run.OutputDropped:
		return reasonDeleted
	default:
		return ""
	}
}

// printOutputDropReason prints why a run's output is no longer stored. It prints nothing if the output is still there.
func (c *cli) printOutputDropReason(run *api.Run) {
	if run.OutputDropped {
		c.stderr("the output of run %s was %s; its results are kept: %s\n",
			term.Printable(run.ID), outputDropReason(run), commandHint("runs machines", run.ID))
	}
}

// mayHaveStarted reports whether the command may have started on m, or may still start.
func mayHaveStarted(m api.Machine) bool {
	return m.State != model.NotStarted.String() && m.State != model.Unreachable.String()
}

func rawFlagManyMachinesError(machines []api.Machine) error {
	return usageErrorf("--raw needs a single machine, but the run has %d machines", len(machines)).
		WithHint("name one with -m, as %s", shellQuote(machines[0].Machine))
}

// machinePrefixWidth returns the width of the names in front of the machines' output. A terminal gets room for the
// whole names, or only for their first labels if the names are long and those labels all differ.
func (c *cli) machinePrefixWidth(machines []api.Machine) int {
	width, hostWidth := 0, 0
	hosts := map[string]bool{}
	for i := range machines {
		name := term.Printable(machines[i].Machine)
		host, _, _ := strings.Cut(name, ".")
		hosts[host] = true
		width = max(width, term.Width(name))
		hostWidth = max(hostWidth, term.Width(host))
	}

	switch {
	case !c.stdoutTTY:
		return min(width, maxPrefixWidth)
	case width > maxPrefixWidth && len(hosts) == len(machines):
		return hostWidth
	default:
		return width
	}
}

// followLogs prints a run's output as it arrives, until the run finishes or the machines given with -m have ended. A
// failed run is not an error.
func (c *cli) followLogs(ctx context.Context, cl *client.Client, run *api.Run, f logFlags) error {
	c.printOutputDropReason(run)
	names := f.machines
	runHasMachines := run.Counts["total"] > 0 // false for a run that was just created
	if runHasMachines {
		// Check the names now. Otherwise spctl would wait for a mistyped machine until the run finishes.
		if _, err := fetchMachines(ctx, cl, run.ID, names); err != nil {
			return err
		}
	}
	if f.raw && len(names) > 1 {
		return usageErrorf("--raw needs a single machine, but %d were given", len(names))
	}

	printer := newRunFollower(c, cl, run.ID, names)
	printer.raw = f.raw
	printer.tail = f.tail
	printer.failedOnly = f.failed
	lastResponse, err := printer.follow(ctx)
	if err != nil {
		return err
	}

	// The output of a failed run may end abruptly, so say what happened.
	latest := &lastResponse.Value // with -m, the run may be unfinished
	failed := latest.Final() && !isRunOK(latest)
	if failed && !f.raw && !c.wantsJSONOrYAML() {
		c.stderr("run %s is %s\n", term.Printable(latest.ID), latest.State)
	}
	return nil
}
