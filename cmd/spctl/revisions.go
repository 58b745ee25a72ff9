package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/text/units"
)

func (c *cli) configReloadCommand() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "reload",
		Short: "Make the leader read its files now, and show whether they are active",
		Long: "Make the leader read its configuration files now, and show whether they are active. " +
			"Otherwise it notices a change within seconds.\n\n" +
			"The exit code is 8 if the files can't be activated: they have errors, which are all listed, " +
			"or they are outdated and would undo newer changes. " +
			"spctl also reports if the files on the node that you asked differ from the active ones.",
		Args: exactArgs(),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, _ []string) error {
			resp, err := cl.Reload(ctx, force)
			return c.showReloadResult(ctx, resp, err)
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false,
		"activate the files even if they were active before; reverts a change still on a node that is down")
	return cmd
}

// showReloadResult prints whether the leader's configuration files are now active. If they are not, spctl exits with
// exitInvalidConfig.
func (c *cli) showReloadResult(ctx context.Context, resp client.Answer[api.Reloaded], err error) error {
	err = printResponse(c, resp, err, func(reloaded *api.Reloaded) {
		problems := config.FormatDiagnostics(reloaded.Problems)
		leader := term.Printable(reloaded.Node)
		jobs := units.FormatCount(reloaded.Jobs, "job")
		since := c.formatTime(reloaded.Since)
		if reloaded.InForce {
			c.stdout("%sthe files of %s are active: revision %d, %s, since %s\n",
				problems, leader, reloaded.Revision, jobs, since)
		} else {
			c.stdout("%sthe files of %s are not active: revision %d stays, with %s, since %s\n",
				problems, leader, reloaded.Revision, jobs, since)
		}

		if reloaded.LocalFiles != nil { // the responding node's own files differ from the active ones
			c.stderr("%s\n", c.colorize(term.Yellow, "! "+term.Printable(localFilesWarning(reloaded))))
		}
		c.warnAboutOutdatedRuns(ctx, anyJob)
	})
	return errorOrExitCode(err, resp.Value.InForce, exitInvalidConfig)
}

// localFilesWarning returns a warning that the configuration files on the responding node differ from the active
// configuration.
func localFilesWarning(reloaded *api.Reloaded) string {
	local := reloaded.LocalFiles
	if !local.Valid {
		return fmt.Sprintf("the files of %s, the node you asked, have errors; run there: spctl config check",
			local.Node)
	}
	changes := local.String()
	return fmt.Sprintf(
		"the files of %s, the node you asked, are not active: they would %s — copy them to the leader, %s, too",
		local.Node, changes, reloaded.Node)
}

func (c *cli) configHistoryCommand() *cobra.Command {
	var limit int
	cmd := &cobra.Command{
		Use:   "history",
		Short: "List the configurations that were active, newest first",
		Args:  exactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if limit < 1 {
				return usageErrorf("--limit %d is out of range", limit).WithHint("1 or more")
			}
			return c.withClient(cmd.Context(), func(ctx context.Context, cl *client.Client) error {
				return c.listRevisions(ctx, cl, limit)
			})
		},
	}
	cmd.Flags().IntVar(&limit, "limit", 20, "maximum number to list")
	return cmd
}

func (c *cli) listRevisions(ctx context.Context, cl *client.Client, limit int) error {
	list, err := cl.Revisions(ctx, limit)
	if err != nil {
		return err
	}
	if c.wantsJSONOrYAML() {
		return printRawList(c, list)
	}
	if len(list.Items) == 0 {
		c.stderr("no configuration has been active yet\n")
		return nil
	}

	t := &term.Table{
		Header:          []string{"REVISION", "SINCE", "FROM", "JOBS", "ADDED", "CHANGED", "REMOVED", "CHANGES"},
		EndsWithRemarks: true,
		OptionalColumns: []string{"REMOVED", "CHANGED", "ADDED"},
	}
	for _, r := range list.Items {
		from := r.Node
		if r.Pushed {
			from += " (pushed)"
		}
		if r.By != "" {
			from += " (by " + r.By + ")"
		}
		changes := ""
		hasNames := len(r.Changes)+len(r.SettingChanges) > 0
		if hasNames && c.format == formatWide {
			changes = r.AllChangesText()
		} else if hasNames {
			changes = r.ChangesText()
		}
		t.AddRow(r.Revision, c.formatTime(r.Since), from, r.Jobs, r.Added, r.Changed, r.Removed, changes)
	}
	c.printTable(t)
	if list.Next != "" {
		c.stderr("there are more: --limit\n")
	}
	return nil
}
