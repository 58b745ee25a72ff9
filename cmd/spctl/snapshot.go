package main

import (
	"context"
	"errors"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/backup"
	"github.com/syscollective/saltpeter/internal/text/units"
)

func (c *cli) snapshotCommand() *cobra.Command {
	return newParentCommand("snapshot", "Save, inspect and restore backups",
		c.snapshotSaveCommand(), c.snapshotInspectCommand(), c.snapshotRestoreCommand())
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

func (c *cli) snapshotInspectCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "inspect FILE",
		Short: "Check a backup and show what it contains; needs no node",
		Args:  exactArgs("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := c.longRunningContext(cmd.Context())
			defer cancel()
			return c.inspectBackup(ctx, args[0])
		},
	}
}

// backupInfo describes a backup in JSON output.
type backupInfo struct {
	File   string          `json:"file"`
	Backup backup.Metadata `json:"backup"`
	Totals backup.Totals   `json:"totals"`
}

func (c *cli) inspectBackup(ctx context.Context, path string) error {
	checked, err := c.readBackup(ctx, path)
	if err != nil {
		return err
	}
	metadata := checked.about
	if c.wantsJSONOrYAML() {
		return c.printValue(backupInfo{path, metadata, checked.totals})
	}
	c.stdout("Cluster   %s, epoch %d\nSaved     %s on %s (version %s)\n",
		term.Printable(metadata.Cluster), metadata.Epoch,
		c.formatTime(api.Time(metadata.Created)), term.Printable(metadata.Node),
		term.Printable(metadata.ProgramVersion))
	c.printBackupSummary("Holds    ", checked) // padded to align with the lines above
	return nil
}

// printBackupSummary prints prefix, followed by a summary of a backup on the same line.
func (c *cli) printBackupSummary(prefix string, b verifiedBackup) {
	output := "without output"
	if b.about.WithOutput {
		output = "output " + formatSize(b.totals.OutputBytes)
	}
	c.stdout("%s %s, index %d, term %d, %s, %s, %s, %s, sha256 %s\n",
		term.Printable(prefix), formatSize(b.bytes), b.about.Index, b.about.Term,
		units.FormatCount(b.about.Jobs, "job"), units.FormatCount(b.about.Runs, "run"),
		units.FormatCount(b.about.Targets, "machine"),
		output, b.totals.SHA256)
}

// backupReadError converts an error from reading a backup into an error for the user. It returns nil if err is nil.
func backupReadError(path string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, backup.ErrNotBackup):
		return usageErrorf("%s is %w", path, err).
			WithHint("backups are made by: spctl snapshot save FILE")
	case errors.Is(err, backup.ErrNewerFormat):
		return usageErrorf("%s: %w", path, err).
			WithHint("use the spctl and the nodes of the version that saved it")
	case errors.Is(err, backup.ErrDamaged):
		return usageErrorf("%s: %w", path, err).
			WithHint("take another backup; compare its sha256 with what snapshot save printed")
	}
	return fileError("read", path, err)
}

// fileError converts the error of a file operation into an error for the user, such as "read PATH: permission denied".
func fileError(verb, path string, err error) error {
	code := model.CodeInternal
	if errors.Is(err, fs.ErrNotExist) {
		code = model.CodeNotFound
	}
	if p, ok := errors.AsType[*fs.PathError](err); ok {
		err = p.Err // don't repeat the operation and the path
	}
	return model.Errorf(code, "%s %s: %w", verb, path, err)
}
