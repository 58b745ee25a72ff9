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
		Args:  c.noCommand,
		RunE:  c.asking(c.maintenance),
	}
	cmd.AddCommand(&cobra.Command{
		Use: "show", Short: "Show the active maintenance windows", Args: exactly(), RunE: c.asking(c.maintenance),
	}, c.maintenanceOnCommand(), c.maintenanceOffCommand())
	return cmd
}

func (c *cli) maintenance(ctx context.Context, cl *client.Client, _ []string) error {
	ask := cl.PlannedMaintenance
	if c.json() {
		ask = cl.Maintenance
	}
	windows, err := ask(ctx)
	return listed(c, windows, err, "no maintenance", c.showWindows)
}

func (c *cli) showWindows(windows []api.Window) {
	t := &table{head: []string{"SCOPE", "NAME", "SINCE", "UNTIL", "BY", "REASON"}, name: 1}
	for i := range windows {
		w := &windows[i]
		until, by := "forever", w.Actor // "lifted" would read as if it were
		if w.Until != 0 {
			until = c.when(w.Until)
		}
		if w.File {
			by = "configuration files"
		}
		t.row(cell{w.Scope, yellow}, w.Name, c.when(w.From), until, by, w.Reason)
	}
	c.show(t)
}

// scopeFlags say what a maintenance is about.
type scopeFlags struct {
	all                    bool
	groups, jobs, machines []string
	bare                   bool // without a flag all jobs are meant
}

func (s *scopeFlags) add(c *cli, cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.BoolVar(&s.all, "all", false, "all jobs")
	flags.StringArrayVar(&s.groups, "group", nil, "the jobs of groups: db,web or db*")
	flags.StringArrayVar(&s.jobs, "job", nil, "jobs: backup,vacuum or backup*")
	flags.StringArrayVarP(&s.machines, "machine", "m", nil, "machines, in all jobs: web-1,web-2 or web-*")
	c.completeFlag(cmd, "group", (*cli).groupNames)
	c.completeFlag(cmd, "job", (*cli).jobNames)
	c.completeFlag(cmd, "machine", (*cli).machineNames)
}

// scope gives the one scope that is meant, and the names in it.
func (s *scopeFlags) scope(cmd *cobra.Command) (scope, name string, err error) {
	given := 0
	for _, one := range []struct {
		flag, scope string
		names       []string
	}{
		{"all", "all", nil}, {"group", "group", s.groups}, {"job", "job", s.jobs}, {"machine", "machine", s.machines},
	} {
		if !cmd.Flags().Changed(one.flag) || one.flag == "all" && !s.all {
			continue
		}
		if one.flag != "all" && strings.Join(one.names, "") == "" {
			return "", "", usage("--%s is empty", one.flag)
		}
		scope, name = one.scope, strings.Join(one.names, ",")
		given++
	}
	if given == 0 && s.bare && !cmd.Flags().Changed("all") {
		return "all", "", nil
	}
	if given != 1 {
		wrong := "the maintenance has no scope"
		if given > 1 {
			wrong = "a maintenance can have only one scope"
		}
		return "", "", usage("%s", wrong).WithHint("give exactly one of --all, --group G, --job J, -m MACHINE")
	}
	return scope, name, nil
}

// covered names what a scope covers.
func covered(scope, name string) string {
	if scope == "all" {
		return "everything"
	}
	if strings.Contains(name, ",") {
		return scope + "s " + printable(strings.ReplaceAll(name, ",", ", "))
	}
	return scope + " " + printable(name)
}

// planFlags say when a maintenance is on.
type planFlags struct {
	from, until, length, reason string
	forever, yes                bool
}

func (c *cli) maintenanceOnCommand() *cobra.Command {
	var scope scopeFlags
	var f planFlags
	cmd := &cobra.Command{
		Use:   "on (--all|--group G|--job J|-m MACHINE) (--for 2h|--until 06:00|--forever) [--from 22:00]",
		Short: "Start or schedule maintenance; runs in progress continue",
		Long: "Start or schedule maintenance. Nothing that it covers starts; runs in progress continue.\n\n" +
			"Names can be lists (web-1,web-2) and patterns (web-*, db[1-3]). A pattern also covers names that appear later.\n" +
			"Times are in your time zone: 22:00, tomorrow 06:00, sat 22:00, 2026-12-24 22:00, 22:00 Europe/Zurich. " +
			"--from 22:00 --until 06:00 means the coming night, or the current one if it has begun.",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return usage("%q: is it a machine, a job or a group?", args[0]).WithHint("write -m %[1]s, --job %[1]s or --group %[1]s", quote(args[0]))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			what, name, err := scope.scope(cmd)
			if err != nil {
				return err
			}
			plan, err := c.plan(f)
			if err != nil {
				return err
			}
			return c.maintenanceOn(cmd, what, name, plan, f.yes)
		},
	}
	scope.add(c, cmd)
	cmd.Flags().StringVar(&f.length, "for", "", "for how long, such as 90s, 5m, 2h, 7d")
	cmd.Flags().StringVar(&f.from, "from", "", "when it begins (now)")
	cmd.Flags().StringVar(&f.until, "until", "", "when it ends")
	cmd.Flags().BoolVar(&f.forever, "forever", false, "until it is lifted")
	cmd.Flags().StringVar(&f.reason, "reason", "", "why")
	cmd.Flags().BoolVarP(&f.yes, "yes", "y", false, "do not ask")
	return cmd
}

// plan reads when a maintenance is to be on.
func (c *cli) plan(f planFlags) (client.Plan, error) {
	p := client.Plan{Reason: f.reason}
	length, err := duration("--for", f.length)
	if err != nil {
		return p, err
	}
	given := 0
	for _, is := range []bool{length > 0, f.until != "", f.forever} {
		if is {
			given++
		}
	}
	if given != 1 {
		return p, usage("the maintenance needs exactly one duration or end").WithHint("give --for 2h or --forever, or --until 06:00")
	}
	var from, until units.Moment
	zone := c.zone.at
	if f.from != "" {
		if from, err = c.moment("--from", f.from, zone); err != nil {
			return p, err
		}
		zone = cmp.Or(from.Zone(), zone) // who names a zone once means both
		p.From = from.After(c.now())
	}
	if f.until != "" {
		if until, err = c.moment("--until", f.until, zone); err != nil {
			return p, err
		}
		p.Until = until.After(c.now())
	}
	if f.from != "" && f.until != "" {
		p.From, p.Until = units.Span(from, until, c.now())
	}
	p.For = length
	if !p.From.After(c.now()) {
		p.From = time.Time{}
	}
	return p, nil
}

func (c *cli) maintenanceOn(cmd *cobra.Command, what, name string, plan client.Plan, yes bool) error {
	if what == "all" && !yes {
		if err := c.sure(cmd.Context(), "Keep all jobs from starting?"); err != nil {
			return err
		}
	}
	return c.ask(cmd.Context(), func(ctx context.Context, cl *client.Client) error {
		answer, err := cl.BeginMaintenance(ctx, what, name, plan)
		if what == "job" {
			err = missingJob(ctx, cl, name, err)
		}
		return answered(c, answer, err, func(m *api.Maintenance) { c.showBegun(what, name, m) })
	})
}

func (c *cli) showBegun(what, name string, m *api.Maintenance) {
	state, reason := "ON", ""
	if m.Planned {
		state = "PLANNED"
	}
	if m.Reason != "" {
		reason = fmt.Sprintf(" — %q", m.Reason)
	}
	c.stdoutUnlessQuiet("Maintenance %s for %s %s%s\n", state, covered(what, name), c.until(&m.Window), printable(reason))
	c.sayCovered(what, m)
}

// sayCovered tells which starts a maintenance takes away, which runs go on, and what may be a typing error.
func (c *cli) sayCovered(what string, m *api.Maintenance) {
	k := &m.Covers
	if what == "machine" && len(m.Warnings) < len(m.Windows) {
		c.stderrUnlessQuiet("covered now: %s\n", units.Count(k.Machines, "known machine"))
	}
	if len(k.Next) > 0 {
		effect := "will be skipped"
		if what == "machine" {
			effect = "will skip these machines"
		}
		next := make([]string, min(len(k.Next), 3))
		for i := range next {
			next[i] = k.Next[i].Job + " " + c.clock(k.Next[i].At)
		}
		c.stderrUnlessQuiet("starts of %s %s, first: %s\n", units.Count(k.Jobs, "job"), effect, printable(strings.Join(next, ", ")))
	}
	switch ids := printable(strings.Join(k.RunIDs[:min(len(k.RunIDs), 3)], ", ")); {
	case k.Runs == 1:
		c.stderrUnlessQuiet("1 run in progress continues: %s\n", ids)
	case k.Runs > 1:
		c.stderrUnlessQuiet("%d runs in progress continue: %s\n", k.Runs, ids)
	}
	if k.Waiting > 0 {
		c.stderrUnlessQuiet("%s will be dropped, unless the maintenance ends first\n",
			units.Count(k.Waiting, "waiting run"))
	}
	for _, w := range m.Warnings {
		c.stderr("%s %s\n", c.paint(yellow, "!"), printable(w))
	}
}

func (c *cli) maintenanceOffCommand() *cobra.Command {
	scope := scopeFlags{bare: true}
	cmd := &cobra.Command{
		Use:   "off [--all|--group G|--job J|-m MACHINE]",
		Short: "End a maintenance; without flags, the one for all jobs",
		Args:  exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			what, name, err := scope.scope(cmd)
			if err != nil {
				return err
			}
			return c.ask(cmd.Context(), func(ctx context.Context, cl *client.Client) error {
				answer, err := cl.MaintenanceOff(ctx, what, name)
				return answered(c, answer, err, func(l *api.Lifted) {
					c.showLifted(what, name, l)
					c.sayRest(ctx, cl, what, l.Active)
				})
			})
		},
	}
	scope.add(c, cmd)
	return cmd
}

func (c *cli) showLifted(what, name string, l *api.Lifted) {
	text := "Maintenance OFF for %s\n"
	switch {
	case l.Lifted == 0 && len(l.Active) > 0:
		text = "Maintenance stays ON for %s\n"
	case l.Lifted == 0:
		text = "no maintenance was on for %s\n"
	}
	c.stdoutUnlessQuiet(text, covered(what, name))
}

// sayRest tells what still holds: of the same scope, and after that of all jobs any other.
func (c *cli) sayRest(ctx context.Context, cl *client.Client, what string, rest []api.Window) {
	if what == "all" {
		if all, err := cl.Maintenance(ctx); err == nil { // else the maintenance is off all the same
			rest = all.Items
		}
	}
	for _, line := range c.windowLines(rest) {
		c.stderr("%s still applies: %s\n", c.paint(yellow, "!"), printable(line))
	}
}
