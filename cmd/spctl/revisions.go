package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) configReloadCommand() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "reload",
		Short: "Make the leader read its files now, and show whether they are active",
		Long: "Make the leader read its configuration files now, and show whether they are active. Otherwise it notices a change within seconds.\n\n" +
			"The exit code is 8 if the files can't be activated: they have errors, which are all listed, or they are outdated and would undo newer changes. " +
			"spctl also reports if the files on the node that you asked differ from the active ones.",
		Args: exactly(),
		RunE: c.asking(func(ctx context.Context, cl *client.Client, _ []string) error {
			answer, err := cl.Reload(ctx, force)
			return c.showReloaded(answer, err)
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false, "even if the files were active before: reverts a change that a node that is down still has")
	return cmd
}

func (c *cli) showReloaded(answer client.Answer[api.Reloaded], err error) error {
	err = answered(c, answer, err, func(got *api.Reloaded) {
		what := "the files of %s are active: revision %d, %s, since %s\n"
		if !got.InForce {
			what = "the files of %s are not active: revision %d stays, with %s, since %s\n"
		}
		c.stdout("%s"+what, config.Format(got.Problems), printable(got.Node), got.Revision, units.Count(got.Jobs, "job"), c.stamp(got.Since))
		if got.Here != nil {
			c.stderr("%s\n", c.paint(yellow, "! "+printable(othersHere(got))))
		}
	})
	return judged(err, answer.Value.InForce, exitInvalidConfig)
}

// othersHere tells that the node that was asked has files of its own.
func othersHere(got *api.Reloaded) string {
	if !got.Here.Valid {
		return fmt.Sprintf("the files of %s, the node you asked, have errors; run there: spctl config check", got.Here.Node)
	}
	return fmt.Sprintf("the files of %s, the node you asked, are not active: they would %s — copy them to the leader, %s, too", got.Here.Node, got.Here.String(), got.Node)
}

func (c *cli) configHistoryCommand() *cobra.Command {
	var limit int
	cmd := &cobra.Command{
		Use:   "history",
		Short: "List the configurations that were active, newest first",
		Args:  exactly(),
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 1 {
				return usage("--limit %d is out of range", limit).WithHint("1 or more")
			}
			return c.asking(func(ctx context.Context, cl *client.Client, _ []string) error { return c.history(ctx, cl, limit) })(cmd, args)
		},
	}
	cmd.Flags().IntVar(&limit, "limit", 20, "how many")
	return cmd
}

func (c *cli) history(ctx context.Context, cl *client.Client, limit int) error {
	list, err := cl.History(ctx, limit)
	if err != nil {
		return err
	}
	if c.json() {
		return printList(c, list)
	}
	if len(list.Items) == 0 {
		c.stderr("no configuration has been active yet\n")
		return nil
	}
	t := &table{head: []string{"REVISION", "SINCE", "FROM", "JOBS", "ADDED", "CHANGED", "REMOVED"}}
	for _, r := range list.Items {
		from := r.Node
		if r.Pushed {
			from += " (pushed)"
		}
		if r.By != "" {
			from += " (by " + r.By + ")"
		}
		t.row(r.Revision, c.stamp(r.Since), from, r.Jobs, r.Added, r.Changed, r.Removed)
	}
	if c.show(t); list.Next != "" {
		c.stderr("there are more: --limit\n")
	}
	return nil
}
