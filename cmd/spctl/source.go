package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) configSourceCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "source",
		Short: "Show the active configuration's revision and where it came from",
		Args:  c.noCommand,
		RunE:  c.asking(c.source),
	}
	var dryRun, yes bool
	back := &cobra.Command{
		Use:   "files",
		Short: "Switch back to the nodes' own files after a push",
		Long: "Switch back to the nodes' own files after a push. The leader's files replace the pushed configuration, and later changes to the files apply again. " +
			"The changes are shown first. If the files have errors, the pushed configuration stays active and the exit code is 8.",
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error { return c.useFiles(cmd.Context(), dryRun, yes) },
	}
	back.Flags().BoolVar(&dryRun, "dry-run", false, "only show what would change")
	back.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask before jobs are removed")
	cmd.AddCommand(back)
	return cmd
}

func (c *cli) source(ctx context.Context, cl *client.Client, _ []string) error {
	answer, err := cl.ConfigSource(ctx)
	return answered(c, answer, err, c.showSource)
}

func (c *cli) showSource(s *api.ConfigSource) {
	if s.Revision == 0 {
		c.stdout("no configuration is active yet\n")
		return
	}
	whose := "the files of " + s.Actor
	if s.Source == api.SourcePushed {
		whose = "pushed by " + s.Actor
	}
	c.stdout("revision %d: %s, with %s, since %s\n", s.Revision, printable(whose), units.Count(s.Jobs, "job"), c.stamp(s.Since))
	var others []string
	for _, n := range s.Nodes {
		if n.Same != nil && !*n.Same {
			others = append(others, n.Node)
		}
	}
	if len(others) > 0 {
		c.heed(strings.Join(others, ", ") + ": files differ from the active configuration")
	}
	if s.Source == api.SourcePushed {
		c.stdout("the nodes' own files are ignored until: spctl config source files\n")
	}
}

// useFiles looks first, so that whoever sits at a terminal sees what goes.
func (c *cli) useFiles(ctx context.Context, dryRun, yes bool) error {
	would, err := c.askForFiles(ctx, 0, true)
	if err != nil {
		return err
	}
	got := &would.Value
	broken := got.Changes == nil && !got.InForce
	if got.Changes != nil && !c.json() {
		if c.tellChanges(fmt.Sprintf("changes to revision %d from the files of the leader, %s", got.Revision, printable(got.Node)), got.Changes, nil); c.outErr != nil {
			return c.outErr // nobody has seen the changes
		}
		if len(got.Others) > 0 {
			c.stderrUnlessQuiet("%s\n", c.paint(yellow, "! "+printable(strings.Join(got.Others, ", "))+": files differ from those of "+printable(got.Node)))
		}
	}
	if broken || dryRun {
		return c.showDryFiles(would, broken)
	}
	if !yes && got.Changes != nil {
		if err := c.sureToRemove(ctx, got.Changes); err != nil {
			return err
		}
	}
	return c.showReloaded(c.askForFiles(ctx, got.Revision, false))
}

// showDryFiles ends a command that changes nothing, as that was wanted or the files are broken.
func (c *cli) showDryFiles(would client.Answer[api.Reloaded], broken bool) error {
	err := answered(c, would, nil, func(got *api.Reloaded) {
		text := "nothing was changed"
		if broken {
			text += fmt.Sprintf(": the files of the leader, %s, have errors", printable(got.Node))
		}
		c.stdout("%s%s\n", config.Format(got.Problems), text)
	})
	return judged(err, !broken, exitInvalidConfig)
}

func (c *cli) askForFiles(ctx context.Context, from uint64, dryRun bool) (client.Answer[api.Reloaded], error) {
	return within(ctx, c, func(ctx context.Context, cl *client.Client) (client.Answer[api.Reloaded], error) {
		return cl.UseFiles(ctx, from, dryRun)
	})
}

func (c *cli) sendPush(ctx context.Context, p api.ConfigPush) (client.Answer[api.ConfigPushed], error) {
	return within(ctx, c, func(ctx context.Context, cl *client.Client) (client.Answer[api.ConfigPushed], error) {
		return cl.PushConfig(ctx, p)
	})
}

// within asks once, for as long as one question may take: what a person thinks meanwhile does not count.
func within[T any](ctx context.Context, c *cli, ask func(context.Context, *client.Client) (client.Answer[T], error)) (answer client.Answer[T], err error) {
	err = c.ask(ctx, func(ctx context.Context, cl *client.Client) error {
		answer, err = ask(ctx, cl)
		return err
	})
	return answer, err
}
