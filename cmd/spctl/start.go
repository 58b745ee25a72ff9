package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
)

// startFlags holds the flags of spctl start.
type startFlags struct {
	machines       []string
	at             string
	note           string
	idempotencyKey string
	follow, yes    bool
	rerun          rerunFlags
}

func (c *cli) startCommand() *cobra.Command {
	var f startFlags
	cmd := &cobra.Command{
		Use:   "start JOB [NAME=VALUE...]",
		Short: "Start a run of a job, now or at a later time",
		Long: "Start a run of a job now. With --follow it shows states and output until the run is finished, and " +
			"exits with 1 if it is not ok. On a terminal it asks before it starts on more than 10 machines, " +
			"or if a reboot can follow. " +
			"NAME=VALUE sets a parameter of the job. --failed and --failed-of reuse the failed run's parameters, " +
			"unless you set any.\n\n" +
			"With --at it plans the start instead, and prints the ID that the run will have; spctl kill cancels it. " +
			"Times are in your time zone: 02:00 (the next one), tomorrow 06:00, sat 22:00, 2026-12-24 22:00, " +
			"22:00 Europe/Zurich, +2h.",
		Args: minArgs(1, "JOB"),
		RunE: func(cmd *cobra.Command, args []string) error {
			req, at, err := c.parseStartRequest(cmd, args, &f)
			if err != nil {
				return err
			}
			return c.startJob(cmd.Context(), req, at, &f)
		},
	}
	c.addMachineFlag(cmd, &f.machines)
	cmd.Flags().BoolVarP(&f.follow, "follow", "f", false, "show states and output until the run is finished")
	cmd.Flags().StringVar(&f.at, "at", "", "plan the start for this time, such as 02:00")
	cmd.Flags().BoolVar(&f.rerun.failing, "failed", false, "only the machines on which the job is failing")
	cmd.Flags().StringVar(&f.rerun.runID, "failed-of", "", "only the machines that failed in this run")
	c.registerFlagCompletion(cmd, "failed-of", recentRunIDs)
	addYesFlag(cmd, &f.yes)
	cmd.Flags().StringVar(&f.note, "note", "", "a note to store with the run")
	cmd.Flags().StringVar(&f.idempotencyKey, "idempotency-key", "", "the same key gives the same run for 24 hours")
	return c.completeFirstArg(cmd, allJobNames)
}

// parseStartRequest builds a request from the command line of spctl start. It also returns the time given with --at,
// or nil for an immediate start.
func (c *cli) parseStartRequest(
	cmd *cobra.Command, args []string, f *startFlags,
) (req client.Start, at *time.Time, err error) {
	req = client.Start{Job: args[0], Note: f.note, IdempotencyKey: f.idempotencyKey}
	if req.Machines, err = parseMachineNames(f.machines); err != nil {
		return req, nil, err
	}
	if req.IdempotencyKey == "" && cmd.Flags().Changed("idempotency-key") {
		return req, nil, usageErrorf("--idempotency-key is empty")
	}
	if req.Parameters, err = parseJobParameters(args[1:]); err != nil {
		return req, nil, err
	}
	if cmd.Flags().Changed("at") {
		parsed, err := c.parseStartTime(f.at, f.follow)
		if err != nil {
			return req, nil, err
		}
		at = &parsed
	}
	return req, at, nil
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

// startJob fills in the rest of req, asks the user for confirmation if necessary, and sends the request. The at
// argument is the planned start time, or nil to start the job immediately.
func (c *cli) startJob(ctx context.Context, req client.Start, at *time.Time, f *startFlags) error {
	warning, err := c.selectRerunMachines(ctx, f.rerun, &req)
	if err != nil {
		return err
	}
	c.printReusedParameters(ctx, req)
	hasWarning := warning != ""
	if hasWarning {
		c.warn(warning)
	}
	if !f.yes {
		if err := c.confirmStart(ctx, req, at, hasWarning); err != nil {
			return err
		}
	}

	if req.RerunFailedOf != "" {
		// RerunFailedOf names the run to repeat, and the node selects its failed machines itself. Machines and Parent
		// were only needed for the confirmation.
		req.Machines = nil
		req.Parent = ""
	}
	if req.IdempotencyKey == "" {
		// An idempotency key makes the request safe to repeat if the response is lost.
		req.IdempotencyKey = "spctl-" + rand.Text()
	}

	if at == nil {
		return c.startRun(ctx, req, f.follow)
	}
	return c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		return c.planStart(ctx, cl, req, *at)
	})
}

// startRun starts a job now. If follow is true, it prints the run's progress until the run finishes.
func (c *cli) startRun(ctx context.Context, req client.Start, follow bool) error {
	cl, err := c.apiClient()
	if err != nil {
		return err
	}
	reqCtx, cancel := c.requestContext(ctx)
	defer cancel()
	resp, err := cl.Start(reqCtx, req)
	if isNotFound(err) { // a node that has just started may have activated the job since
		if _, findErr := cl.Job(reqCtx, req.Job); findErr == nil {
			resp, err = cl.Start(reqCtx, req)
		}
	}
	if e := errorWithCode(err, model.CodeTimeout); e != nil {
		return e.WithHint(
			"the run may or may not have started; this command retries without starting a second run:\n%s",
			idempotentStartCommandLine(req))
	}
	if err != nil {
		return explainJobNotFound(reqCtx, cl, req.Job, err)
	}

	c.warnAboutInvalidConfig(reqCtx, cl, req.Job)
	c.warnAboutUnmatchedMachines(reqCtx, cl, req.Job, req.Machines)
	c.warnIfAllMachinesInMaintenance(reqCtx, cl, req)
	if !follow {
		return c.printStartedRun(resp)
	}
	return c.followStartedRun(ctx, cl, &resp.Value)
}

// idempotentStartCommandLine returns an spctl command line that sends req again. It includes req's idempotency key, so
// the job can't start twice.
func idempotentStartCommandLine(req client.Start, extraOptions ...string) string {
	options := []string{"--idempotency-key", req.IdempotencyKey}
	if len(req.Machines) > 0 && req.Parent == "" {
		options = append(options, "-m", strings.Join(req.Machines, ","))
	}
	if parent := cmp.Or(req.RerunFailedOf, req.Parent); parent != "" {
		options = append(options, "--failed-of", parent)
	}
	if req.Note != "" {
		options = append(options, "--note", req.Note)
	}
	options = append(options, extraOptions...)
	return term.JoinNonEmpty(" ", commandHint("start", req.Job, options...), formatParameters(req.Parameters))
}

// followStartedRun prints a run's progress until it finishes. If the run does not succeed, spctl exits with exitFailed.
func (c *cli) followStartedRun(ctx context.Context, cl *client.Client, started *api.Run) error {
	ctx, cancel := c.longRunningContext(ctx)
	defer cancel()
	if !c.wantsJSONOrYAML() {
		c.stderrUnlessQuiet("%s %s by %s\n", c.colorize(term.Blue, "▶"), term.Printable(started.ID),
			term.Printable(started.Actor))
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
	if !isRunOK(&run.Value) {
		return silentExitError(exitFailed)
	}
	return nil
}

// followAttempts follows a run and all its retries. It returns the last attempt, which decides the result.
func (c *cli) followAttempts(ctx context.Context, cl *client.Client, first *api.Run) (client.Answer[api.Run], error) {
	id := first.ID
	for {
		f := newRunFollower(c, cl, id, nil) // nil follows all machines
		f.showStates = !c.wantsJSONOrYAML()
		f.hideOutput = c.wantsJSONOrYAML()
		f.onlyResults = c.quiet || first.Cause == model.CauseExec

		run, err := f.follow(ctx)
		hasRetry := err == nil && run.Value.TriedAgain() // the retry may still be pending
		if hasRetry {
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
	etag := "" // identifies the version of the run that was last received
	lastResponse := c.now()
	for run.Value.AwaitsRetry() {
		resp, newETag, err := cl.WaitRun(ctx, run.Value.ID, etag, longPollTimeout)
		if err == nil && newETag != etag {
			etag = newETag
			// Without a leader, a node that lags behind may still report the run as unfinished.
			if resp.Value.Final() {
				run = resp
			}
		}
		// After a successful request, this only updates lastResponse.
		if err := c.backOffOnTransientError(ctx, err, &lastResponse); err != nil {
			return run, err
		}
	}
	return run, nil
}

// warnIfRunContinues prints a note that a run is unaffected, if err shows that spctl stopped following it because of
// an interrupt, a timeout or the node's limit on streams. It returns err unchanged.
func (c *cli) warnIfRunContinues(run string, err error) error {
	timedOut := errors.Is(err, context.DeadlineExceeded) || model.CodeOf(err) == model.CodeTimeout
	stoppedEarly := timedOut || errors.Is(err, context.Canceled)
	if model.CodeOf(err) == model.CodeTooMany && !c.wantsJSONOrYAML() {
		c.stderr("the run has started; see: %s\n", commandHint("runs show", run))
	}
	if stoppedEarly && !c.wantsJSONOrYAML() {
		c.stderr("the run continues; kill it with: %s\n", commandHint("kill", run))
	}
	return err
}

// printRunResult prints a one-line summary of a finished run to standard error.
func (c *cli) printRunResult(r *api.Run) {
	symbol := c.colorize(term.Red, "✗")
	if isRunOK(r) {
		symbol = c.colorize(term.Green, "✓")
	}
	text := term.JoinNonEmpty(" — ", formatRunResult(r), r.Text) + " in " + c.formatRunDuration(r)
	c.stderr("%s %s\n", symbol,
		term.Printable(term.JoinNonEmpty("; ", text, waitBeforeStartText(r), c.retryStatusLine(r))))
}
