package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/storage/backup"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// restoreFlags holds the flags of "spctl snapshot restore".
type restoreFlags struct{ yes, dryRun, foreign bool }

func (c *cli) snapshotRestoreCommand() *cobra.Command {
	var flags restoreFlags
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Replace the running cluster's state, on all nodes, with a backup",
		Args:  exactArgs("FILE"),
		Long: "Replace the running cluster's state, on all nodes, with a backup. A new epoch begins. Runs that were " +
			"unfinished in the backup end as 253 (restored), and scheduled times up to now are not caught up. " +
			"Maintenance is turned on, so nothing starts until you end it. Commands running on machines are not " +
			"touched.",
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := c.longRunningContext(cmd.Context())
			defer cancel()
			f, err := c.openSeekableBackup(ctx, args[0])
			if err != nil {
				return err
			}
			defer f.Close()
			checked, err := verifyBackup(f) // verify the file before contacting a node or prompting
			if err != nil {
				return backupReadError(args[0], err)
			}
			cl, err := c.apiClient()
			if err != nil {
				return err
			}
			return c.restoreBackup(ctx, cl, f, checked.about, flags)
		},
	}
	addYesFlag(cmd, &flags.yes)
	cmd.Flags().BoolVar(&flags.dryRun, "dry-run", false,
		"check the file against the cluster, and show what would be done")
	cmd.Flags().BoolVar(&flags.foreign, "foreign", false,
		"accept the backup of another cluster, which this one replaces")
	return cmd
}

// restoreBackup replaces the cluster's state with the backup in file. It does a dry run first, so that the user sees
// the consequences and can confirm.
func (c *cli) restoreBackup(
	ctx context.Context, cl *client.Client, file *os.File, about backup.Metadata, flags restoreFlags,
) error {
	preview, err := sendBackup(ctx, cl, file, restoreFlags{dryRun: true, foreign: flags.foreign})
	if err != nil {
		return err
	}
	if flags.dryRun && c.wantsJSONOrYAML() {
		return c.printRaw(preview.Raw)
	}
	c.showRestorePlan(&preview.Value, about)
	if flags.dryRun {
		c.stderr("Nothing was changed (--dry-run).\n")
		return nil
	}

	if !flags.yes {
		if err := c.confirmByTyping(ctx, "the cluster's UUID", preview.Value.IntoClusterID); err != nil {
			return err
		}
	}
	progressCtx, stopProgress := context.WithCancel(ctx)
	var progress sync.WaitGroup
	progress.Go(func() { c.showRestoreProgress(progressCtx, cl, preview.Value.Totals.Parts) })
	resp, err := sendBackup(ctx, cl, file, flags)
	stopProgress()
	progress.Wait()
	return printResponse(c, resp, err, c.showRestoreResult)
}

// showRestoreProgress prints how much of the backup has reached the nodes, every few seconds until ctx is done.
func (c *cli) showRestoreProgress(ctx context.Context, cl *client.Client, parts int) {
	const interval = 5 * time.Second
	for sleep.For(ctx, interval) {
		if status, err := cl.Status(ctx); err == nil && status.Value.RestoredParts > 0 {
			c.stderrUnlessQuiet("copied to the nodes: %d%%\n", 100*status.Value.RestoredParts/max(parts, 1))
		}
	}
}

// showRestorePlan prints what restoring a backup would do. plan is the result of a dry run.
func (c *cli) showRestorePlan(plan *api.Restored, about backup.Metadata) {
	age := c.now().Sub(time.UnixMilli(about.Created)).Round(time.Second)
	currentIndex := plan.IndexBefore // the cluster's Raft log index
	c.stderr("This REPLACES the state of cluster %s (index %d → %d, saved %s ago) on %s.\n",
		term.Printable(plan.IntoClusterID),
		currentIndex, about.Index, formatDuration(max(age, 0)), units.FormatCount(plan.Members, "node"))
	if about.Cluster != plan.IntoClusterID {
		c.stderr("The backup is from another cluster: %s.\n", term.Printable(about.Cluster))
		c.stderr("Keep that cluster's hosts OFF. Once maintenance ends here, this copy competes with it for every " +
			"start, and some commands can run twice. In a drill, leave maintenance on.\n")
	}
	c.stderr("Runs in progress (%d) are forgotten, or end as 253 (restored) if they are in the backup; "+
		"their commands keep running. Maintenance will be on.\n", plan.Unfinished)
	if plan.Pushed {
		c.stderr("The backup's pushed configuration becomes active, with its jobs, and the nodes' files are ignored.\n")
	}
	if plan.Deletes != (api.Deletion{}) {
		c.stderr("After history_delay, the history limits will delete %s from the restored data.\n", plan.Deletes)
	}
}

func (c *cli) showRestoreResult(r *api.Restored) {
	restoredNodes := r.MembersApplied
	text := fmt.Sprintf("restored on %d/%d nodes (epoch %d, index %d); maintenance is ON so nothing starts. "+
		"Check, then: spctl maintenance off --all\n", restoredNodes, r.Members, r.Epoch, r.Index)
	if r.Backup.Cluster != r.IntoClusterID {
		text += "first make sure that the old cluster stays off: this copy would compete with it\n"
	}
	if r.Ended > 0 {
		text += fmt.Sprintf("machines that were unfinished in the backup ended as 253 (restored): %d\n", r.Ended)
	}
	if r.LeftOut > 0 {
		text += formatSize(r.LeftOut) + " of output are missing: neither the backup nor the cluster has them\n"
	}
	if restoredNodes < r.Members {
		text += "the other nodes restore when they are back\n"
	}
	c.stdout("%s", text)
}

// sendBackup uploads the whole backup in f to a node, which restores it or does a dry run.
func sendBackup(
	ctx context.Context, cl *client.Client, f *os.File, flags restoreFlags,
) (client.Answer[api.Restored], error) {
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return client.Answer[api.Restored]{}, fileError("read", f.Name(), err)
	}
	return cl.RestoreSnapshot(ctx, f, flags.dryRun, flags.foreign)
}

// confirmByTyping makes the user type expectedText to confirm an action that can't be undone. The prompt is "Type
// <description> to continue". Without a terminal, it returns an error.
func (c *cli) confirmByTyping(ctx context.Context, description, expectedText string) error {
	if !c.stdinTTY {
		return conflictErrorf("this needs confirmation").
			WithHint("there is no terminal to ask on: give -y")
	}
	c.stderr("Type %s to continue (%s): ", description, term.Printable(expectedText))
	answer, err := c.readLine(ctx)
	if err == nil && answer != expectedText {
		c.stderr("\n")
		return conflictErrorf("that is not %s: nothing was changed", description)
	}
	return err
}

// readLine returns the next line that the user types, without surrounding space. On Ctrl-C it returns at once. The read
// itself can't be canceled and stays blocked in the background.
func (c *cli) readLine(ctx context.Context) (string, error) {
	return runInterruptibly(ctx, func() (string, error) {
		line, _ := bufio.NewReader(c.in).ReadString('\n') // on an error, use the text read so far
		return strings.TrimSpace(line), nil
	})
}
