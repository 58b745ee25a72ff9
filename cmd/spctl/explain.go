package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/cronexpr"
	"github.com/syscollective/saltpeter/internal/units"
)

// maxExplainedTicks is the largest number of scheduled times that spctl jobs explain lists.
const maxExplainedTicks = 1000

// explainFlags holds the flags of spctl jobs explain.
type explainFlags struct {
	cronexpr.ScheduleText
	after    string
	job      string
	filesDir string // directory with configuration files that are not active yet
	count    int
	hasExpr  bool // --expr was given

	triggers []string // results of other jobs that start the explained job
}

func (c *cli) explainCommand() *cobra.Command {
	var f explainFlags
	cmd := &cobra.Command{
		Use:   "explain --expr EXPR|--job JOB",
		Short: "Show when a job or a schedule is due; a schedule needs no node",
		Long: "Show when a schedule is due. EXPR has 5 fields (min hour dom mon dow), 6 (seconds first) or 7 (sec " +
			"min hour dom mon dow year), or is @hourly, @daily, @weekly, @monthly or @yearly. The exit code is 8 if " +
			"it is not valid.",
		Args: exactArgs(),
		RunE: func(cmd *cobra.Command, args []string) error {
			f.hasExpr = cmd.Flags().Changed("expr")
			if f.job != "" && !f.hasExpr && f.ScheduleText != (cronexpr.ScheduleText{}) {
				c.stderr("%s --timezone, --day-match, --every and --except are ignored with --job; "+
					"to try a change, use --files DIR\n", c.colorize(yellow, "warning:"))
			}
			switch {
			case f.job == "":
				return c.explainCronExpr(f)
			case f.hasExpr:
				return usageErrorf("--job and --expr can't be combined")
			case f.filesDir != "":
				return c.explainJobFromFiles(f.job, f)
			default:
				return c.clientRunE(func(ctx context.Context, cl *client.Client, _ []string) error {
					return c.explainJob(ctx, cl, f.job, f)
				})(cmd, args)
			}
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.Expr, "expr", "", "the expression")
	flags.StringVar(&f.Zone, "timezone", "", "IANA time zone of the expression (UTC)")
	flags.StringVar(&f.Match, "day-match", "", "how to combine day of month and day of week: and, or")
	flags.StringVar(&f.Every, "every", "", "keep only some of these days, such as 2 weeks from 2026-01-10")
	flags.StringVar(&f.Except, "except", "", "days to skip, such as 25 dec,2026-12-28..2026-12-31")
	flags.StringVar(&f.job, "job", "", "a job, instead of an expression")
	flags.StringVar(&f.filesDir, "files", "",
		"with --job: read the job from this directory instead of the active configuration")
	flags.StringVar(&f.after, "after", "", "list times after this one, such as 2026-01-02T15:04:05Z (now)")
	flags.IntVarP(&f.count, "n", "n", 5, "how many to list")
	c.completeFlag(cmd, "job", (*cli).jobNames)
	return cmd
}

// explainJobFromFiles prints when a job would be due according to configuration files that are not active yet.
func (c *cli) explainJobFromFiles(name string, f explainFlags) error {
	after, err := f.parseAfterFlag(c)
	if err != nil {
		return err
	}
	result := config.Load(f.filesDir)
	i := slices.IndexFunc(result.Jobs, func(j *saltpeter.Job) bool { return j.Name == name })
	if i < 0 && result.OK() {
		return saltpeter.Errorf(saltpeter.CodeNotFound, "%s has no job %s", f.filesDir, name)
	}
	errs := slices.DeleteFunc(result.Problems, func(p saltpeter.Problem) bool { return p.Level != config.LevelError })
	if i < 0 ||
		slices.ContainsFunc(errs, func(p saltpeter.Problem) bool {
			return problemAffectsSchedule(p, result.Jobs[i])
		}) {
		c.stderr("%s", config.Format(errs))
		return saltpeter.Errorf(saltpeter.CodeConfig, "can't explain %s: %s has %s",
			name, f.filesDir, units.FormatCount(len(errs), "error"))
	}
	if len(errs) > 0 {
		c.stderr("%s these files can't be activated because of %s elsewhere; see: %s\n",
			c.colorize(yellow, "warning:"), units.FormatCount(len(errs), "error"),
			commandHint("config check", f.filesDir))
	}
	schedule := &result.Jobs[i].Schedule
	explanation := cronexpr.CompileCached(schedule).Explain(after, f.count)
	if c.wantsJSONOrYAML() {
		return c.printValue(explanation)
	}
	f.Zone, f.triggers = schedule.Timezone, describeTriggers(result.Jobs[i].Predecessors(), result.Jobs[i].AfterFailure)
	return c.showExplanation(f, &explanation)
}

// problemAffectsSchedule reports whether the configuration problem p concerns the job or one of its calendars. For
// example, a job that is defined twice is still parsed, but may have the wrong schedule.
func problemAffectsSchedule(p saltpeter.Problem, job *saltpeter.Job) bool {
	isUnder := func(path string) bool { return p.Path == path || strings.HasPrefix(p.Path, path+".") }
	const calendars = "saltpeter_config.calendars"
	names := cronexpr.CompileCached(&job.Schedule).ExcludedDateNames()
	if isUnder(job.Name) || (p.Path == calendars && len(names) > 0) {
		return true
	}
	return slices.ContainsFunc(names, func(name string) bool { return isUnder(calendars + "." + name) })
}

// describeTriggers describes which other jobs trigger a job. It returns up to two phrases, such as "dump and sync" for
// afterSuccessOf and "a failure of backup" for afterFailureOf. Empty job names are ignored.
func describeTriggers(afterSuccessOf []string, afterFailureOf string) (triggers []string) {
	names := slices.DeleteFunc(slices.Clone(afterSuccessOf), func(name string) bool { return name == "" })
	if len(names) > 0 {
		triggers = append(triggers, strings.Join(names, " and "))
	}
	if afterFailureOf != "" {
		triggers = append(triggers, "a failure of "+afterFailureOf)
	}
	return triggers
}

// explainJob prints when a job of the active configuration is due.
func (c *cli) explainJob(ctx context.Context, cl *client.Client, name string, f explainFlags) error {
	after, err := f.parseAfterFlag(c)
	if err != nil {
		return err
	}
	job, err := cl.Job(ctx, name)
	if err != nil {
		return withJobHint(ctx, cl, name, err)
	}
	next, err := cl.NextOf(ctx, name, after, f.count)
	if err != nil {
		return err
	}
	if c.wantsJSONOrYAML() {
		return c.printRaw(next.Raw)
	}
	var explanation cronexpr.Explanation
	if err := json.Unmarshal(next.Raw, &explanation); err != nil {
		return fmt.Errorf("read when %s is due: %w", name, err)
	}
	j := &job.Value
	f.Zone, f.triggers = j.Schedule.Timezone, describeTriggers(append([]string{j.After}, j.AfterAll...), j.AfterFailure)
	return c.showExplanation(f, &explanation)
}

// parseAfterFlag returns the value of --after, the time from which a job's starts are listed. The default is now. It
// also validates the -n flag.
func (f *explainFlags) parseAfterFlag(c *cli) (time.Time, error) {
	now := c.now()
	if f.count < 0 || f.count > maxExplainedTicks {
		return now, usageErrorf("-n %d is out of range", f.count).WithHint("0 to %d", maxExplainedTicks)
	}
	if f.after == "" {
		return now, nil
	}
	for _, layout := range []string{time.RFC3339, time.DateOnly} {
		if after, err := time.ParseInLocation(layout, f.after, cmp.Or(c.zone.location, time.UTC)); err == nil {
			return after, nil
		}
	}
	return now, usageErrorf("--after %q is not a time", f.after).
		WithHint("write it like 2026-01-02T15:04:05Z or 2026-01-02")
}

func (c *cli) explainCronExpr(f explainFlags) error {
	switch {
	case !f.hasExpr:
		return usageErrorf("--expr is missing").WithHint("usage: spctl jobs explain --expr '0 2 * * *'")
	case f.Match != "" && f.Match != "or" && f.Match != "and":
		return usageErrorf("--day-match %q is unknown", f.Match).WithHint("use and, or")
	}
	after, err := f.parseAfterFlag(c)
	if err != nil {
		return err
	}
	explanation := cronexpr.Explain(f.ScheduleText, after, f.count)
	if c.wantsJSONOrYAML() {
		return errorOrExitCode(c.printValue(explanation), explanation.Valid, exitInvalidConfig)
	}
	if !explanation.Valid {
		return c.printExprErrors(f.Expr, explanation.Errors)
	}
	return c.showExplanation(f, &explanation)
}

// printExprErrors prints the errors of a schedule expression, underlining the invalid part. It returns a
// silentExitError.
func (c *cli) printExprErrors(expr string, errs cronexpr.Errors) error {
	for _, e := range errs {
		c.stderr("%s %s: %s\n", c.colorize(red, "error:"), e.Field, printable(e.Msg))
		if strings.TrimSpace(expr) != "" && !slices.Contains([]string{"timezone", "every", "except"}, e.Field) &&
			e.Offset >= 0 && e.Offset+e.Len <= len(expr) {
			c.stderr("  %s\n  %s%s\n", printable(expr), strings.Repeat(" ", runeCount(expr[:e.Offset])),
				strings.Repeat("^", max(runeCount(expr[e.Offset:e.Offset+e.Len]), 1)))
		}
		if e.Field == "except" {
			c.stderr("  calendars are defined in configuration files: spctl jobs explain --job JOB --files DIR\n")
		}
		if e.Hint != "" {
			c.stderr("  %s\n", printable(e.Hint))
		}
	}
	return silentExitError(exitInvalidConfig)
}

func runeCount(s string) int { return len([]rune(s)) }

// utcOffset returns zone's offset from UTC at the given time, in seconds.
func utcOffset(at time.Time, zone *time.Location) int {
	_, offset := at.In(zone).Zone()
	return offset
}

// zoneLabel returns the zone name to display next to a list of times. The local zone is abbreviated, as in CET. If the
// list begins in CET and ends in CEST, for example, the local zone is called "this host" instead.
func zoneLabel(zone *time.Location, times []time.Time) string {
	if zone != time.Local || len(times) == 0 {
		return zone.String()
	}
	name, _ := times[0].In(zone).Zone()
	if last, _ := times[len(times)-1].In(zone).Zone(); last != name {
		return "this host"
	}
	return name
}

func (c *cli) showExplanation(f explainFlags, explanation *cronexpr.Explanation) error {
	for _, w := range explanation.Warnings {
		c.stderr("%s %s\n", c.colorize(yellow, "warning:"), printable(w))
	}
	if explanation.Never && len(f.triggers) > 0 {
		c.stdout("it has no scheduled time, and starts after %s\n", printable(strings.Join(f.triggers, ", and after ")))
		return nil
	}
	if explanation.Never {
		c.stdout("never due again\n")
		return nil
	}
	loc, err := cronexpr.LoadLocation(f.Zone)
	if err != nil {
		return saltpeter.Errorf(saltpeter.CodeConfig, "%w", err)
	}
	const layout = "Mon 2006-01-02 15:04:05"
	zone := cmp.Or(f.Zone, "UTC")
	userZone := cmp.Or(c.zone.location, time.UTC)
	zonesDiffer := slices.ContainsFunc(explanation.Next, func(at time.Time) bool {
		return utcOffset(at, userZone) != utcOffset(at, loc)
	})
	t := &table{header: []string{fmt.Sprintf("NEXT (%s)", zone), "IN"}}
	if zonesDiffer {
		t.header = []string{fmt.Sprintf("NEXT (%s)", zoneLabel(userZone, explanation.Next)), "IN " + zone, "IN"}
	}
	for _, at := range explanation.Next {
		dueIn := c.relativeTime(api.TimeOf(at))
		if zonesDiffer {
			t.addRow(at.In(userZone).Format(layout), at.In(loc).Format(layout+" -07:00"), dueIn)
		} else {
			t.addRow(at.In(loc).Format(layout), dueIn)
		}
	}
	c.printTable(t)
	zoneSuffix := ""
	if zonesDiffer { // the dates are in the job's zone, not the user's
		zoneSuffix = " in " + zone
	}
	c.showExcludedDays(explanation.Off, zoneSuffix)
	return nil
}

// showExcludedDays prints the days that a schedule excludes. Consecutive days with the same reason share a line.
func (c *cli) showExcludedDays(days []cronexpr.SkippedDay, zoneSuffix string) {
	for len(days) > 0 {
		n := 1
		for n < len(days) && days[n].For == days[0].For && isNextDay(days[n-1].Day, days[n].Day) {
			n++
		}
		span := days[0].Day
		if n > 1 {
			span += ".." + days[n-1].Day
		}
		if !days[0].SkippedByRecurrence() {
			c.stdout("not on %s%s: %s\n", span, zoneSuffix, printable(days[0].For))
		}
		days = days[n:]
	}
}

// isNextDay reports whether secondDate is one day after firstDate. Both have the form 2006-01-02.
func isNextDay(firstDate, secondDate string) bool {
	at, err := time.Parse(time.DateOnly, firstDate)
	return err == nil && at.AddDate(0, 0, 1).Format(time.DateOnly) == secondDate
}
