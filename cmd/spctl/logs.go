package main

import (
	"context"
	"fmt"
	"net/url"
	"slices"

	"github.com/jedib0t/go-pretty/v6/text"
	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
)

// logFlags are the flags of logs.
type logFlags struct {
	machines    []string
	follow, raw bool
	failed      bool
	tail        int // lines; -1 = all
	since       string
}

func (c *cli) logsCommand() *cobra.Command {
	var f logFlags
	var machines []string
	cmd := &cobra.Command{
		Use:   "logs RUN|JOB [-m MACHINE] [-f] [--failed] [--tail N] [--since 22:00]",
		Short: "Show the output of a run, or of the newest run of a job",
		Long: "Show the output of a run, or of the newest run of a job. With several machines, each line starts with the machine's name. " +
			"--raw prints the exact bytes of one machine. -o json prints the API's output chunks, one per line.",
		Args: exactly("RUN"),
		RunE: func(cmd *cobra.Command, args []string) error {
			var err error
			if f.machines, err = machineNames(machines); err != nil {
				return err
			}
			if c.json() && f.raw {
				return usage("--raw gives bytes, not JSON").WithHint("leave out --raw or -o json")
			}
			if cmd.Flags().Changed("tail") && (f.tail < 0 || c.json()) {
				return usage("--tail needs a number of lines, and works only with text output")
			}
			if f.since != "" && f.follow {
				return usage("--since and --follow can't be combined").WithHint("leave out one of them")
			}
			cl, err := c.connect()
			if err != nil {
				return err
			}
			if f.since != "" {
				return c.logsSince(cmd.Context(), cl, args[0], f)
			}
			return c.logs(cmd.Context(), cl, args[0], f)
		},
	}
	c.addMachines(cmd, &machines)
	cmd.Flags().BoolVarP(&f.follow, "follow", "f", false, "follow until the run finishes, or the machines given with -m do")
	cmd.Flags().BoolVar(&f.raw, "raw", false, "the exact bytes of one machine")
	cmd.Flags().BoolVar(&f.failed, "failed", false, "only machines that failed")
	cmd.Flags().IntVar(&f.tail, "tail", -1, "only this many lines from the end of each machine's output")
	cmd.Flags().StringVar(&f.since, "since", "", "all runs of the job that started since: 2h, 22:00, yesterday 18:00")
	return c.completing(cmd, (*cli).runsAndJobs)
}

// logsSince shows the output of all runs of a job since a time, the oldest first.
func (c *cli) logsSince(ctx context.Context, cl *client.Client, job string, f logFlags) error {
	since, _, err := c.pastSpan(f.since, "")
	if err != nil {
		return err
	}
	if _, err := cl.Job(ctx, job); err != nil {
		return missingJob(ctx, cl, job, err)
	}
	query := url.Values{"job": {job}, "since": {since}}
	runs, err := cl.Runs(ctx, query, 0)
	if err != nil {
		return err
	}
	from, err := historyFrom(ctx, cl, job)
	if err != nil {
		return err
	}
	if from > timeIn(query, "since") {
		c.printHistoryFrom(from)
	}
	if len(runs.Items) == 0 {
		c.stderrUnlessQuiet("no runs since then\n")
	}
	for i := range slices.Backward(runs.Items) {
		r := &runs.Items[i]
		c.stderrUnlessQuiet("%s\n", c.paint(blue, fmt.Sprintf("▶ %s %s %s", printable(r.ID), c.stamp(r.Claimed), r.State)))
		if err := c.showLogs(ctx, cl, r, f); err != nil {
			return err
		}
	}
	return nil
}

func (c *cli) logs(ctx context.Context, cl *client.Client, name string, f logFlags) error {
	ctx, cancel := c.follow(ctx)
	defer cancel()
	run, err := c.findRun(ctx, cl, name, f.follow)
	if err != nil {
		return err
	}
	if f.follow {
		return c.followLogs(ctx, cl, run, f)
	}
	return c.showLogs(ctx, cl, run, f)
}

// showLogs shows what is there of a run's output.
func (c *cli) showLogs(ctx context.Context, cl *client.Client, run *api.Run, f logFlags) error {
	c.sayDropped(run)
	machines, err := c.logMachines(ctx, cl, run.ID, f.machines)
	if err != nil {
		return err
	}
	all := len(machines)
	if f.failed {
		machines = slices.DeleteFunc(machines, func(m api.Machine) bool { return !wentWrong(&m) })
	}
	switch {
	case len(machines) == 0 && all > 0:
		c.stderrUnlessQuiet("run %s is %s, and no machine failed\n", printable(run.ID), run.State)
		return nil
	case len(machines) == 0:
		c.stderrUnlessQuiet("run %s is %s and has no machines\n", printable(run.ID), run.State)
		return nil
	case f.raw && len(machines) > 1:
		return manyRaw(machines)
	}
	show := newFollower(c, cl, run.ID, nil)
	show.raw, show.tail = f.raw, f.tail
	for i := range machines {
		m := &machines[i]
		w := show.writer(m.Machine, widest(machines), len(machines) == 1 && (all == 1 || !f.failed))
		if err := show.output(ctx, m.Machine, false, w); err != nil {
			return err
		}
		if m.LeftOut > 0 && !run.OutputDropped && !c.json() {
			c.printLeftOut(m)
		}
	}
	if !slices.ContainsFunc(machines, started) {
		c.stderrUnlessQuiet("run %s is %s, and started on none of these machines; see: spctl why %s\n", printable(run.ID), run.State, quote(run.Job))
	}
	return nil
}

// printLeftOut reports the bytes that a machine's output lacks, in a run that isn't marked as having lost its output.
func (c *cli) printLeftOut(m *api.Machine) {
	if m.Stored == 0 { // output_limit always keeps the beginning
		c.stderr("%s: %s of output are missing\n", printable(m.Machine), size(m.LeftOut))
		return
	}
	c.stderr("%s: %s of output were dropped (output_limit)\n", printable(m.Machine), size(m.LeftOut))
}

// Reasons why a run's output is gone. Each follows "was".
const (
	reasonDeleted     = "deleted to make room (output_total)"
	reasonNotRestored = "not in the restored backup"
)

// dropReason returns why a run's output is gone, or "" if it isn't.
func dropReason(run *api.Run) string {
	switch {
	case run.OutputNotRestored:
		return reasonNotRestored
	case run.OutputDropped:
		return reasonDeleted
	default:
		return ""
	}
}

// sayDropped tells why a run has no output any more.
func (c *cli) sayDropped(run *api.Run) {
	if run.OutputDropped {
		c.stderr("the output of run %s was %s; its results are kept: spctl runs machines %s\n",
			printable(run.ID), dropReason(run), quote(run.ID))
	}
}

// started reports whether a machine may have been started, or may still be.
func started(m api.Machine) bool {
	return m.State != saltpeter.NotStarted.String() && m.State != saltpeter.Unreachable.String()
}

// wentWrong reports whether a machine has an outcome that somebody may want to look into.
func wentWrong(m *api.Machine) bool {
	s, ok := saltpeter.ParseTargetState(m.State)
	return ok && s.Final() && s != saltpeter.OK && !s.LeftOut()
}

func manyRaw(machines []api.Machine) error {
	return usage("--raw gives one machine's bytes, and the run has %d machines", len(machines)).
		WithHint("name one with -m, as %s", quote(machines[0].Machine))
}

func widest(machines []api.Machine) int {
	width := 0
	for i := range machines {
		width = max(width, min(text.StringWidth(printable(machines[i].Machine)), maxPrefix))
	}
	return width
}

// findRun takes the id of a run, or the name of a job for its newest run; of a job that has none, follow waits for the first.
func (c *cli) findRun(ctx context.Context, cl *client.Client, name string, follow bool) (*api.Run, error) {
	answer, err := cl.Run(ctx, name)
	if err == nil {
		return &answer.Value, nil
	}
	if saltpeter.CodeOf(err) != saltpeter.CodeNotFound {
		return nil, err
	}
	runs, failed := cl.Runs(ctx, url.Values{"job": {name}}, 1)
	if failed == nil && len(runs.Items) > 0 {
		c.stderr("newest run of %s: %s\n", printable(name), printable(runs.Items[0].ID))
		return &runs.Items[0], nil
	}
	if _, unknown := cl.Job(ctx, name); follow && unknown == nil {
		return c.firstRun(ctx, cl, name)
	}
	return nil, missingRun(ctx, cl, name, err)
}

func (c *cli) firstRun(ctx context.Context, cl *client.Client, job string) (*api.Run, error) {
	c.stderr("job %s has not run yet: waiting for its first run\n", printable(job))
	for tag, alive := "", c.now(); ; {
		runs, changed, err := cl.WaitNewest(ctx, job, tag, followWait)
		switch {
		case err == nil && len(runs.Value.Items) > 0:
			return &runs.Value.Items[0], nil
		case err == nil:
			tag = changed
		}
		if err := c.endure(ctx, err, &alive); err != nil {
			return nil, err
		}
	}
}

// logMachines gives the machines that were named, all if none was.
func (c *cli) logMachines(ctx context.Context, cl *client.Client, run string, names []string) ([]api.Machine, error) {
	if len(names) == 0 {
		all, err := cl.Machines(ctx, run, nil, 0)
		return all.Items, err
	}
	var machines []api.Machine
	for _, name := range names {
		m, err := cl.Machine(ctx, run, name)
		if err != nil {
			return nil, missingMachine(ctx, cl, run, names, err)
		}
		machines = append(machines, m.Value)
	}
	return machines, nil
}

// followLogs shows output until the run is finished, or the machines are that are named. Whether it is ok is not the question here, but
// output that ends in the middle needs a word.
func (c *cli) followLogs(ctx context.Context, cl *client.Client, run *api.Run, f logFlags) error {
	c.sayDropped(run)
	names := f.machines
	if run.Counts["total"] > 0 {
		// A machine that is named wrongly would otherwise be waited for until the run is finished.
		if _, err := c.logMachines(ctx, cl, run.ID, names); err != nil {
			return err
		}
	}
	if f.raw && len(names) > 1 {
		return usage("--raw gives one machine's bytes, and %d are named", len(names))
	}
	follow := newFollower(c, cl, run.ID, names)
	follow.raw, follow.tail, follow.failed = f.raw, f.tail, f.failed
	last, err := follow.follow(ctx)
	if ended := &last.Value; err == nil && ended.Final() && ended.State != saltpeter.RunOK.String() && !f.raw && !c.json() {
		c.stderr("run %s is %s\n", printable(ended.ID), ended.State)
	}
	return err
}
