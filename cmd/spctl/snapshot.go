package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/backup"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) snapshotCommand() *cobra.Command {
	return c.newParentCommand("snapshot", "Save, inspect and restore backups",
		c.snapshotSaveCommand(), &cobra.Command{
			Use:   "inspect FILE",
			Short: "Check a backup and show what it contains; needs no node",
			Args:  exactArgs("FILE"),
			RunE: func(cmd *cobra.Command, args []string) error {
				ctx, cancel := c.longRunningContext(cmd.Context())
				defer cancel()
				return c.inspectBackup(ctx, args[0])
			},
		}, c.snapshotRestoreCommand())
}

func (c *cli) snapshotSaveCommand() *cobra.Command {
	var f snapshotSaveFlags
	cmd := &cobra.Command{
		Use:   "save FILE",
		Short: "Save the state: active jobs, runs, results, maintenance; with --with-output the output too",
		Args:  exactArgs("FILE"),
		Long: "Save the state: active jobs, runs, results, maintenance; with --with-output the output too. " +
			"If FILE is -, the backup goes to standard output: " +
			"spctl snapshot save - | ssh nas 'cat > saltpeter.backup'",
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, err := c.apiClient()
			if err != nil {
				return err
			}
			ctx, cancel := c.longRunningContext(cmd.Context())
			defer cancel()
			return c.saveBackup(ctx, cl, args[0], f)
		},
	}
	cmd.Flags().BoolVar(&f.withOutput, "with-output", false, "include the output of all runs")
	cmd.Flags().BoolVar(&f.stale, "stale", false, "save the node's local state; works without a leader")
	cmd.Flags().BoolVar(&f.force, "force", false, "overwrite an existing file")
	return cmd
}

func fileError(verb, path string, err error) error {
	code := saltpeter.CodeInternal
	if errors.Is(err, fs.ErrNotExist) {
		code = saltpeter.CodeNotFound
	}
	if p, ok := errors.AsType[*fs.PathError](err); ok {
		err = p.Err
	}
	return saltpeter.Errorf(code, "%s %s: %w", verb, path, err)
}

// backupInfo describes a backup in JSON output.
type backupInfo struct {
	File   string          `json:"file"`
	Backup backup.Metadata `json:"backup"`
	Totals backup.Totals   `json:"totals"`
}

func (c *cli) showBackup(prefix string, b verifiedBackup) {
	output := "without output"
	if b.about.Output {
		output = "output " + formatSize(b.totals.Output)
	}
	c.stdout("%s %s, index %d, term %d, %s, %s, %s, %s, sha256 %s\n",
		printable(prefix), formatSize(b.bytes), b.about.Index, b.about.Term,
		units.FormatCount(b.about.Jobs, "job"), units.FormatCount(b.about.Runs, "run"),
		units.FormatCount(b.about.Targets, "machine"),
		output, b.totals.SHA256)
}

func (c *cli) inspectBackup(ctx context.Context, path string) error {
	checked, err := c.readBackup(ctx, path)
	if err != nil {
		return err
	}
	about := checked.about
	if c.wantsJSONOrYAML() {
		return c.printValue(backupInfo{path, about, checked.totals})
	}
	c.stdout("Cluster   %s, epoch %d\nSaved     %s on %s (version %s)\n", printable(about.Cluster), about.Epoch,
		c.formatTime(api.Time(about.Created)), printable(about.Node), printable(about.Program))
	c.showBackup("Holds    ", checked)
	return nil
}

func backupReadError(path string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, backup.ErrNotBackup):
		return saltpeter.Errorf(saltpeter.CodeInvalid, "%s is %w", path, err).
			WithHint("backups are made by: spctl snapshot save FILE")
	case errors.Is(err, backup.ErrNewerFormat):
		return saltpeter.Errorf(saltpeter.CodeInvalid, "%s: %w", path, err).
			WithHint("use the spctl and the nodes of the version that saved it")
	case errors.Is(err, backup.ErrDamaged):
		return saltpeter.Errorf(saltpeter.CodeInvalid, "%s: %w", path, err).
			WithHint("take another backup; compare its sha256 with what snapshot save printed")
	}
	return fileError("read", path, err)
}

func (c *cli) snapshotRestoreCommand() *cobra.Command {
	var yes, dryRun, foreign bool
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
			return c.restoreBackup(ctx, cl, f, checked.about, restoreFlags{yes, dryRun, foreign})
		},
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "check the file against the cluster, and show what would be done")
	cmd.Flags().BoolVar(&foreign, "foreign", false, "accept the backup of another cluster, which this one replaces")
	return cmd
}

type restoreFlags struct{ yes, dryRun, foreign bool }

func (c *cli) restoreBackup(
	ctx context.Context, cl *client.Client, file *os.File, about backup.Metadata, flags restoreFlags,
) error {
	preview, err := sendBackup(ctx, cl, file, true, flags.foreign)
	if err != nil {
		return err
	}
	if flags.dryRun && c.wantsJSONOrYAML() {
		return c.printRaw(preview.Raw)
	}
	plan := preview.Value
	age := c.now().Sub(time.UnixMilli(about.Created)).Round(time.Second)
	c.stderr("This REPLACES the state of cluster %s (index %d → %d, saved %s ago) on %s.\n", printable(plan.Cluster),
		plan.Before, about.Index, formatDuration(max(age, 0)), units.FormatCount(plan.Members, "node"))
	if about.Cluster != plan.Cluster {
		c.stderr("The backup is from another cluster: %s.\n", printable(about.Cluster))
	}
	c.stderr("Runs in progress (%d) are forgotten, or end as 253 (restored) if they are in the backup; "+
		"their commands keep running. Maintenance will be on.\n", plan.Unfinished)
	if plan.Pushed {
		c.stderr("The backup's pushed configuration becomes active, with its jobs, and the nodes' files are ignored.\n")
	}
	if plan.Deletes != (api.Deletion{}) {
		c.stderr("After history_delay, the history limits will delete %s from the restored data.\n", plan.Deletes)
	}
	if flags.dryRun {
		c.stderr("Nothing was changed (--dry-run).\n")
		return nil
	}
	if !flags.yes {
		if err := c.confirmByTyping(ctx, "the cluster's UUID", plan.Cluster); err != nil {
			return err
		}
	}
	resp, err := sendBackup(ctx, cl, file, false, flags.foreign)
	return printResponse(c, resp, err, c.showRestoreResult)
}

func (c *cli) showRestoreResult(r *api.Restored) {
	text := fmt.Sprintf("restored on %d/%d nodes (epoch %d, index %d); maintenance is ON so nothing starts. "+
		"Check, then: spctl maintenance off --all\n", r.Reached, r.Members, r.Epoch, r.Index)
	if r.Ended > 0 {
		text += fmt.Sprintf("machines that were unfinished in the backup ended as 253 (restored): %d\n", r.Ended)
	}
	if r.LeftOut > 0 {
		text += formatSize(r.LeftOut) + " of output are missing: neither the backup nor the cluster has them\n"
	}
	if r.Reached < r.Members {
		text += "the other nodes restore when they are back\n"
	}
	c.stdout("%s", text)
}

func sendBackup(
	ctx context.Context, cl *client.Client, f *os.File, dryRun, foreign bool,
) (client.Answer[api.Restored], error) {
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return client.Answer[api.Restored]{}, fileError("read", f.Name(), err)
	}
	return cl.RestoreSnapshot(ctx, f, dryRun, foreign)
}

// confirmByTyping makes the user type expectedText to confirm an action that can't be undone. The prompt is "Type
// <description> to continue". Without a terminal, it returns an error.
func (c *cli) confirmByTyping(ctx context.Context, description, expectedText string) error {
	if !c.stdinTTY {
		return saltpeter.Errorf(saltpeter.CodeConflict, "this needs confirmation").
			WithHint("there is no terminal to ask on: give -y")
	}
	c.stderr("Type %s to continue (%s): ", description, printable(expectedText))
	answer, err := c.readLine(ctx)
	if err == nil && answer != expectedText {
		c.stderr("\n")
		return saltpeter.Errorf(saltpeter.CodeConflict, "that is not %s: nothing was changed", description)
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
