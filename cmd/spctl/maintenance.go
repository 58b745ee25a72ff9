package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) maintenanceCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "maintenance",
		Short: "Show, start and end maintenance, which keeps jobs from starting",
		Args:  c.rejectUnknownCommand,
		RunE:  c.clientRunE(c.listMaintenance),
	}
	cmd.AddCommand(&cobra.Command{
		Use:   "show",
		Short: "Show the active maintenance windows",
		Args:  exactArgs(),
		RunE:  c.clientRunE(c.listMaintenance),
	}, c.maintenanceOnCommand(), c.maintenanceOffCommand())
	return cmd
}

func (c *cli) listMaintenance(ctx context.Context, cl *client.Client, _ []string) error {
	list := cl.PlannedMaintenance
	if c.wantsJSONOrYAML() {
		list = cl.Maintenance
	}
	windows, err := list(ctx)
	return printList(c, windows, err, "no maintenance", c.showMaintenanceWindows)
}

func (c *cli) showMaintenanceWindows(windows []api.Window) {
	t := &table{header: []string{"SCOPE", "NAME", "SINCE", "UNTIL", "BY", "REASON"}, nameColumn: 1}
	for i := range windows {
		w := &windows[i]
		// Say "forever", because "lifted" would read as if the window had already ended.
		until, by := "forever", w.Actor
		if w.Until != 0 {
			until = c.relativeTime(w.Until)
		}
		if w.File {
			by = "configuration files"
		}
		t.addRow(cell{w.Scope, yellow}, w.Name, c.relativeTime(w.From), until, by, w.Reason)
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
	c.completeFlag(cmd, "group", (*cli).groupNames)
	c.completeFlag(cmd, "job", (*cli).jobNames)
	c.completeFlag(cmd, "machine", (*cli).machineNames)
}

// parse returns the selected scope and its comma-separated names. It returns an error unless exactly one scope is
// selected.
func (s *maintenanceScopeFlags) parse(cmd *cobra.Command) (scope, name string, err error) {
	given := 0
	for _, option := range []struct {
		flag, scope string
		names       []string
	}{
		{"all", "all", nil}, {"group", "group", s.groups}, {"job", "job", s.jobs}, {"machine", "machine", s.machines},
	} {
		if !cmd.Flags().Changed(option.flag) || (option.flag == "all" && !s.all) {
			continue
		}
		if option.flag != "all" && strings.Join(option.names, "") == "" {
			return "", "", usageErrorf("--%s is empty", option.flag)
		}
		scope, name = option.scope, strings.Join(option.names, ",")
		given++
	}
	if given == 0 && s.defaultAll && !cmd.Flags().Changed("all") {
		return "all", "", nil
	}
	if given != 1 {
		message := "the maintenance has no scope"
		if given > 1 {
			message = "a maintenance can have only one scope"
		}
		return "", "", usageErrorf("%s", message).WithHint("give exactly one of --all, --group G, --job J, -m MACHINE")
	}
	return scope, name, nil
}

// describeScope describes what a maintenance window covers, such as "group db" or "everything".
func describeScope(scope, name string) string {
	if scope == "all" {
		return "everything"
	}
	if strings.Contains(name, ",") {
		return scope + "s " + printable(strings.ReplaceAll(name, ",", ", "))
	}
	return scope + " " + printable(name)
}

// maintenanceOnFlags holds the flags of spctl maintenance on, other than the scope.
type maintenanceOnFlags struct {
	from, until, duration, reason string
	forever, yes                  bool
}

func (c *cli) maintenanceOnCommand() *cobra.Command {
	var scopes maintenanceScopeFlags
	var f maintenanceOnFlags
	cmd := &cobra.Command{
		Use:   "on (--all|--group G|--job J|-m MACHINE) (--for 2h|--until 06:00|--forever) [--from 22:00]",
		Short: "Start or schedule maintenance; runs in progress continue",
		Long: "Start or schedule maintenance. Nothing that it covers starts; runs in progress continue.\n\n" +
			"Names can be lists (web-1,web-2) and patterns (web-*, db[1-3]). " +
			"A pattern also covers names that appear later.\n" +
			"Times are in your time zone: 22:00, tomorrow 06:00, sat 22:00, 2026-12-24 22:00, 22:00 Europe/Zurich. " +
			"--from 22:00 --until 06:00 means the coming night, or the current one if it has begun.",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return usageErrorf("%q: is it a machine, a job or a group?", args[0]).
					WithHint("write -m %[1]s, --job %[1]s or --group %[1]s", shellQuote(args[0]))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			scopeKind, name, err := scopes.parse(cmd)
			if err != nil {
				return err
			}
			plan, err := c.parseMaintenancePlan(f)
			if err != nil {
				return err
			}
			return c.beginMaintenance(cmd, scopeKind, name, plan, f.yes)
		},
	}
	scopes.register(c, cmd)
	cmd.Flags().StringVar(&f.duration, "for", "", "for how long, such as 90s, 5m, 2h, 7d")
	cmd.Flags().StringVar(&f.from, "from", "", "when it begins (now)")
	cmd.Flags().StringVar(&f.until, "until", "", "when it ends")
	cmd.Flags().BoolVar(&f.forever, "forever", false, "with no end time")
	cmd.Flags().StringVar(&f.reason, "reason", "", "why")
	cmd.Flags().BoolVarP(&f.yes, "yes", "y", false, "do not ask")
	return cmd
}

// parseMaintenancePlan returns the start, end and reason of a maintenance window from its flags.
func (c *cli) parseMaintenancePlan(f maintenanceOnFlags) (client.Plan, error) {
	plan := client.Plan{Reason: f.reason}
	duration, err := parseDurationFlag("--for", f.duration)
	if err != nil {
		return plan, err
	}
	given := 0
	for _, set := range []bool{duration > 0, f.until != "", f.forever} {
		if set {
			given++
		}
	}
	if given != 1 {
		return plan, usageErrorf("the maintenance needs exactly one duration or end").
			WithHint("give --for 2h or --forever, or --until 06:00")
	}
	var from, until units.TimeSpec
	zone := c.zone.location
	if f.from != "" {
		if from, err = c.parseTimeFlag("--from", f.from, zone); err != nil {
			return plan, err
		}
		zone = cmp.Or(from.Zone(), zone) // a zone given in --from also applies to --until
		plan.From = from.NextAfter(c.now())
	}
	if f.until != "" {
		if until, err = c.parseTimeFlag("--until", f.until, zone); err != nil {
			return plan, err
		}
		plan.Until = until.NextAfter(c.now())
	}
	if f.from != "" && f.until != "" {
		plan.From, plan.Until = units.ResolveRange(from, until, c.now())
	}
	plan.For = duration
	if !plan.From.After(c.now()) {
		plan.From = time.Time{}
	}
	return plan, nil
}

func (c *cli) beginMaintenance(cmd *cobra.Command, scope, name string, plan client.Plan, yes bool) error {
	if scope == "all" && !yes {
		if err := c.confirm(cmd.Context(), "Keep all jobs from starting?"); err != nil {
			return err
		}
	}
	return c.withClient(cmd.Context(), func(ctx context.Context, cl *client.Client) error {
		resp, err := cl.BeginMaintenance(ctx, scope, name, plan)
		if scope == "job" {
			err = withJobHint(ctx, cl, name, err)
		}
		return printResponse(c, resp, err, func(m *api.Maintenance) { c.showMaintenanceBegun(scope, name, m) })
	})
}

func (c *cli) showMaintenanceBegun(scope, name string, m *api.Maintenance) {
	state, reason := "ON", ""
	if m.Planned {
		state = "PLANNED"
	}
	if m.Reason != "" {
		reason = fmt.Sprintf(" — %q", m.Reason)
	}
	c.stdoutUnlessQuiet("Maintenance %s for %s %s%s\n",
		state, describeScope(scope, name), c.maintenancePeriodText(&m.Window), printable(reason))
	c.printMaintenanceImpact(scope, m)
}

// printMaintenanceImpact prints which scheduled starts will be skipped because of a maintenance window, and which runs
// continue. It also prints the node's warnings about names that may be mistyped.
func (c *cli) printMaintenanceImpact(scope string, m *api.Maintenance) {
	covers := &m.Covers
	if scope == "machine" && len(m.Warnings) < len(m.Windows) {
		c.stderrUnlessQuiet("covered now: %s\n", units.FormatCount(covers.Machines, "known machine"))
	}
	if len(covers.Next) > 0 {
		effect := "will be skipped"
		if scope == "machine" {
			effect = "will skip these machines"
		}
		next := make([]string, min(len(covers.Next), 3))
		for i := range next {
			next[i] = covers.Next[i].Job + " " + c.formatShortTime(covers.Next[i].At)
		}
		c.stderrUnlessQuiet("starts of %s %s, first: %s\n",
			units.FormatCount(covers.Jobs, "job"), effect, printable(strings.Join(next, ", ")))
	}
	ids := printable(strings.Join(covers.RunIDs[:min(len(covers.RunIDs), 3)], ", "))
	switch {
	case covers.Runs == 1:
		c.stderrUnlessQuiet("1 run in progress continues: %s\n", ids)
	case covers.Runs > 1:
		c.stderrUnlessQuiet("%d runs in progress continue: %s\n", covers.Runs, ids)
	}
	if covers.Waiting > 0 {
		c.stderrUnlessQuiet("%s will be dropped, unless the maintenance ends first\n",
			units.FormatCount(covers.Waiting, "waiting run"))
	}
	for _, w := range m.Warnings {
		c.stderr("%s %s\n", c.colorize(yellow, "!"), printable(w))
	}
}

func (c *cli) maintenanceOffCommand() *cobra.Command {
	scopes := maintenanceScopeFlags{defaultAll: true}
	cmd := &cobra.Command{
		Use:   "off [--all|--group G|--job J|-m MACHINE]",
		Short: "End a maintenance; without flags, the one for all jobs",
		Args:  exactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			scopeKind, name, err := scopes.parse(cmd)
			if err != nil {
				return err
			}
			return c.withClient(cmd.Context(), func(ctx context.Context, cl *client.Client) error {
				resp, err := cl.MaintenanceOff(ctx, scopeKind, name)
				return printResponse(c, resp, err, func(l *api.Lifted) {
					c.showMaintenanceEnded(scopeKind, name, l)
					c.printRemainingMaintenance(ctx, cl, scopeKind, l.Active)
				})
			})
		},
	}
	scopes.register(c, cmd)
	return cmd
}

func (c *cli) showMaintenanceEnded(scope, name string, ended *api.Lifted) {
	text := "Maintenance OFF for %s\n"
	switch {
	case ended.Lifted == 0 && len(ended.Active) > 0:
		text = "Maintenance stays ON for %s\n"
	case ended.Lifted == 0:
		text = "no maintenance was on for %s\n"
	}
	c.stdoutUnlessQuiet(text, describeScope(scope, name))
}

// printRemainingMaintenance prints the maintenance windows that still apply after the user has ended one. If the ended
// window had the scope "all", it fetches and prints every window in the cluster.
func (c *cli) printRemainingMaintenance(ctx context.Context, cl *client.Client, scope string, remaining []api.Window) {
	if scope == "all" {
		if all, err := cl.Maintenance(ctx); err == nil { // ignore errors, because the window has already ended
			remaining = all.Items
		}
	}
	for _, line := range c.maintenanceLines(remaining) {
		c.stderr("%s still applies: %s\n", c.colorize(yellow, "!"), printable(line))
	}
}
