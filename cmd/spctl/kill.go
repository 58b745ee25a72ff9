package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) killCommand() *cobra.Command {
	var machines []string
	var yes bool
	cmd := &cobra.Command{
		Use:   "kill RUN [-m MACHINE]",
		Short: "Kill a run, or some of its machines: TERM, then KILL after the job's kill_grace",
		Args:  exactly("RUN"),
		RunE: func(cmd *cobra.Command, args []string) error {
			names, err := machineNames(machines)
			if err != nil {
				return err
			}
			cl, err := c.connect()
			if err != nil {
				return err
			}
			if !yes {
				if err := c.sureToKill(cmd.Context(), cl, args[0], names); err != nil {
					return err
				}
			}
			return c.ask(cmd.Context(), func(ctx context.Context, cl *client.Client) error { return c.kill(ctx, cl, args[0], names) })
		},
	}
	c.addMachines(cmd, &machines)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	return c.completing(cmd, (*cli).unfinishedRuns)
}

func (c *cli) kill(ctx context.Context, cl *client.Client, run string, machines []string) error {
	answer, err := cl.Kill(ctx, run, machines)
	err = missingMachine(ctx, cl, run, machines, missingRun(ctx, cl, run, err))
	return answered(c, answer, err, func(k *api.Killed) {
		if k.Killed == 0 { // it had none yet, or waited to be tried again
			c.stdoutUnlessQuiet("ended %s, which had no command running; see: spctl runs show %s\n",
				printable(run), quote(run))
		} else {
			c.stdoutUnlessQuiet("killing %s of %s; see: spctl runs machines %s\n", units.Count(k.Killed, "machine"), printable(run), quote(run))
		}
	})
}

// sureToKill asks whoever sits at a terminal before commands are ended that go on. Other mistakes the kill itself tells.
func (c *cli) sureToKill(ctx context.Context, cl *client.Client, run string, machines []string) error {
	if !c.asks || !c.tty {
		return nil
	}
	ask, cancel := c.within(ctx)
	defer cancel()
	answer, err := cl.Run(ask, run)
	if err != nil || answer.Value.Final() {
		return nil //nolint:nilerr // as above
	}
	r := &answer.Value
	n := len(machines)
	if n == 0 {
		for _, s := range saltpeter.TargetStates() {
			if !s.Final() {
				n += r.Counts[s.String()]
			}
		}
	}
	return c.sure(ctx, fmt.Sprintf("Kill %s on %s?", printable(r.ID), units.Count(n, "machine")))
}

// sure asks whoever sits at a terminal; scripts are not asked.
func (c *cli) sure(ctx context.Context, question string) error {
	if !c.asks || !c.tty {
		return nil
	}
	c.stderr("%s [y/N] ", question)
	answer, err := c.answer(ctx)
	if err != nil {
		return err
	}
	if answer = strings.ToLower(answer); answer != "y" && answer != "yes" {
		return saltpeter.Errorf(saltpeter.CodeConflict, "nothing was changed").WithHint("answer y, or give -y")
	}
	return nil
}

func (c *cli) addMachines(cmd *cobra.Command, machines *[]string) {
	cmd.Flags().StringArrayVarP(machines, "machine", "m", nil, "only these machines, comma-separated or repeated")
	c.completeFlag(cmd, "machine", (*cli).machineNames)
}

// machineNames splits what -m was given.
func machineNames(given []string) ([]string, error) {
	var names []string
	for _, list := range given {
		for name := range strings.SplitSeq(list, ",") {
			if name = strings.TrimSpace(name); name != "" {
				names = append(names, name)
			}
		}
	}
	if len(names) == 0 && len(given) > 0 {
		return nil, usage("-m names no machine")
	}
	return names, nil
}
