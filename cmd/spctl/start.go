package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/suggest"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) startCommand() *cobra.Command {
	var machines []string
	var req client.Start
	var follow, yes bool
	var atText string
	var rerun rerunFlags
	cmd := &cobra.Command{
		Use:   "start JOB [NAME=VALUE...]",
		Short: "Start a run of a job, now or at a later time",
		Long: "Start a run of a job now. With --follow it shows states and output until the run is finished, and " +
			"exits with 1 if it is not ok. On a terminal it asks before it starts on more than 10 machines. " +
			"NAME=VALUE sets a parameter of the job. --failed and --failed-of reuse the failed run's parameters, " +
			"unless you set any.\n\n" +
			"With --at it plans the start instead, and prints the ID that the run will have; spctl kill cancels it. " +
			"Times are in your time zone: 02:00 (the next one), tomorrow 06:00, sat 22:00, 2026-12-24 22:00, " +
			"22:00 Europe/Zurich.",
		Args: minArgs(1, "JOB"),
		RunE: func(cmd *cobra.Command, args []string) error {
			var err error
			if req.Machines, err = parseMachineNames(machines); err != nil {
				return err
			}
			if req.Key == "" && cmd.Flags().Changed("idempotency-key") {
				return usageErrorf("--idempotency-key is empty")
			}
			req.Job = args[0]
			if req.Parameters, err = parseJobParameters(args[1:]); err != nil {
				return err
			}
			var at *time.Time
			if cmd.Flags().Changed("at") {
				parsed, err := c.parseStartTime(atText, follow)
				if err != nil {
					return err
				}
				at = &parsed
			}
			warning, err := c.selectRerunMachines(cmd.Context(), rerun, &req)
			if err != nil {
				return err
			}
			c.printReusedParameters(cmd.Context(), req)
			if warning != "" {
				c.warn(warning)
			}
			if !yes {
				if err := c.confirmStart(cmd.Context(), req, at, warning != ""); err != nil {
					return err
				}
			}
			if req.FailedOf != "" { // the machines were only needed for the confirmation
				req.Machines, req.Parent = nil, ""
			}
			if req.Key == "" {
				// An idempotency key makes the request safe to repeat if the response is lost.
				req.Key = "spctl-" + rand.Text()
			}
			if at == nil {
				return c.startRun(cmd.Context(), req, follow)
			}
			return c.withClient(cmd.Context(), func(ctx context.Context, cl *client.Client) error {
				return c.planStart(ctx, cl, req, *at)
			})
		},
	}
	c.addMachineFlag(cmd, &machines)
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "show states and output until the run is finished")
	cmd.Flags().StringVar(&atText, "at", "", "plan the start for this time, such as 02:00")
	cmd.Flags().BoolVar(&rerun.failing, "failed", false, "only the machines on which the job is failing")
	cmd.Flags().StringVar(&rerun.runID, "failed-of", "", "only the machines that failed in this run")
	c.completeFlag(cmd, "failed-of", (*cli).recentRunIDs)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	cmd.Flags().StringVar(&req.Note, "note", "", "a note to store with the run")
	cmd.Flags().StringVar(&req.Key, "idempotency-key", "", "the same key gives the same run for 24 hours")
	return c.completeFirstArg(cmd, (*cli).jobNames)
}

// parseJobParameters parses the NAME=VALUE arguments of spctl start.
func parseJobParameters(args []string) (map[string]string, error) {
	var params map[string]string
	for _, arg := range args {
		name, value, ok := strings.Cut(arg, "=")
		if !ok || name == "" {
			return nil, usageErrorf("%q is not a parameter", arg).
				WithHint("write NAME=VALUE; spctl jobs show JOB has the names")
		}
		if !utf8.ValidString(arg) {
			return nil, usageErrorf("the parameter %q is not UTF-8", arg)
		}
		if params == nil {
			params = make(map[string]string)
		}
		params[name] = value
	}
	return params, nil
}

// These limits apply to the confirmation prompt before a manual run.
const (
	maxUnconfirmedMachines = 10 // runs on more machines need confirmation
	countTargetsTimeout    = 2 * time.Second
)

// confirmStart asks the user to confirm a start that has many machines or caused a warning. It asks only on a terminal.
// at is the planned time, or nil for an immediate start.
func (c *cli) confirmStart(ctx context.Context, req client.Start, at *time.Time, hasWarning bool) error {
	if !c.stdinTTY || !c.stdoutTTY {
		return nil
	}
	cl, err := c.apiClient()
	if err != nil {
		return err
	}
	n := countTargets(ctx, cl, req)
	if n <= maxUnconfirmedMachines && !hasWarning {
		return nil
	}
	when := ""
	if at != nil {
		when = " at " + c.formatTime(api.TimeOf(*at))
	}
	return c.confirm(ctx, fmt.Sprintf("Start %s on %s%s?", printable(req.Job), units.FormatCount(n, "machine"), when))
}

// countTargets returns how many machines the requested run would use. It returns 0 after an error or a short timeout,
// because the run can be started without the count.
func countTargets(ctx context.Context, cl *client.Client, req client.Start) int {
	if len(req.Machines) > 0 {
		return len(req.Machines)
	}
	ctx, cancel := context.WithTimeout(ctx, countTargetsTimeout)
	defer cancel()
	targets, err := cl.Targets(ctx, req.Job, false)
	if err != nil {
		return 0
	}
	if limit := targets.Value.NumberOfTargets; limit > 0 {
		return min(limit, len(targets.Value.Machines))
	}
	return len(targets.Value.Machines)
}

func (c *cli) startRun(ctx context.Context, req client.Start, follow bool) error {
	cl, err := c.apiClient()
	if err != nil {
		return err
	}
	reqCtx, cancel := c.requestContext(ctx)
	defer cancel()
	resp, err := cl.Start(reqCtx, req)
	if e, ok := errors.AsType[*saltpeter.Error](err); ok && e.Code == saltpeter.CodeTimeout {
		return e.WithHint(
			"the run may or may not have started; this command retries without starting a second run:\n%s",
			retryCommandLine(req))
	}
	if err != nil {
		return withJobHint(reqCtx, cl, req.Job, err)
	}
	c.warnAboutInvalidConfig(reqCtx, cl, req.Job)
	c.warnAboutUnmatchedMachines(reqCtx, cl, req.Job, req.Machines)
	if !follow {
		return c.printStartedRun(resp)
	}
	return c.followStartedRun(ctx, cl, &resp.Value)
}

// warnAboutUnmatchedMachines warns if any of the named machines is not currently a target of the job, because the job
// won't run there. It prints nothing if the targets can't be determined quickly.
func (c *cli) warnAboutUnmatchedMachines(ctx context.Context, cl *client.Client, job string, names []string) {
	if len(names) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, countTargetsTimeout)
	defer cancel()
	targets, err := cl.Targets(ctx, job, false)
	if err != nil {
		return
	}
	matched := collectNames(targets.Value.Machines, nil, func(m *api.MatchedMachine) string { return m.Machine })
	slices.Sort(matched)
	unmatched := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, found := slices.BinarySearch(matched, name)
		return found
	})
	if len(unmatched) == 0 {
		return
	}
	advice := cmp.Or(suggest.FormatDidYouMean(suggest.Similar(unmatched[0], matched)),
		"see: "+commandHint("jobs targets", job))
	consequence := "it won't run there"
	if len(unmatched) == len(names) {
		consequence = "it will run on no machine"
	}
	c.warn(fmt.Sprintf("the job's targets don't match %s now, so %s; %s",
		joinFirstNames(unmatched), consequence, advice))
}

// retryCommandLine returns the spctl command line that repeats req with the same idempotency key.
func retryCommandLine(req client.Start, extraOptions ...string) string {
	options := []string{"--idempotency-key", req.Key}
	if len(req.Machines) > 0 && req.Parent == "" {
		options = append(options, "-m", strings.Join(req.Machines, ","))
	}
	if parent := cmp.Or(req.FailedOf, req.Parent); parent != "" {
		options = append(options, "--failed-of", parent)
	}
	if req.Note != "" {
		options = append(options, "--note", req.Note)
	}
	options = append(options, extraOptions...)
	return joinNonEmpty(" ", commandHint("start", req.Job, options...), formatParameters(req.Parameters))
}

// followStartedRun prints a run's progress until it finishes. If the run does not succeed, spctl exits with exitFailed.
func (c *cli) followStartedRun(ctx context.Context, cl *client.Client, started *api.Run) error {
	ctx, cancel := c.longRunningContext(ctx)
	defer cancel()
	if !c.wantsJSONOrYAML() {
		c.stderrUnlessQuiet("%s %s by %s\n", c.colorize(blue, "▶"), printable(started.ID), printable(started.Actor))
	}
	run, err := c.followAttempts(ctx, cl, started)
	if err != nil {
		return err
	}
	if c.wantsJSONOrYAML() {
		if err := c.printRaw(run.Raw); err != nil {
			return err
		}
	} else {
		c.printRunResult(&run.Value)
	}
	return errorOrExitCode(nil, run.Value.State == saltpeter.RunOK.String(), exitFailed)
}

// followAttempts follows a run and all its retries. It returns the last attempt, which decides the result.
func (c *cli) followAttempts(ctx context.Context, cl *client.Client, first *api.Run) (client.Answer[api.Run], error) {
	id := first.ID
	for {
		f := newRunFollower(c, cl, id, nil)
		f.showStates, f.hideOutput = !c.wantsJSONOrYAML(), c.wantsJSONOrYAML()
		f.onlyResults = c.quiet || first.Cause == saltpeter.CauseExec
		run, err := f.follow(ctx)
		if err == nil && run.Value.TriedAgain() {
			if !c.wantsJSONOrYAML() {
				c.printRunResult(&run.Value)
			}
			run, err = c.awaitRetry(ctx, cl, run)
		}
		if err != nil {
			return run, c.warnIfRunContinues(id, err)
		}
		if run.Value.Retry == nil || run.Value.Retry.Next == "" {
			return run, nil
		}
		id = run.Value.Retry.Next
	}
}

// awaitRetry waits until a run's pending retry has started or was dropped, and returns the updated run.
func (c *cli) awaitRetry(
	ctx context.Context, cl *client.Client, run client.Answer[api.Run],
) (client.Answer[api.Run], error) {
	tag, lastResponse := "", c.now()
	for run.Value.Retry.At != 0 {
		resp, newTag, err := cl.WaitRun(ctx, run.Value.ID, tag, longPollTimeout)
		if err == nil && newTag != tag {
			run, tag = resp, newTag
		}
		if err := c.waitIfTransient(ctx, err, &lastResponse); err != nil {
			return run, err
		}
	}
	return run, nil
}

// warnIfRunContinues tells the user that the run goes on although spctl has stopped following it. It does so only if
// err is an interrupt or a timeout, and it returns err unchanged.
func (c *cli) warnIfRunContinues(run string, err error) error {
	timedOut := errors.Is(err, context.DeadlineExceeded) || saltpeter.CodeOf(err) == saltpeter.CodeTimeout
	stoppedEarly := timedOut || errors.Is(err, context.Canceled)
	if stoppedEarly && !c.wantsJSONOrYAML() {
		c.stderr("the run continues; kill it with: %s\n", commandHint("kill", run))
	}
	return err
}

// printRunResult prints a one-line summary of a finished run to standard error.
func (c *cli) printRunResult(r *api.Run) {
	symbol := c.colorize(red, "✗")
	if r.State == saltpeter.RunOK.String() {
		symbol = c.colorize(green, "✓")
	}
	text := joinNonEmpty(" — ", formatRunResult(r), r.Text) + " in " + c.formatRunDuration(r)
	c.stderr("%s %s\n", symbol, printable(joinNonEmpty("; ", text, runWaitText(r), c.retryLine(r))))
}
