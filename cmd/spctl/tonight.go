package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/text/units"
)

func (c *cli) tonightCommand() *cobra.Command {
	var group string
	cmd := &cobra.Command{
		Use:     "tonight [TEXT]",
		Aliases: []string{"next"},
		Short:   "List the starts of the next 24 hours, and their collisions",
		Long: "List the starts of the next 24 hours, and their collisions. This assumes that every run succeeds and " +
			"takes as long as its job's recent runs. TEXT selects jobs as in spctl jobs.",
		Args: argsInRange(0, "TEXT"),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
			resp, err := cl.Plan(ctx, buildQuery(map[string]string{"q": firstArgOr(args, ""), "group": group}))
			return printResponse(c, resp, err, func(plan *api.Plan) {
				c.showUpcomingStarts(plan)
				c.warnAboutInvalidConfig(ctx, cl, anyJob)
			})
		}),
	}
	c.addGroupFlag(cmd, &group)
	return cmd
}

// showUpcomingStarts prints a forecast of the next starts, followed by the collisions between them.
func (c *cli) showUpcomingStarts(plan *api.Plan) {
	c.printFilterNotes(plan.Notes)
	t := &term.Table{Header: []string{"JOB", "NEXT", "TAKES", "MACHINES", "NOTE"}, EndsWithRemarks: true}
	AddRow := func(p *api.Planned, usualMillis int64, note string) {
		var takes, machines string
		if usualMillis > 0 {
			takes = formatDuration(time.Duration(usualMillis) * time.Millisecond)
		}
		if p.Machines > 0 {
			machines = fmt.Sprint(p.Machines)
		}
		t.AddRow(p.Job, c.formatMinute(p.At), takes, machines, note)
	}

	// A job that starts very often gets a single row.
	omitted := plan.FrequentCount - len(plan.Frequent)
	for i := range plan.Frequent {
		job := &plan.Frequent[i]
		note := "repeats " + job.ScheduleWords // the schedule in English
		if maintenance := job.MaintenanceText(); maintenance != "" {
			note += " · first start " + maintenance
		}
		AddRow(&job.Planned, job.UsualMillis, note)
	}

	// The other jobs get one row per start. The node may list only some of an hour's starts.
	for _, hour := range plan.Hours {
		omitted += hour.Starts + hour.Skipped - len(hour.Listed)
		for i := range hour.Listed {
			start := &hour.Listed[i]
			AddRow(&start.Planned, start.UsualMillis, describeExpectedStart(start))
		}
	}

	if t.Len() == 0 {
		c.stderrUnlessQuiet("no matching job starts before %s\n", c.formatTime(plan.To))
		return
	}
	c.printTable(t)
	if omitted > 0 || plan.Incomplete {
		c.stderr("there are too many starts to list them all; choose a --group\n")
	}
	c.showScheduleCollisions(plan)
}

// describeExpectedStart returns the note for an upcoming start: what triggers it, and what may prevent it.
func describeExpectedStart(start *api.PlannedStart) string {
	var skipped, after, planned, retry string
	if start.Skipped != "" {
		skipped = cmp.Or(start.BlockedText(), "will be skipped ("+start.Skipped+")")
	}
	if start.After != "" {
		after = "after " + start.After
	}
	if start.PlannedStart != nil { // this field is set only if a user requested the start
		planned = "planned by " + start.PlannedStart.Actor
	}
	if start.RetryOf != "" {
		retry = "retry of the failed run " + start.RetryOf
	}
	return term.JoinNonEmpty(" · ", skipped, start.MaintenanceText(), after, planned, retry)
}

// showScheduleCollisions prints the upcoming starts that will get in each other's way, for example because they need
// the same machines.
func (c *cli) showScheduleCollisions(plan *api.Plan) {
	if len(plan.Collisions) == 0 {
		return
	}
	c.stdoutUnlessQuiet("\n%s\n", units.FormatCount(plan.CollisionCount, "collision"))
	t := &term.Table{Header: []string{"JOBS", "TIME", "PROBLEM"}, NameColumn: term.NoNameColumn, EndsWithRemarks: true}
	for i := range plan.Collisions {
		collision := &plan.Collisions[i]
		t.AddRow(joinNamesTruncated(collision.Jobs, collision.JobCount), c.formatMinute(collision.At),
			describeCollision(collision))
	}
	c.printTable(t)
}

func describeCollision(collision *api.Collision) string {
	switch collision.Kind {
	case api.CollisionOverrun:
		return "the previous run will still be in progress"
	case api.CollisionResource:
		return fmt.Sprintf("they need %d slots of %s, which has %d",
			collision.Needed, collision.Resource, collision.Slots)
	default:
		return "they share " + joinNamesTruncated(collision.Machines, collision.MachineCount)
	}
}
