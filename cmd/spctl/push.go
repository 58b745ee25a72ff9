package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/units"
)

// push is a call of spctl config push.
type push struct {
	dir    string
	from   uint64
	given  bool // from was
	dryRun bool
	yes    bool
}

func (c *cli) configPushCommand() *cobra.Command {
	var p push
	cmd := &cobra.Command{
		Use:   "push DIR",
		Short: "Activate the files of a directory, from any host",
		Long: "Activate the *.yaml files of a directory for the whole cluster, from any host. A node checks them like its own files and shows what they change.\n\n" +
			"After a push, the nodes' own files are ignored until you run: spctl config source files. A push includes jobs, settings, channels and maintenance. " +
			"Files and variables that it refers to, such as password files, must exist on the nodes. Each node keeps its own /etc/saltpeter-node.yaml.\n\n" +
			"If the files are based on a revision other than the active one, the push is refused and the differences are shown (exit code 5). " +
			"The base is --from, or else the revision that the displayed changes refer to. Files with errors change nothing (exit code 8).",
		Args: exactly("DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			p.dir, p.given = args[0], cmd.Flags().Changed("from")
			return c.push(cmd.Context(), p)
		},
	}
	cmd.Flags().Uint64Var(&p.from, "from", 0, "the revision that the files are based on; if another is active, nothing changes")
	cmd.Flags().BoolVar(&p.dryRun, "dry-run", false, "only show what would change")
	cmd.Flags().BoolVarP(&p.yes, "yes", "y", false, "do not ask before jobs are removed or history is deleted")
	return cmd
}

func (c *cli) push(ctx context.Context, p push) error {
	files, problems := config.ReadDir(p.dir)
	if slices.ContainsFunc(problems, func(p saltpeter.Problem) bool { return p.Level == config.LevelError }) {
		return c.showUnfit(problems, nil)
	}
	req := api.ConfigPush{Files: filesToSend(files), From: p.from, DryRun: true}
	would, err := c.sendPush(ctx, req)
	if err != nil {
		return err
	}
	would.Value.Problems = slices.Concat([]saltpeter.Problem{}, problems, would.Value.Problems)
	if !would.Value.Valid {
		return c.showUnfit(would.Value.Problems, &would.Value)
	}
	c.stderrUnlessQuiet("%s", config.Format(would.Value.Problems))
	if !c.json() {
		title := "no configuration is active yet; these files add"
		if now := would.Value.Revision; now > 0 {
			title = fmt.Sprintf("changes to revision %d", now)
		}
		if c.tellChanges(title, would.Value.Changes, would.Value.Keys); c.outErr != nil {
			return c.outErr // nobody has seen the changes
		}
	}
	if p.dryRun {
		if c.json() {
			return c.printValue(would.Value)
		}
		c.stdoutUnlessQuiet("nothing was changed; to activate exactly this: spctl config push %s --from %d\n", quote(p.dir), would.Value.Revision)
		return nil
	}
	if !p.yes {
		if err := c.sureToRemove(ctx, would.Value.Changes); err != nil {
			return err
		}
	}
	if req.DryRun = false; !p.given {
		req.From = would.Value.Revision
	}
	got, err := c.sendPush(ctx, req)
	return answered(c, got, err, func(p *api.ConfigPushed) {
		c.stdoutUnlessQuiet("revision %d is active, with %s; the nodes' own files are ignored until: spctl config source files\n", p.Revision, units.Count(p.Jobs, "job"))
	})
}

func filesToSend(files []config.File) []api.ConfigFile {
	sent := make([]api.ConfigFile, len(files))
	for i, f := range files {
		if sent[i].Name = f.Name; utf8.Valid(f.Data) {
			sent[i].Text = string(f.Data)
		} else {
			sent[i].Data = f.Data
		}
	}
	return sent
}

// showUnfit shows what is wrong with files that can't be active; told is what a node said of them, nil where none was asked.
func (c *cli) showUnfit(problems []saltpeter.Problem, told *api.ConfigPushed) error {
	var err error
	if c.json() {
		if told == nil {
			told = &api.ConfigPushed{Problems: problems}
		}
		err = c.printValue(told)
	} else {
		c.stdout("%snothing was changed: the files have errors\n", config.Format(problems))
	}
	return judged(err, false, exitInvalidConfig)
}

// sureToRemove asks whoever sits at a terminal before jobs or history go.
func (c *cli) sureToRemove(ctx context.Context, changes *api.ConfigChanges) error {
	var lost []string
	if len(changes.Removed) > 0 {
		lost = append(lost, units.Count(len(changes.Removed), "job"))
	}
	if changes.Deletes != (api.Deletion{}) {
		lost = append(lost, changes.Deletes.String())
	}
	if len(lost) == 0 {
		return nil
	}
	return c.sure(ctx, "Remove "+strings.Join(lost, ", and ")+"?")
}

// maxChanges is how many changes are shown.
const maxChanges = 100

// tellChanges shows what becomes of the configuration that is in force, a line for each job. Keys say what of one changes, where that is known.
func (c *cli) tellChanges(title string, changes *api.ConfigChanges, keys map[string][]string) {
	if changes.Empty() {
		c.stdoutUnlessQuiet("%s: none\n", title)
		return
	}
	var lines []string
	add := func(color, mark string, names ...string) {
		for _, name := range names {
			line := mark + " " + printable(name)
			if of := keys[name]; len(of) > 0 {
				line += ": " + printable(strings.Join(of, ", "))
			}
			lines = append(lines, c.paint(color, line))
		}
	}
	add(green, "+", changes.Added...)
	add(yellow, "~", changes.Changed...)
	add(red, "-", changes.Removed...)
	if changes.Settings {
		add(yellow, "~", "saltpeter_config")
	}
	if changes.Maintenance {
		add(yellow, "~", "saltpeter_maintenance")
	}
	if more := len(lines) - maxChanges; more > 0 {
		lines = append(lines[:maxChanges], fmt.Sprintf("and %d more; -o json lists them", more+changes.LeftOut))
	}
	if changes.Deletes != (api.Deletion{}) {
		lines = append(lines, c.paint(red, "- history: "+deletionText(changes.Deletes)))
	}
	c.stdoutUnlessQuiet("%s:\n%s\n", title, strings.Join(lines, "\n"))
}

func deletionText(d api.Deletion) string {
	return "the lower limits delete " + d.String() + ", after history_delay"
}
