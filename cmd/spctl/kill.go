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
	"github.com/syscollective/saltpeter/internal/text/units"
)

func (c *cli) killCommand() *cobra.Command {
	var machines []string
	var yes bool
	cmd := &cobra.Command{
		Use:   "kill RUN|JOB [-m MACHINE]",
		Short: "Kill a run, or some of its machines",
		Long: "Kill a run, or some of its machines: TERM, then KILL after the job's kill_grace.\n\n" +
			"JOB stands for the job's only unfinished run. If it has several, they are listed and none is killed.\n\n" +
			"For a planned start, this cancels it. " +
			"For a finished run, it cancels a pending retry and ends the wait for machines to catch up.",
		Args: exactArgs("RUN"),
		RunE: func(cmd *cobra.Command, args []string) error {
			names, err := parseMachineNames(machines)
			if err != nil {
				return err
			}
			cl, err := c.apiClient()
			if err != nil {
				return err
			}
			return c.killRunOrJob(cmd.Context(), cl, args[0], names, yes)
		},
	}
	c.addMachineFlag(cmd, &machines)
	addYesFlag(cmd, &yes)
	return c.completeFirstArg(cmd, killableIDs)
}

// killRunOrJob kills a run on the given machines, or on all machines if the list is empty. The name argument is either
// a run ID or the name of a job with exactly one unfinished run. The user is asked to confirm unless the yes argument
// is true.
func (c *cli) killRunOrJob(ctx context.Context, cl *client.Client, name string, machines []string, yes bool) error {
	confirmAndKill := func(run string) error {
		if !yes {
			if err := c.confirmKill(ctx, cl, run, machines); err != nil {
				return err
			}
		}
		killCtx, cancel := c.requestContext(ctx)
		defer cancel()
		return c.killRun(killCtx, cl, run, machines)
	}

	// Try name as a run ID first. If there is no such run, this fails without asking the user.
	killErr := confirmAndKill(name)
	if !isNotFound(killErr) {
		return killErr
	}

	// Then try it as a job name.
	lookupCtx, cancel := c.requestContext(ctx)
	defer cancel()
	if !isJobNameNotRunID(lookupCtx, cl, name) {
		return killErr
	}
	run, err := c.findOnlyUnfinishedRun(lookupCtx, cl, name)
	if err != nil {
		return err
	}
	return confirmAndKill(run)
}

// isJobNameNotRunID reports whether name is a job's name, and not also a run's ID.
func isJobNameNotRunID(ctx context.Context, cl *client.Client, name string) bool {
	if _, err := cl.Run(ctx, name); !isNotFound(err) {
		return false
	}
	_, err := cl.Job(ctx, name)
	return err == nil
}

// findOnlyUnfinishedRun returns the ID of the job's only unfinished run. It returns a not-found error if the job has
// none, or more than one.
func (c *cli) findOnlyUnfinishedRun(ctx context.Context, cl *client.Client, job string) (string, error) {
	list, err := cl.Runs(ctx, url.Values{"job": {job}, "state": {"unfinished"}}, allListItems)
	if err != nil {
		return "", err
	}

	// If the job's name looks like a pattern or a list, the node may have returned runs of other jobs too.
	runs := slices.DeleteFunc(list.Items, func(r api.Run) bool { return r.Job != job })
	switch len(runs) {
	case 0:
		return "", newNothingToKillError(ctx, cl, job)
	case 1:
		return runs[0].ID, nil
	default:
		return "", c.newSeveralRunsToKillError(job, runs)
	}
}

// newSeveralRunsToKillError returns the error for a job that has several unfinished runs. The error asks the user to
// choose one, and suggests a kill command for each.
func (c *cli) newSeveralRunsToKillError(job string, runs []api.Run) error {
	var lines []string
	for i := range min(len(runs), maxNamesListed) {
		r := &runs[i]
		line := fmt.Sprintf("%s  # %s, %s", commandHint("kill", r.ID), c.relativeTime(r.Claimed), formatRunResult(r))
		lines = append(lines, line)
	}
	if len(runs) > maxNamesListed {
		lines = append(lines, "see all: "+commandHint("runs", job, "--state", "unfinished"))
	}
	return notFoundErrorf("job %s has %d unfinished runs, so name one", job, len(runs)).
		WithHint("%s", strings.Join(lines, "\n"))
}

// newNothingToKillError returns the error for a job that has no unfinished run. If the job has a pending retry, the
// error includes a hint on how to cancel the retry.
func newNothingToKillError(ctx context.Context, cl *client.Client, job string) error {
	err := notFoundErrorf("job %s has no unfinished run", job)
	r, _ := findRunAwaitingRetry(ctx, cl, job) // after an error, the general hint will do

	// A name that looks like a pattern may have matched another job.
	if r != nil && r.Job == job {
		return err.WithHint("to cancel its pending retry: %s", commandHint("kill", r.ID))
	}
	return err.WithHint("see: %s", commandHint("why", job))
}

func (c *cli) killRun(ctx context.Context, cl *client.Client, run string, machines []string) error {
	resp, err := cl.Kill(ctx, run, machines)
	err = c.withRunHint(ctx, cl, run, err)
	err = withMachineHint(ctx, cl, run, machines, err)
	return printResponse(c, resp, err, func(k *api.Killed) {
		switch {
		case k.StartCanceled:
			c.stdoutUnlessQuiet("the planned start %s is canceled\n", term.Printable(run))
		case k.Killed == 0 && len(machines) > 0:
			c.stdoutUnlessQuiet("nothing was killed: %s had already ended on %s\n",
				term.Printable(run), term.Printable(joinNamesTruncated(machines, len(machines))))
		case k.Killed == 0 && k.NoLongerAwaited > 0:
			c.stdoutUnlessQuiet("%s had no command running\n", term.Printable(run))
		case k.Killed == 0: // the run had no machines yet, or was waiting for a retry
			c.stdoutUnlessQuiet("ended %s, which had no command running; see: %s\n",
				term.Printable(run), commandHint("runs show", run))
		default:
			c.stdoutUnlessQuiet("killing %s of %s; see: %s\n",
				units.FormatCount(k.Killed, "machine"), term.Printable(run), commandHint("runs machines", run))
		}
		if len(k.StillRebooting) > 0 {
			c.stdoutUnlessQuiet("the reboot of %s goes on unwatched: check that it ends well\n",
				term.Printable(joinFirstNames(k.StillRebooting)))
		}
		if k.NoLongerAwaited > 0 {
			c.stdoutUnlessQuiet("stopped waiting for %s to catch up\n", units.FormatCount(k.NoLongerAwaited, "machine"))
		}
	})
}

// confirmKill asks the user whether to kill a run. It asks only on a terminal, and only if the run is unfinished. It
// returns an error if the user declines, or if the run's state can't be read.
func (c *cli) confirmKill(ctx context.Context, cl *client.Client, run string, machines []string) error {
	if !c.stdinTTY || !c.stdoutTTY {
		return nil
	}

	reqCtx, cancel := c.requestContext(ctx)
	defer cancel()
	resp, err := cl.Run(reqCtx, run)
	if isNotFound(err) {
		return nil // the kill request cancels a planned start with this ID, or reports the error
	}
	if err != nil {
		return err
	}
	r := &resp.Value
	if r.Final() {
		return nil
	}

	count := len(machines)
	if count == 0 { // the kill applies to every machine that has no result yet
		count = countUnfinishedMachines(r)
	}
	return c.confirm(ctx, fmt.Sprintf("Kill %s on %s?", term.Printable(r.ID), units.FormatCount(count, "machine")))
}

// confirm asks a yes/no question and returns an error unless the user answers yes. Without a terminal, it returns nil
// without asking.
func (c *cli) confirm(ctx context.Context, question string) error {
	if !c.stdinTTY || !c.stdoutTTY {
		return nil
	}

	c.stderr("%s [y/N] ", question)
	answer, err := c.readLine(ctx)
	if err != nil {
		return err
	}
	answer = strings.ToLower(answer)
	if answer == "y" || answer == "yes" {
		return nil
	}

	if c.wantsJSONOrYAML() {
		return conflictErrorf("canceled").WithHint("answer y, or give -y")
	}
	c.stderr("Canceled\n")
	return silentExitError(exitConflict)
}

func addYesFlag(cmd *cobra.Command, yes *bool) {
	cmd.Flags().BoolVarP(yes, "yes", "y", false, "do not ask")
}

func (c *cli) addGroupFlag(cmd *cobra.Command, group *string) {
	cmd.Flags().StringVar(group, "group", "", "only the jobs of this group")
	c.registerFlagCompletion(cmd, "group", groupNames)
}

func (c *cli) addMachineFlag(cmd *cobra.Command, machines *[]string) {
	cmd.Flags().StringArrayVarP(machines, "machine", "m", nil, "only these machines, comma-separated or repeated")
	c.registerFlagCompletion(cmd, "machine", machineNames)
}

// parseMachineNames returns the machine names given with the -m flag. Each value of the flag can be a comma-separated
// list.
func parseMachineNames(values []string) ([]string, error) {
	var names []string
	for _, list := range values {
		for name := range strings.SplitSeq(list, ",") {
			name = strings.TrimSpace(name)
			if name != "" {
				names = append(names, name)
			}
		}
	}
	if len(names) == 0 && len(values) > 0 {
		return nil, usageErrorf("-m names no machine")
	}
	return names, nil
}
