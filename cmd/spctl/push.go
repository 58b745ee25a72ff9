package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// pushOptions holds the argument and flags of spctl config push.
type pushOptions struct {
	dir     string
	from    uint64 // the configuration revision that the files are based on
	hasFrom bool   // true if --from was given
	dryRun  bool
	strict  bool
	yes     bool

	showCommands bool
}

func (c *cli) configPushCommand() *cobra.Command {
	var opts pushOptions
	cmd := &cobra.Command{
		Use:   "push DIR",
		Short: "Activate the files of a directory, from any host",
		Long: "Activate the *.yaml files of a directory for the whole cluster, from any host. A node checks them " +
			"like its own files and shows what they change.\n\n" +
			"After a push, the nodes' own files are ignored until you run: spctl config source files. A push " +
			"replaces all jobs, settings, channels and maintenance. Files and variables that it refers to, such as " +
			"password files, must exist on the nodes. Each node keeps its own /etc/saltpeter-node.yaml.\n\n" +
			"If the files are based on a revision other than the active one, the push is refused and the differences " +
			"are shown (exit code 5). The base is --from, or else the revision that the displayed changes refer to. " +
			"Files with errors change nothing (exit code 8).\n\n" +
			strictHelp + " So is a new path or address that a node can't use. " +
			"A strict push that drops a whole file needs -y (exit code 5), and so does its dry run.",
		Args: exactArgs("DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			opts.dir, opts.hasFrom = args[0], cmd.Flags().Changed("from")
			return c.pushConfig(cmd.Context(), opts)
		},
	}
	cmd.Flags().Uint64Var(&opts.from, "from", 0,
		"the revision that the files are based on; if another is active, nothing changes")
	cmd.Flags().BoolVar(&opts.dryRun, "dry-run", false, "only show what would change; a viewer may do this")
	cmd.Flags().BoolVar(&opts.strict, "strict", false,
		"fail if a part of the files would be ignored, or a whole file dropped without -y")
	cmd.Flags().BoolVar(&opts.showCommands, "show-commands", false,
		"also show the old and new text of changed commands, which may contain passwords")
	cmd.Flags().BoolVarP(&opts.yes, "yes", "y", false, "do not ask before anything is removed")
	return cmd
}

// pushConfig activates the configuration files in opts.dir. It does a dry run first, so that the user sees the changes
// and can confirm removals.
func (c *cli) pushConfig(ctx context.Context, opts pushOptions) error {
	files, readProblems := config.ReadDir(opts.dir)
	if slices.ContainsFunc(readProblems, func(p model.Diagnostic) bool { return p.Level == config.LevelError }) {
		return c.showInvalidConfig(opts.dir, &api.ConfigPushed{Problems: readProblems})
	}

	// Let a node check the files and compare them with the active configuration.
	req := api.ConfigPush{
		Files: toAPIConfigFiles(files), From: opts.from, DryRun: true, ShowCommands: opts.showCommands,
	}
	dryRunResp, err := c.sendConfigPush(ctx, req)
	if err != nil {
		return err
	}
	preview := &dryRunResp.Value
	preview.Problems = slices.Insert(preview.Problems, 0, readProblems...) // an empty list stays [] in JSON
	if opts.strict {
		rejectIgnored(preview)
	}
	if !preview.Valid {
		return c.showInvalidConfig(opts.dir, preview)
	}

	c.stderrUnlessQuiet("%s", formatProblemsIn(opts.dir, preview.Problems))
	title := "no configuration is active yet; these files add"
	if preview.Revision > 0 {
		title = fmt.Sprintf("changes to revision %d", preview.Revision)
	}
	c.showConfigChanges(title, preview.Changes, c.describeChangedKeys(preview))
	for _, name := range preview.DroppedFiles {
		c.stdoutUnlessQuiet("%s\n", c.colorize(term.Red, "- file "+term.Printable(name)))
	}
	if names := preview.PartlyCompared; len(names) > 0 {
		c.stdoutUnlessQuiet("compared only as far as a viewer may read: %s\n",
			term.Printable(strings.Join(names, ", ")))
	}
	if c.outErr != nil {
		return c.outErr // don't push changes that the user could not see
	}

	if opts.strict && !opts.yes {
		if err := checkNoFileDropped(preview); err != nil {
			return err
		}
	}
	if opts.dryRun {
		if c.wantsJSONOrYAML() {
			return c.printValue(preview)
		}
		c.stdoutUnlessQuiet("nothing was changed; to activate exactly this: %s\n",
			commandHint("config push", opts.dir, "--from", fmt.Sprint(preview.Revision)))
		return nil
	}
	if !opts.yes {
		if err := c.confirmDestructiveChanges(ctx, preview.Changes); err != nil {
			return err
		}
	}

	req.DryRun = false
	if !opts.hasFrom {
		req.From = preview.Revision // the push fails if the configuration has changed since the dry run
	}
	resp, err := c.sendConfigPush(ctx, req)
	return printResponse(c, resp, err, func(p *api.ConfigPushed) {
		c.stdoutUnlessQuiet(
			"revision %d is active, with %s; the nodes' own files are ignored until: spctl config source files\n",
			p.Revision, units.FormatCount(p.Jobs, "job"))
		c.warnAboutOutdatedRuns(ctx, anyJob)
	})
}

// rejectIgnored makes the preview invalid if a part of the files would be ignored.
func rejectIgnored(preview *api.ConfigPushed) {
	for i, p := range preview.Problems {
		if p.HasNoEffect {
			preview.Problems[i].Level = config.LevelError
			preview.Valid = false
			preview.Changes = nil
		}
	}
}

// checkNoFileDropped returns an error if the push drops a whole file of the active configuration, or may do so.
func checkNoFileDropped(preview *api.ConfigPushed) error {
	const hint = "a push replaces the whole configuration; if you mean that, give -y"
	if names := preview.DroppedFiles; len(names) > 0 {
		return conflictErrorf("nothing was changed: the push would drop %s",
			units.JoinNames(names, len(names), maxChangesShown)).WithHint(hint)
	}

	changes := preview.Changes
	hasUnnamedChanges := changes.Maintenance || (changes.Settings && len(changes.SettingChanges) == 0)
	mayRemove := len(changes.Removed)+len(settingSubjects(changes, "removed")) > 0 || hasUnnamedChanges
	if preview.DroppedFiles == nil && preview.Revision > 0 && mayRemove {
		return conflictErrorf("nothing was changed: the push may drop a file, and revision %d doesn't list its files",
			preview.Revision).WithHint(hint)
	}
	return nil
}

// settingSubjects names the settings and channels that have the given kind of change.
func settingSubjects(changes *api.ConfigChanges, kind string) (subjects []string) {
	for _, change := range changes.SettingChanges {
		if change.Kind == kind {
			subjects = append(subjects, term.Printable(change.Subject()))
		}
	}
	return subjects
}

func (c *cli) sendConfigPush(ctx context.Context, p api.ConfigPush) (resp client.Answer[api.ConfigPushed], err error) {
	// Each request gets a new timeout, because the user may have spent a long time at the prompt.
	err = c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		resp, err = cl.PushConfig(ctx, p)
		return err
	})
	return resp, err
}

// toAPIConfigFiles converts files for a request. A JSON string must be UTF-8, so other content is sent as bytes.
func toAPIConfigFiles(files []config.File) []api.ConfigFile {
	sent := make([]api.ConfigFile, len(files))
	for i, f := range files {
		sent[i].Name = f.Name
		if utf8.Valid(f.Data) {
			sent[i].Text = string(f.Data)
		} else {
			sent[i].Data = f.Data
		}
	}
	return sent
}

// showInvalidConfig prints why configuration files can't be activated. The returned error makes spctl exit with
// exitInvalidConfig.
func (c *cli) showInvalidConfig(dir string, result *api.ConfigPushed) error {
	if !c.wantsJSONOrYAML() {
		c.stdout("%snothing was changed: the files have errors\n", formatProblemsIn(dir, result.Problems))
	} else if err := c.printValue(result); err != nil {
		return err
	}
	return silentExitError(exitInvalidConfig)
}

// confirmDestructiveChanges asks for confirmation on a terminal if a configuration change removes jobs, channels or
// settings, or deletes history.
func (c *cli) confirmDestructiveChanges(ctx context.Context, changes *api.ConfigChanges) error {
	var losses []string
	if len(changes.Removed) > 0 {
		losses = append(losses, units.FormatCount(len(changes.Removed), "job"))
	}
	if removed := settingSubjects(changes, "removed"); len(removed) > 0 {
		losses = append(losses, strings.Join(removed, ", "))
	}
	if changes.Deletes != (api.Deletion{}) {
		losses = append(losses, changes.Deletes.String())
	}
	if len(losses) == 0 {
		return nil
	}
	return c.confirm(ctx, "Remove "+strings.Join(losses, ", and ")+"?")
}

// maxChangesShown limits the added and changed jobs that spctl prints as text. Removals are always printed.
const maxChangesShown = 100

// showConfigChanges prints one line for each job, setting and channel that differs. details may be nil. It has text to
// append to those lines, by the name that they show.
func (c *cli) showConfigChanges(title string, changes *api.ConfigChanges, details map[string]string) {
	if changes.Empty() {
		c.stdoutUnlessQuiet("%s: none\n", title)
		return
	}

	var lines []string
	add := func(color, symbol string, names ...string) {
		for _, name := range names {
			lines = append(lines, c.colorize(color, symbol+" "+term.Printable(name))+details[name])
		}
	}
	add(term.Green, "+", changes.Added...)
	add(term.Yellow, "~", changes.Changed...)
	// LeftOut counts the jobs that the node omitted from its response.
	shown := min(len(lines), maxChangesShown)
	if more := len(lines) - shown + changes.LeftOut; more > 0 {
		lines = append(lines[:shown], fmt.Sprintf("and %d more; -o json lists them", more))
	}
	add(term.Red, "-", changes.Removed...)

	add(term.Green, "+", settingSubjects(changes, "added")...)
	add(term.Yellow, "~", settingSubjects(changes, "changed")...)
	add(term.Red, "-", settingSubjects(changes, "removed")...)
	if changes.Settings && len(changes.SettingChanges) == 0 { // only previews and pushes name them
		add(term.Yellow, "~", "saltpeter_config")
	}
	if changes.Maintenance {
		add(term.Yellow, "~", "saltpeter_maintenance")
	}

	if changes.Deletes != (api.Deletion{}) {
		lines = append(lines, c.colorize(term.Red, "- history: "+historyDeletionText(changes.Deletes)))
	}
	c.stdoutUnlessQuiet("%s:\n%s\n", title, strings.Join(lines, "\n"))
}

// describeChangedKeys returns the details for showConfigChanges: the changed keys, their values, and the next starts.
func (c *cli) describeChangedKeys(preview *api.ConfigPushed) map[string]string {
	describe := func(v api.ChangedValue) string {
		return term.Printable(cmp.Or(v.Old, "not set") + " -> " + cmp.Or(v.New, "not set"))
	}
	texts := map[string]string{}
	for _, v := range preview.Details["saltpeter_config"].Values {
		texts[model.SettingChange{Type: "setting", Name: v.Key}.Subject()] = ": " + describe(v)
	}
	for name, keys := range preview.Keys {
		if len(keys) > 0 {
			texts[name] = ": " + term.Printable(strings.Join(keys, ", "))
		}
	}
	for i, job := range slices.Concat(preview.Changes.Added, preview.Changes.Changed) {
		details := preview.Details[job]
		for _, v := range details.Values {
			value := describe(v)
			if isAdded := i < len(preview.Changes.Added); isAdded {
				value = term.Printable(v.New)
			}
			texts[job] += "\n    " + term.Printable(v.Key) + ": " + value
		}
		var starts []string
		for _, start := range details.NextStarts {
			starts = append(starts, c.formatTime(start))
		}
		if details.NextStarts != nil {
			texts[job] += "\n    next starts: " + cmp.Or(strings.Join(starts, ", "), "none")
		}
	}
	return texts
}

func historyDeletionText(d api.Deletion) string {
	return "the lower limits delete " + d.String() + ", after history_delay"
}
