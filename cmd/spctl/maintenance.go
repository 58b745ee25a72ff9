package main

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
)

func (c *cli) maintenanceCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "maintenance",
		Short: "Show, start and end maintenance, which keeps jobs from starting",
		Args:  rejectUnknownCommand,
		RunE:  c.clientRunE(c.listMaintenance),
	}
	show := &cobra.Command{
		Use:   "show",
		Short: "Show the active maintenance windows",
		Args:  exactArgs(),
		RunE:  c.clientRunE(c.listMaintenance),
	}
	cmd.AddCommand(show, c.maintenanceOnCommand(), c.maintenanceOffCommand())
	return cmd
}

func (c *cli) listMaintenance(ctx context.Context, cl *client.Client, _ []string) error {
	// The table also shows windows that begin later. JSON and YAML list only the active ones.
	list := cl.PlannedMaintenance
	if c.wantsJSONOrYAML() {
		list = cl.Maintenance
	}
	windows, err := list(ctx)
	if err := printList(c, windows, err, "no maintenance", c.showMaintenanceWindows); err != nil {
		return err
	}

	// A pause keeps a job from starting too. The note is optional, so an error is ignored.
	paused, _ := fetchJobNames(ctx, cl, url.Values{"state": {"paused"}})
	if names := slices.Sorted(maps.Keys(paused)); len(names) > 0 && !c.wantsJSONOrYAML() {
		c.stderrUnlessQuiet("paused: %s\n", term.Printable(joinNamesTruncated(names, len(names))))
	}
	return nil
}

func (c *cli) showMaintenanceWindows(windows []api.Window) {
	t := &term.Table{
		Header:          []string{"SCOPE", "NAME", "SINCE", "UNTIL", "BY", "REASON"},
		NameColumn:      1,
		EndsWithRemarks: true,
		OptionalColumns: []string{"SINCE", "BY"},
	}
	for i := range windows {
		w := &windows[i]
		// A window without an end time lasts until a user ends it.
		until, by := "forever", w.Actor
		if w.Until != 0 {
			until = c.relativeTime(w.Until)
		}
		if w.File {
			by = "configuration files"
		}
		t.AddRow(term.Colored(w.Scope, term.Yellow), w.Name, c.relativeTime(w.From), until, by, w.Reason)
	}
	c.printTable(t)
}

// maintenanceScopeFlags holds the flags that select what a maintenance window covers.
type maintenanceScopeFlags struct {
	all                    bool
	groups, jobs, machines []string
	defaultAll             bool // giving no scope flag means all jobs
}

func (s *maintenanceScopeFlags) register(c *cli, cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.BoolVar(&s.all, "all", false, "all jobs")
	flags.StringArrayVar(&s.groups, "group", nil, "the jobs of groups: db,web or db*")
	flags.StringArrayVar(&s.jobs, "job", nil, "jobs: backup,vacuum or backup*")
	flags.StringArrayVarP(&s.machines, "machine", "m", nil, "machines, in all jobs: web-1,web-2 or web-*")
	c.registerFlagCompletion(cmd, "group", groupNames)
	c.registerFlagCompletion(cmd, "job", allJobNames)
	c.registerFlagCompletion(cmd, "machine", machineNames)
}

// parse returns what the maintenance window covers. scope is "all", "group", "job" or "machine", and name lists the
// groups, jobs or machines, separated by commas. The flags must select exactly one scope.
func (s *maintenanceScopeFlags) parse(cmd *cobra.Command) (scope, name string, err error) {
	given := 0
	if s.all {
		scope = "all"
		given++
	}

	// Each of the other scopes has a flag of the same name.
	namedScopes := []struct {
		flag  string
		names []string
	}{
		{"group", s.groups},
		{"job", s.jobs},
		{"machine", s.machines},
	}
	for _, option := range namedScopes {
		if !cmd.Flags().Changed(option.flag) {
			continue
		}
		if strings.Join(option.names, "") == "" {
			return "", "", usageErrorf("--%s is empty", option.flag)
		}
		scope = option.flag
		name = strings.Join(option.names, ",")
		given++
	}

	const hint = "give exactly one of --all, --group G, --job J, -m MACHINE"
	switch {
	case given == 1:
		return scope, name, nil
	case given > 1:
		return "", "", usageErrorf("a maintenance can have only one scope").WithHint(hint)
	case s.defaultAll && !cmd.Flags().Changed("all"): // --all=false turns the default off
		return "all", "", nil
	default:
		return "", "", usageErrorf("the maintenance has no scope").WithHint(hint)
	}
}

// describeScope describes what a maintenance window covers, such as "group db" or "everything".
func describeScope(scope, name string) string {
	if scope == "all" {
		return "everything"
	}
	if strings.Contains(name, ",") {
		return scope + "s " + term.Printable(strings.ReplaceAll(name, ",", ", "))
	}
	return scope + " " + term.Printable(name)
}

func (c *cli) maintenanceOffCommand() *cobra.Command {
	scopes := maintenanceScopeFlags{defaultAll: true}
	var force bool
	cmd := &cobra.Command{
		Use:   "off [--all|--group G|--job J|-m MACHINE]",
		Short: "End your maintenance, also a planned one; without flags, the one for all jobs",
		Args:  exactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			scope, name, err := scopes.parse(cmd)
			if err != nil {
				return err
			}
			return c.withClient(cmd.Context(), func(ctx context.Context, cl *client.Client) error {
				resp, err := cl.MaintenanceOff(ctx, scope, name, force)
				return printResponse(c, resp, err, func(result *api.Lifted) {
					c.showMaintenanceEnded(scope, name, result)
					c.showEndedWindows(result, force)
					// A user who ends the maintenance for all jobs expects everything to run, so list every window.
					if scope == "all" {
						if all, err := cl.Maintenance(ctx); err == nil { // the window has ended in any case
							result.Active = all.Items
						}
					}
					c.warnAboutRemainingWindows(result)
				})
			})
		},
	}
	scopes.register(c, cmd)
	cmd.Flags().BoolVar(&force, "force", false, "also end the maintenance that others began")
	return cmd
}

func (c *cli) showMaintenanceEnded(scope, name string, result *api.Lifted) {
	text := "Maintenance OFF for %s\n"
	switch {
	case result.Lifted == 0 && len(result.Active) > 0:
		text = "Maintenance stays ON for %s\n"
	case result.Lifted == 0:
		text = "no maintenance was on for %s\n"
	case len(result.Active) > 0:
		text = "Not all maintenance has ended for %s\n"
	}
	c.stdoutUnlessQuiet(text, describeScope(scope, name))
}

// showEndedWindows names the windows that have ended, unless that is just the one that the user meant.
func (c *cli) showEndedWindows(result *api.Lifted, force bool) {
	if force || len(result.Ended) > 1 || len(result.Active) > 0 {
		for i := range result.Ended {
			c.stdoutUnlessQuiet("ended: %s\n", term.Printable(c.maintenanceLine(&result.Ended[i])))
		}
	}
}

func (c *cli) warnAboutRemainingWindows(result *api.Lifted) {
	for _, line := range c.maintenanceLines(slices.Concat(result.Active, result.Related)) {
		c.printNotices("still applies: " + line)
	}
}
