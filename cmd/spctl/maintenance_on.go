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
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/text/units"
)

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
		Long: "Start or schedule maintenance. Nothing that it covers starts; runs in progress continue. " +
			"A run with reboot stops before its next batch or reboot, unless only machines are covered.\n\n" +
			"Names can be lists (web-1,web-2) and patterns (web-*, db[1-3]). " +
			"A pattern also covers names that appear later. " +
			"A maintenance that starts now replaces your own active one of the same name, and nobody else's.\n" +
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
			scope, name, err := scopes.parse(cmd)
			if err != nil {
				return err
			}
			plan, err := c.parseMaintenancePlan(f)
			if err != nil {
				return err
			}
			return c.beginMaintenance(cmd, scope, name, plan, f.yes)
		},
	}

	scopes.register(c, cmd)
	cmd.Flags().StringVar(&f.duration, "for", "", "for how long, such as 90s, 5m, 2h, 7d")
	cmd.Flags().StringVar(&f.from, "from", "", "when it begins (now)")
	cmd.Flags().StringVar(&f.until, "until", "", "when it ends")
	cmd.Flags().BoolVar(&f.forever, "forever", false, "with no end time")
	cmd.Flags().StringVar(&f.reason, "reason", "", "why")
	addYesFlag(cmd, &f.yes)
	return cmd
}

// parseMaintenancePlan returns the start, end and reason of a maintenance window from its flags.
func (c *cli) parseMaintenancePlan(f maintenanceOnFlags) (client.MaintenancePlan, error) {
	plan := client.MaintenancePlan{Reason: f.reason}
	duration, err := parseDurationFlag("--for", f.duration)
	if err != nil {
		return plan, err
	}

	// Exactly one flag must say when the window ends.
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

	// On its own, a time such as 22:00 means its next occurrence.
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

	// Together, the two times can also mean a period that has already begun, such as the current night.
	if f.from != "" && f.until != "" {
		plan.From, plan.Until = units.ResolveRange(from, until, c.now())
	}

	plan.For = duration
	if !plan.From.After(c.now()) {
		plan.From = time.Time{} // begin immediately
	}
	return plan, nil
}

// beginMaintenance creates the maintenance window and prints its effects. scope is "all", "group", "job" or "machine",
// and name selects what it covers within that scope. yes skips the confirmation.
func (c *cli) beginMaintenance(cmd *cobra.Command, scope, name string, plan client.MaintenancePlan, yes bool) error {
	if scope == "all" && !yes {
		if err := c.confirm(cmd.Context(), "Keep all jobs from starting?"); err != nil {
			return err
		}
	}
	return c.withClient(cmd.Context(), func(ctx context.Context, cl *client.Client) error {
		resp, err := cl.BeginMaintenance(ctx, scope, name, plan)
		if scope == "job" {
			err = explainJobNotFound(ctx, cl, name, err)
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
		state, describeScope(scope, name), c.maintenancePeriodText(&m.Window), term.Printable(reason))
	c.warnAboutShortened("maintenance", m.Shortened)
	c.printMaintenanceImpact(scope, m)
}

// warnAboutShortened names the windows that now end sooner. Several people can be one owner, for example as root.
func (c *cli) warnAboutShortened(kind string, shortened []api.Window) {
	for i := range shortened {
		old := &shortened[i]
		origin := term.JoinNonEmpty(": ", old.Actor+" had set "+c.maintenancePeriodText(old), old.Reason)
		c.printNotices("this shortens the " + kind + " for " + describeScope(old.Scope, old.Name) + ", which " + origin)
	}
}

// printMaintenanceImpact tells the user what a new maintenance window does: which scheduled starts it skips, and which
// runs continue. It also warns about names that match nothing.
func (c *cli) printMaintenanceImpact(scope string, m *api.Maintenance) {
	const maxExamples = 3
	covers := &m.Covers

	// The node creates one window per name, and warns about each name that matches nothing.
	someNameMatches := len(m.Warnings) < len(m.Windows)
	if scope == "machine" && someNameMatches {
		c.stderrUnlessQuiet("covered now: %s\n", units.FormatCount(covers.Machines, "known machine"))
	}

	if len(covers.Next) > 0 { // the window affects upcoming starts
		effect := "will be skipped"
		if scope == "machine" {
			effect = "will skip these machines"
		}
		next := make([]string, min(len(covers.Next), maxExamples))
		for i := range next {
			next[i] = covers.Next[i].Job + " " + c.formatShortTime(covers.Next[i].At)
		}
		c.stderrUnlessQuiet("starts of %s %s, first: %s\n",
			units.FormatCount(covers.Jobs, "job"), effect, term.Printable(strings.Join(next, ", ")))
	}

	ids := term.Printable(units.JoinNames(covers.RunIDs, covers.Runs, maxExamples))
	switch {
	case covers.Runs == 1:
		c.stderrUnlessQuiet("1 run in progress continues: %s\n", ids)
	case covers.Runs > 1:
		c.stderrUnlessQuiet("%d runs in progress continue: %s\n", covers.Runs, ids)
	}
	for _, id := range covers.Stopping {
		c.stderrUnlessQuiet("%s will begin no further batch or reboot during the maintenance\n", term.Printable(id))
	}
	if covers.Waiting > 0 {
		c.stderrUnlessQuiet("%s will be dropped, unless the maintenance ends first\n",
			units.FormatCount(covers.Waiting, "waiting run"))
	}

	c.printNotices(m.Warnings...)
}
