package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/spf13/cobra"
)

// recoverCommand returns the command "spctl cluster recover". It delegates to "saltpeter recover", because spctl does
// not know the layout of a node's data directory.
func (c *cli) recoverCommand() *cobra.Command {
	var yes, dryRun bool
	cmd := &cobra.Command{
		Use:   "recover DIR",
		Short: "Make the stopped node with data directory DIR the only member, after a permanent loss of the majority",
		Long: "Make this host's stopped node the only member of its cluster, after most members are permanently " +
			"lost. DIR is its data directory. This runs saltpeter recover --data-dir DIR, using the saltpeter " +
			"program next to spctl or in PATH.",
		Args: exactArgs("DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			var options []string
			if yes {
				options = append(options, "--yes")
			}
			if dryRun {
				options = append(options, "--dry-run")
			}
			return c.runSaltpeterRecover(cmd.Context(), args[0], options)
		},
	}
	addYesFlag(cmd, &yes)
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "show what would be done, change nothing")
	return cmd
}

// runSaltpeterRecover runs "saltpeter recover" with spctl's standard input, output and error, and passes on its exit
// code.
func (c *cli) runSaltpeterRecover(ctx context.Context, dataDir string, options []string) error {
	binary, err := findNodeBinary()
	if err != nil {
		return usageErrorf(
			"the saltpeter program is neither beside spctl nor in PATH: %w", err).
			WithHint("run on the node's host: saltpeter recover --data-dir %s", dataDir)
	}

	args := append([]string{"recover", "--data-dir", dataDir}, options...)
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Stdin = c.in
	cmd.Stdout = c.out
	cmd.Stderr = c.errOut
	err = cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() > 0 {
		return silentExitError(exit.ExitCode())
	}
	return err
}

// findNodeBinary returns the path of the saltpeter binary. It prefers the one next to spctl, which was installed with
// it, and otherwise searches PATH.
func findNodeBinary() (string, error) {
	if self, err := os.Executable(); err == nil {
		sibling := filepath.Join(filepath.Dir(self), "saltpeter")
		if isExecutableFile(sibling) {
			return sibling, nil
		}
	}
	return exec.LookPath("saltpeter")
}

func isExecutableFile(path string) bool {
	const executeBits = 0o111
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular() && info.Mode()&executeBits != 0
}
