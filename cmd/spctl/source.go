package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/text/units"
)

func (c *cli) configSourceCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "source",
		Short: "Show the active configuration's revision and where it came from",
		Args:  rejectUnknownCommand,
		RunE:  c.clientRunE(c.runConfigSource),
	}
	var dryRun, yes bool
	filesCmd := &cobra.Command{
		Use:   "files",
		Short: "Switch back to the nodes' own files after a push",
		Long: "Switch back to the nodes' own files after a push. " +
			"The leader's files replace the pushed configuration, and later changes to the files apply again. " +
			"The changes are shown first. If the files have errors, the pushed configuration stays active and the " +
			"exit code is 8.",
		Args: exactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error { return c.switchToLocalConfig(cmd.Context(), dryRun, yes) },
	}
	filesCmd.Flags().BoolVar(&dryRun, "dry-run", false, "only show what would change")
	filesCmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask before jobs are removed")
	cmd.AddCommand(filesCmd)
	return cmd
}

func (c *cli) runConfigSource(ctx context.Context, cl *client.Client, _ []string) error {
	resp, err := cl.ConfigSource(ctx)
	return printResponse(c, resp, err, c.showConfigSource)
}

func (c *cli) showConfigSource(s *api.ConfigSource) {
	if s.Revision == 0 {
		c.stdout("no configuration is active yet\n")
		return
	}
	origin := "the files of " + s.Actor
	if s.Source == api.SourcePushed {
		origin = "pushed by " + s.Actor
	}
	c.stdout("revision %d: %s, with %s, since %s\n",
		s.Revision, term.Printable(origin), units.FormatCount(s.Jobs, "job"), c.formatTime(s.Since))

	var differing []string
	for _, n := range s.Nodes {
		if n.Same != nil && !*n.Same {
			differing = append(differing, n.Node)
		}
	}
	if len(differing) > 0 {
		c.printWarnings(strings.Join(differing, ", ") + ": files differ from the active configuration")
	}
	if s.Source == api.SourcePushed {
		c.stdout("the nodes' own files are ignored until: spctl config source files\n")
	}
}

// switchToLocalConfig makes the cluster use the configuration files on its nodes again, instead of a configuration
// pushed with spctl. It does a dry run first, so that the user sees the changes and can confirm removals.
func (c *cli) switchToLocalConfig(ctx context.Context, dryRun, yes bool) error {
	preview, err := c.requestSwitchToLocalConfig(ctx, switchToLocalConfigOptions{dryRun: true})
	if err != nil {
		return err
	}
	reloaded := &preview.Value // what the switch would do

	if reloaded.Changes != nil {
		title := fmt.Sprintf("changes to revision %d from the files of the leader, %s",
			reloaded.Revision, term.Printable(reloaded.Node))
		c.showConfigChanges(title, reloaded.Changes, nil) // nil: don't list each job's changed keys
		if c.outErr != nil {
			return c.outErr // don't apply changes that the user could not see
		}
		if differingNodes := reloaded.DifferingNodes; len(differingNodes) > 0 {
			others := strings.Join(differingNodes, ", ")
			warning := term.Printable(others) + ": files differ from those of " + term.Printable(reloaded.Node)
			c.stderrUnlessQuiet("%s\n", c.colorize(term.Yellow, "! "+warning))
		}
	}

	// Changes is nil if the files are already active (InForce), or if they have errors.
	invalid := reloaded.Changes == nil && !reloaded.InForce
	if invalid || dryRun {
		return c.showConfigNotSwitched(preview, invalid)
	}
	if !yes && reloaded.Changes != nil {
		if err := c.confirmDestructiveChanges(ctx, reloaded.Changes); err != nil {
			return err
		}
	}
	resp, err := c.requestSwitchToLocalConfig(ctx, switchToLocalConfigOptions{fromRevision: reloaded.Revision})
	return c.showReloadResult(ctx, resp, err)
}

// showConfigNotSwitched tells the user that "spctl config source files" changed nothing. The invalid argument gives the
// reason: true if the files have errors, or false if the user passed --dry-run.
func (c *cli) showConfigNotSwitched(preview client.Answer[api.Reloaded], invalid bool) error {
	err := printResponse(c, preview, nil, func(reloaded *api.Reloaded) {
		text := "nothing was changed"
		if invalid {
			text += fmt.Sprintf(": the files of the leader, %s, have errors", term.Printable(reloaded.Node))
		}
		c.stdout("%s%s\n", config.FormatDiagnostics(reloaded.Problems), text)
	})
	succeeded := !invalid
	return errorOrExitCode(err, succeeded, exitInvalidConfig)
}

// switchToLocalConfigOptions holds the options of a request to switch back to the nodes' own files.
type switchToLocalConfigOptions struct {
	// fromRevision makes the request fail if another revision is active. Zero accepts any revision.
	fromRevision uint64
	dryRun       bool
}

func (c *cli) requestSwitchToLocalConfig(
	ctx context.Context, req switchToLocalConfigOptions,
) (resp client.Answer[api.Reloaded], err error) {
	// Each request gets a new timeout, because the user may have spent a long time at the prompt.
	err = c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		resp, err = cl.UseFiles(ctx, req.fromRevision, req.dryRun)
		return err
	})
	return resp, err
}
