package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// execOptions holds the parsed command line of spctl exec.
type execOptions struct {
	body       api.ExecBody // the request to send to the node
	timeout    string       // the value of --timeout, which limits the command on each machine
	background bool
	yes        bool
	// maybeTarget is the command's first word if the user may have meant it as another machine, such as web-2 in
	// "spctl exec web-1 web-2 uptime". Otherwise it is empty.
	maybeTarget string
}

func (c *cli) execCommand() *cobra.Command {
	var opts execOptions
	cmd := &cobra.Command{
		Use:   "exec TARGETS -- COMMAND",
		Short: "Run a one-off command on machines now, and show its output",
		Long: "Run a one-off command on machines now, and show its output. This needs the admin role. " +
			"The run is recorded like any other, with the user, command, machines and output: see spctl runs exec. " +
			"The exit code is 1 if the command failed on any machine.\n\n" +
			"TARGETS is one word: a quoted pattern, names separated by commas, or an expression of --type. " +
			"Give COMMAND as separate words, or as one string for the shell: 'df -h | tail -1'.",
		// Options may follow TARGETS. Parse them here rather than in RunE, because cobra calls checkGlobalFlags
		// between the two.
		Args: func(cmd *cobra.Command, args []string) error {
			if err := minArgs(1, "TARGETS -- COMMAND")(cmd, args); err != nil {
				return err
			}
			words, err := c.parseExecCommand(cmd, args[1:]) // also sets the flags that follow TARGETS
			opts.body.Command = shellCommand(words)
			if len(words) > 1 && !sawDoubleDash(cmd) {
				opts.maybeTarget = words[0]
			}
			return err
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := opts.applyFlagsToRequest(args[0]); err != nil {
				return err
			}
			return c.execOnMachines(cmd.Context(), &opts)
		},
	}

	flags := cmd.Flags()
	flags.SetInterspersed(false) // cobra must stop at TARGETS, or it would take the command's options for its own
	flags.StringVar(&opts.body.TargetType, "type", "",
		"type of TARGETS: glob, list, grain, compound or another Salt target type (glob)")
	flags.IntVar(&opts.body.AtOnce, "at-once", 0, "how many machines run it at a time (all)")
	flags.StringVar(&opts.body.User, "user", "", "run it as this user")
	flags.StringVar(&opts.body.Cwd, "cwd", "", "run it in this directory")
	flags.StringVar(&opts.timeout, "timeout", "", "kill it after this time, such as 90, 90s or 5m (1h)")
	flags.StringVar(&opts.body.Note, "note", "", "a note to store with the run")
	flags.BoolVar(&opts.background, "background", false, "do not wait for it to finish")
	addYesFlag(cmd, &opts.yes)
	return cmd
}

// applyFlagsToRequest validates the flags, and adds the targets and the timeout to the request. Pass the command line's
// TARGETS argument as targets.
func (opts *execOptions) applyFlagsToRequest(targets string) error {
	body := &opts.body
	var err error
	body.TargetType, body.Targets, err = parseExecTargets(body.TargetType, targets)
	if err != nil {
		return err
	}
	if body.AtOnce < 0 {
		return usageErrorf("--at-once can't be negative")
	}
	limit, err := units.ParseDuration(cmp.Or(opts.timeout, "0"))
	if err != nil {
		return usageErrorf("--timeout %q is not a duration", opts.timeout).WithHint("write seconds, or 5m, 2h")
	}
	body.Timeout = api.Duration(limit)
	return nil
}

// shellCommand turns the command that the user typed into one string for the shell. A single word is already shell
// text, and is returned as is. Several words are a program and its arguments, so each word is quoted.
func shellCommand(words []string) string {
	if len(words) == 1 {
		return words[0]
	}
	quoted := make([]string, len(words))
	for i, w := range words {
		quoted[i] = shellQuote(w)
	}
	return strings.Join(quoted, " ")
}

func (c *cli) execOnMachines(ctx context.Context, opts *execOptions) error {
	cl, err := c.apiClient()
	if err != nil {
		return err
	}
	if err := c.confirmExec(ctx, cl, opts); err != nil {
		return err
	}

	// The timeout starts here, so that it excludes the checks and the confirmation prompt.
	reqCtx, cancel := c.requestContext(ctx)
	defer cancel()
	idempotencyKey := "spctl-" + rand.Text()
	resp, err := cl.Exec(reqCtx, opts.body, idempotencyKey)
	if e := errorWithCode(err, model.CodeTimeout); e != nil {
		return e.WithHint("the run may or may not have started; see: spctl runs %s", model.ExecJob)
	}
	if err != nil {
		return err
	}

	if opts.background {
		return c.printStartedRun(resp)
	}
	return c.followStartedRun(ctx, cl, &resp.Value)
}

// confirmExec guards against running a command on the wrong machines. It returns an error if the command line is
// ambiguous, or if the user declines a run on many machines.
func (c *cli) confirmExec(ctx context.Context, cl *client.Client, opts *execOptions) error {
	reqCtx, cancel := c.requestContext(ctx)
	defer cancel()

	// In "spctl exec web-1 web-2 uptime", the user hardly wants to run a program called web-2.
	if matchesKnownMachine(reqCtx, cl, opts.maybeTarget) {
		return usageErrorf("%q could be a machine or the command", opts.maybeTarget).
			WithHint("separate machines with commas, and put -- before the command")
	}

	if opts.yes || !c.stdinTTY || !c.stdoutTTY {
		return nil
	}
	matched, err := cl.Match(reqCtx, opts.body.TargetType, opts.body.Targets)
	if err != nil {
		return err
	}
	if n := len(matched.Value.Machines); n > maxUnconfirmedMachines {
		return c.confirm(ctx, fmt.Sprintf("Run %s on %d machines?", term.Printable(opts.body.Command), n))
	}
	return nil
}

// printStartedRun tells the user that a run has started, for commands that don't wait for the run's result.
func (c *cli) printStartedRun(resp client.Answer[api.Run]) error {
	if c.wantsJSONOrYAML() {
		return c.printRaw(resp.Raw)
	}
	id := resp.Value.ID
	if c.quiet {
		c.printNames(id)
		return nil
	}
	c.printNameOr(id, func() { c.stdout("started %s; see: %s\n", term.Printable(id), commandHint("logs -f", id)) })
	return nil
}
