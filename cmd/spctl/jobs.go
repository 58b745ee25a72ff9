package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/cronexpr"
	"github.com/syscollective/saltpeter/internal/suggest"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) jobsCommand() *cobra.Command {
	var group string
	cmd := &cobra.Command{
		Use:   "jobs [TEXT]",
		Short: "List the active jobs, or those with TEXT in their names; show, targets, explain, skips, pause, resume, known",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 { // what more is given belongs to a command
				return c.noCommand(cmd, args)
			}
			return between(0, "TEXT")(cmd, args)
		},
	}
	cmd.RunE = c.asking(func(ctx context.Context, cl *client.Client, args []string) error {
		query, which := queryOf(map[string]string{"group": group}), "no job"
		if group != "" {
			which += " of group " + group
		}
		jobs, err := jobsNamed(ctx, cl, query, args)
		if err != nil {
			return err
		}
		if len(args) == 1 && len(jobs.Items) == 0 { // perhaps it is a command, misspelt
			return saltpeter.Errorf(saltpeter.CodeNotFound, "%s has %q in its name", which, args[0]).
				WithHint("%s", meant(suggest.Nearest(args[0], append(commandNames(cmd), allJobs(ctx, cl)...)), "see: spctl jobs, spctl jobs --help"))
		}
		return listed(c, jobs, nil, "no jobs", func(jobs []api.Job) {
			c.showJobs(jobs)
			c.sayHeld(ctx, cl, jobs)
		})
	})
	cmd.Flags().StringVar(&group, "group", "", "only the jobs of this group")
	c.completeFlag(cmd, "group", (*cli).groupNames)
	cmd.AddCommand(c.jobsShowCommand(), c.skipsCommand(), c.targetsCommand(), c.explainCommand(), c.pauseCommand(), c.resumeCommand(), c.knownCommand())
	return cmd
}

// jobsNamed lists jobs, with a text only those that have it in their names.
func jobsNamed(ctx context.Context, cl *client.Client, query url.Values, text []string) (client.List[api.Job], error) {
	if len(text) == 0 {
		return cl.Jobs(ctx, query, 0)
	}
	asked := maps.Clone(query)
	asked.Set("name", text[0])
	jobs, err := cl.Jobs(ctx, asked, 0)
	if e, ok := errors.AsType[*saltpeter.Error](err); !ok || e.Code != saltpeter.CodeInvalid {
		return jobs, err
	}
	all, err := cl.Jobs(ctx, query, 0) // of an older node, which does not know the parameter
	return all.Where(func(j *api.Job) bool { return api.HasText(j.Name, text[0]) }), err
}

func (c *cli) showJobs(jobs []api.Job) {
	t := &table{head: []string{"JOB", "GROUP", "SCHEDULE", "LAST", "TOOK", "RESULT", "NEXT", "TARGETS", "COMMAND"}, more: 2}
	for i := range jobs {
		j := &jobs[i]
		last, span, result := "-", "-", cell{"-", plain}
		if r := j.LastRun; r != nil {
			last, span, result = c.when(r.Claimed), c.span(r.Claimed, r.Ended), c.result(r)
		}
		if r := j.LastRun; len(j.FailsOn) > 0 && r != nil && j.LastEnd != nil && (r.ID != j.LastEnd.ID || r.State == saltpeter.RunKilled.String()) {
			result = cell{result.text + ", failed on " + someNames(j.FailsOn), red}
		}
		t.row(j.Name, j.Group, j.Schedule.Words, last, span, result, c.next(j), targetsLine(j), j.Command)
	}
	c.show(t)
}

// next tells when a job is due, or why it is not.
func (c *cli) next(j *api.Job) cell {
	switch {
	case j.Paused != nil && j.Paused.Active:
		return cell{"paused", yellow}
	case j.Never && j.After+j.AfterFailure+strings.Join(j.AfterAll, "") != "":
		return cell{j.Schedule.Words, plain}
	case j.Never:
		return cell{"never", yellow}
	default:
		return cell{c.when(j.Next), plain}
	}
}

// sayHeld tells of the maintenances that keep jobs from starting when they are due next.
func (c *cli) sayHeld(ctx context.Context, cl *client.Client, jobs []api.Job) {
	all, err := cl.Maintenance(ctx)
	if err != nil {
		return // the jobs are shown; this was only a remark
	}
	for i := range all.Items {
		w := &all.Items[i]
		if slices.ContainsFunc(jobs, func(j api.Job) bool { return holds(w, &j) }) {
			c.stderr("%s %s\n", c.paint(yellow, "!"), printable(c.windowLine(w)))
		}
	}
}

// holds reports whether a maintenance keeps a job from starting on any machine.
func holds(w *api.Window, j *api.Job) bool {
	return w.Scope == "all" || w.Scope == "group" && w.Name == j.Group || w.Scope == "job" && w.Name == j.Name
}

// result tells a run's state in one word, with the machines that are ok out of those that count.
func (c *cli) result(r *api.Run) cell {
	var color string
	switch r.State {
	case "ok":
		color = green
	case "running", "claimed":
		color = blue
	default:
		color = red
	}
	return cell{r.State + okOf(r), color}
}

func okOf(r *api.Run) string {
	if r.Counts["total"] == 0 {
		return ""
	}
	return fmt.Sprintf(" %d/%d", r.Counts["ok"], r.Counts["total"]-r.Counts["maintenance"]-r.Counts["overlap"]-r.Counts["unmatched"]-r.Counts["ignored"])
}

func (c *cli) jobsShowCommand() *cobra.Command {
	return c.completing(&cobra.Command{
		Use:   "show JOB",
		Short: "Show one job: definition, schedule, last run, last success and usual duration",
		Args:  exactly("JOB"),
		RunE: c.asking(func(ctx context.Context, cl *client.Client, args []string) error {
			answer, err := cl.Job(ctx, args[0])
			return answered(c, answer, missingJob(ctx, cl, args[0], err), func(j *api.Job) {
				detail, _ := cl.JobDetail(ctx, j.Name) // without it, only the trend is missing
				c.showJob(j, detail.Value.Trend)
				c.sayHeld(ctx, cl, []api.Job{*j})
			})
		}),
	}, (*cli).jobNames)
}

func (c *cli) showJob(j *api.Job, trend *api.Trend) {
	lastOK, takes := c.trendLines(trend)
	last := "-"
	if j.LastRun != nil {
		last = j.LastRun.ID + " " + c.result(j.LastRun).text + " " + c.when(j.LastRun.Claimed)
	}
	next := c.next(j).text
	if j.Paused != nil && j.Paused.Active {
		next += " " + c.background(j.Paused)
	}
	timeout := "none"
	if j.Timeout > 0 {
		timeout = units.ShowDuration(time.Duration(j.Timeout * float64(time.Second)))
	}
	retry := ""
	if r := j.Retry; r != nil {
		retry = fmt.Sprintf("%s where it failed, %s later", timesOf(r.Times), units.ShowDuration(time.Duration(r.Delay*float64(time.Second))))
		if r.Lost {
			retry += "; also where it may still be running"
		}
	}
	heartbeat := ""
	if j.HeartbeatURL != "" {
		heartbeat = api.Masked(j.HeartbeatURL) + " after each success"
	}
	c.sheet([][2]string{
		{"Job", j.Name}, {"Group", j.Group},
		{"Schedule", scheduleText(&j.Schedule)},
		{"Next", next}, {"Missing", missingLine(j)},
		{"Targets", targetsLine(j)},
		{"Command", j.Command}, {"Parameters", parametersLine(j)}, {"Secrets", strings.Join(slices.Sorted(maps.Keys(j.Secrets)), ", ")},
		{"Uses", strings.Join(j.Uses, ", ")}, {"Waits", waitsLine(j)}, {"User", j.User}, {"Cwd", j.Cwd}, {"Timeout", timeout}, {"Retry", retry},
		{"Limits", formatLimits(j.Limits)},
		{"Notify", notifyLine(j)}, {"Heartbeat", heartbeat}, {"Last", last}, {"Last ok", lastOK}, {"Takes", takes},
		{"Fails on", someNames(j.FailsOn)}, {"Skipped", fmt.Sprint(j.Skipped)}, {"Source", j.Source},
		{"Revision", fmt.Sprintf("%d · digest %s", j.Revision, j.Digest)},
	})
}

// scheduleText tells when a job is due, in words and as the scheduler reads it.
func scheduleText(s *api.Schedule) string {
	if s.Words == cronexpr.Never || s.Written == cronexpr.Never { // Expr is only a placeholder
		return s.Words
	}
	return s.Words + " · " + s.Expr + " · " + s.Timezone + " · days: " + s.DayMatch
}

// missingLine says which jobs of an after list must still succeed. It is empty for other jobs.
func missingLine(j *api.Job) string {
	if len(j.AfterMissing) == 0 {
		return ""
	}
	line := "a success of " + strings.Join(j.AfterMissing, " and ")
	done := slices.DeleteFunc(slices.Clone(j.AfterAll), func(name string) bool {
		return slices.Contains(j.AfterMissing, name)
	})
	if len(done) > 0 {
		line += " (already succeeded: " + strings.Join(done, ", ") + ")"
	}
	return line
}

// parametersLine names what a manual start may set, with defaults.
func parametersLine(j *api.Job) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(j.Parameters)) {
		if value, ok := j.Env[name]; ok {
			name += "=" + value
		}
		parts = append(parts, name)
	}
	return strings.Join(parts, ", ")
}

// waitsLine tells what becomes of starts that have to wait.
func waitsLine(j *api.Job) string {
	var parts []string
	switch j.Overlap {
	case saltpeter.QueueWait:
		parts = append(parts, "for the previous run to finish")
	case saltpeter.QueueReplace:
		parts = append(parts, "for the previous run to be killed")
	}
	if j.StartWithin > 0 {
		parts = append(parts, "at most "+units.ShowDuration(time.Duration(j.StartWithin*float64(time.Second))))
	}
	return strings.Join(parts, ", ")
}

func timesOf(n int) string {
	if n == 1 {
		return "once"
	}
	return fmt.Sprintf("up to %d times", n)
}

// notifyLine tells who hears of a job's failures.
func notifyLine(j *api.Job) string {
	line := strings.Join(j.Notify, ", ")
	if j.NotifyAfter > 0 {
		line += fmt.Sprintf(" · after %s in a row", units.Count(j.NotifyAfter, "failure"))
	}
	if j.FinishWithin > 0 {
		line += " · if it is not done within " + units.ShowDuration(time.Duration(j.FinishWithin*float64(time.Second)))
	}
	return line
}

// targetsLine tells which machines a job runs on, how many of them, and how many at a time.
func targetsLine(j *api.Job) string {
	line := j.TargetType + ": " + strings.Join(j.Targets, ", ")
	if j.NumberOfTargets > 0 {
		line += fmt.Sprintf(" · %d of them", j.NumberOfTargets)
	}
	if j.Batch != "" {
		line += " · " + j.Batch + " at a time"
	}
	if j.Splay > 0 {
		line += " · spread over " + units.ShowDuration(time.Duration(j.Splay*float64(time.Second)))
	}
	if j.StopAfter != "" {
		line += " · stops after failures: " + j.StopAfter
	}
	if j.Overlap != "" {
		line += " · overlap: " + j.Overlap
	}
	if j.Unreachable != "" {
		line += " · unreachable: " + j.Unreachable
	}
	if j.Success != "" {
		line += " · success: " + j.Success
	}
	return line
}

// sheet writes names and values under each other; what is empty is left out.
func (c *cli) sheet(lines [][2]string) {
	for _, l := range lines {
		if l[1] == "" {
			continue
		}
		c.stdout("%s %s\n", c.paint(faint, fmt.Sprintf("%-10s", l[0])), printable(l[1]))
	}
}
