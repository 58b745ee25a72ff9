package main

import (
	"context"
	"maps"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/model"
)

// maxHandoverRows limits each list of what is stopped or planned. It doesn't apply with -o wide.
const maxHandoverRows = 12

// fetchHandover adds the current pauses, maintenance and planned starts to the report. If a group is given, it leaves
// out those of other groups and their jobs.
func (p *periodReport) fetchHandover(ctx context.Context, cl *client.Client, group string) error {
	query := buildQuery(map[string]string{"group": group})
	starts, err := cl.PlannedStarts(ctx, query)
	if err != nil {
		return err
	}
	p.PlannedStarts = starts.Items
	windows, err := cl.MaintenanceAndPauses(ctx)
	p.Maintenance = windows.Items
	if err != nil || group == "" {
		return err
	}

	jobs, err := fetchJobNames(ctx, cl, query)
	names := map[string][]string{"group": {group}, "job": slices.Collect(maps.Keys(jobs))}
	p.Maintenance = slices.DeleteFunc(p.Maintenance, func(w api.Window) bool {
		covers := func(name string) bool { return name == w.Name || model.MatchPattern(w.Name, name) }
		return (w.Scope == "group" || w.Scope == "job") && !slices.ContainsFunc(names[w.Scope], covers)
	})
	return err
}

// showHandover prints what the next shift must know: what is stopped, and what is planned.
func (c *cli) showHandover(report *periodReport) {
	pauses := slices.DeleteFunc(slices.Clone(report.Maintenance), func(w api.Window) bool { return !w.Pause })
	maintenance := slices.DeleteFunc(report.Maintenance, func(w api.Window) bool { return w.Pause })
	showReportList(c, "Paused", pauses, c.showMaintenanceWindows)
	showReportList(c, "Maintenance", maintenance, c.showMaintenanceWindows)
	showReportList(c, "Planned starts", report.PlannedStarts, c.showPlannedStarts)
}

func showReportList[T any](c *cli, heading string, items []T, show func([]T)) {
	if len(items) == 0 || c.format == formatName {
		return
	}
	shown := len(items)
	if c.format != formatWide {
		shown = min(shown, maxHandoverRows)
	}
	c.stdoutUnlessQuiet("\n%s\n", heading)
	show(items[:shown])
	if shown < len(items) {
		c.stdoutUnlessQuiet("and %d more; -o wide shows all\n", len(items)-shown)
	}
}
