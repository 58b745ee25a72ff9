package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) execCommand() *cobra.Command {
	var body api.ExecBody
	var timeout string
	var maybeTarget string // the command's first word, if it may be meant as a second target
	var background, yes bool
	cmd := &cobra.Command{
		Use:   "exec TARGETS -- COMMAND",
		Short: "Run one command on machines now, and show its output",
		Long: "Run one command on machines now, and show its output. This needs the admin role. " +
			"The run is recorded like any other, with the user, command, machines and output: see spctl runs exec. " +
			"The exit code is 1 if the command failed on any machine.\n\n" +
			"TARGETS is one word: a quoted pattern, names separated by commas, or an expression of --type. " +
			"Give COMMAND as separate words, or as one string for the shell: 'df -h | tail -1'.",
		// Options after TARGETS are parsed here, so that they are set before the global ones are checked.
		Args: func(cmd *cobra.Command, args []string) error {
			if err := atLeast(1, "TARGETS -- COMMAND")(cmd, args); err != nil {
				return err
			}
			words, err := parseExecCommand(cmd, args[1:])
			body.Command = commandOf(words)
			if len(words) > 1 && cmd.Flags().ArgsLenAtDash() < 0 {
				maybeTarget = words[0]
			}
			return err
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			var err error
			if body.TargetType, body.Targets, err = parseExecTargets(body.TargetType, args[0]); err != nil {
				return err
			}
			if body.AtOnce < 0 {
				return usage("--at-once can't be negative")
			}
			limit, err := units.ParseDuration(cmp.Or(timeout, "0"))
			if err != nil {
				return usage("--timeout %q is not a duration", timeout).WithHint("write seconds, or 5m, 2h")
			}
			body.Timeout = api.Duration(limit)
			return c.exec(cmd.Context(), body, maybeTarget, !background, yes)
		},
	}
	f := cmd.Flags()
	f.SetInterspersed(false)
	f.StringVar(&body.TargetType, "type", "", "type of TARGETS: glob, list, grain, compound or another Salt target type (glob)")
	f.IntVar(&body.AtOnce, "at-once", 0, "how many machines run it at a time (all)")
	f.StringVar(&body.User, "user", "", "run it as this user")
	f.StringVar(&body.Cwd, "cwd", "", "run it in this directory")
	f.StringVar(&timeout, "timeout", "", "kill it after this time, such as 90, 90s or 5m (1h)")
	f.StringVar(&body.Note, "note", "", "a note to store with the run")
	f.BoolVar(&background, "background", false, "do not wait for it to finish")
	f.BoolVarP(&yes, "yes", "y", false, "do not ask")
	return cmd
}

// commandOf gives the shell what was typed: one word is a text for it, several are a program with its arguments.
func commandOf(words []string) string {
	if len(words) == 1 {
		return words[0]
	}
	quoted := make([]string, len(words))
	for i, w := range words {
		quoted[i] = quote(w)
	}
	return strings.Join(quoted, " ")
}

func (c *cli) exec(ctx context.Context, body api.ExecBody, maybeTarget string, follow, yes bool) error {
	cl, err := c.connect()
	if err != nil {
		return err
	}
	if err := c.confirmExec(ctx, cl, body, maybeTarget, yes); err != nil {
		return err
	}
	ask, cancel := c.within(ctx) // the time for the checks and the user's answer doesn't count
	defer cancel()
	answer, err := cl.Exec(ask, body, "spctl-"+rand.Text())
	if e, ok := errors.AsType[*saltpeter.Error](err); ok && e.Code == saltpeter.CodeTimeout {
		return e.WithHint("the run may or may not have started; see: spctl runs %s", saltpeter.ExecJob)
	}
	if err != nil {
		return err
	}
	if follow {
		return c.followStart(ctx, cl, &answer.Value)
	}
	return c.sayStarted(answer)
}

// confirmExec refuses a command that begins with a machine's name. At a terminal, it asks before a large run.
func (c *cli) confirmExec(ctx context.Context, cl *client.Client, body api.ExecBody, firstWord string, yes bool) error {
	ask, cancel := c.within(ctx)
	defer cancel()
	if isMachine(ask, cl, firstWord) {
		return usage("%q could be a machine or the command", firstWord).
			WithHint("separate machines with commas, and put -- before the command")
	}
	if yes || !c.asks || !c.tty {
		return nil
	}
	found, err := cl.Match(ask, body.TargetType, body.Targets)
	if err != nil {
		return err
	}
	if n := len(found.Value.Machines); n > fewMachines {
		return c.sure(ctx, fmt.Sprintf("Run %s on %d machines?", printable(body.Command), n))
	}
	return nil
}

// sayStarted tells of a run that is not waited for.
func (c *cli) sayStarted(answer client.Answer[api.Run]) error {
	if c.json() {
		return c.printJSON(answer.Raw)
	}
	if c.quiet || c.format == formatName {
		c.stdout("%s\n", printable(answer.Value.ID))
	} else {
		c.stdout("started %s; see: spctl logs -f %s\n", printable(answer.Value.ID), quote(answer.Value.ID))
	}
	return nil
}
