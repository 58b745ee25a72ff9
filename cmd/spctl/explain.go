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

// maxExplained is the most instants that explain lists.
const maxExplained = 1000

// explainFlags are the flags of jobs explain.
type explainFlags struct {
	cronexpr.Texts
	after string
	job   string
	files string // a directory that is not active yet
	n     int
	given bool // --expr is

	follows []string // the jobs after which the explained job starts
}

func (c *cli) explainCommand() *cobra.Command {
	var f explainFlags
	cmd := &cobra.Command{
		Use:   "explain --expr EXPR|--job JOB",
		Short: "Show when a job or a schedule is due; a schedule needs no node",
		Long: "Show when a schedule is due. EXPR has 5 fields (min hour dom mon dow), 6 (seconds first) or 7 (sec min hour dom mon dow year), " +
			"or is @hourly, @daily, @weekly, @monthly or @yearly. The exit code is 8 if it is not valid.",
		Args: exactly(),
		RunE: func(cmd *cobra.Command, args []string) error {
			f.given = cmd.Flags().Changed("expr")
			if f.job != "" && !f.given && f.Texts != (cronexpr.Texts{}) {
				c.stderr("%s --timezone, --day-match, --every and --except are ignored with --job; "+
					"to try a change, use --files DIR\n", c.paint(yellow, "warning:"))
			}
			switch {
			case f.job == "":
				return c.explainExpr(f)
			case f.given:
				return usage("--job and --expr can't be combined")
			case f.files != "":
				return c.explainFiles(f.job, f)
			default:
				return c.asking(func(ctx context.Context, cl *client.Client, _ []string) error { return c.explainJob(ctx, cl, f.job, f) })(cmd, args)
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
	flags.StringVar(&f.files, "files", "", "with --job: read the job from this directory instead of the active configuration")
	flags.StringVar(&f.after, "after", "", "list times after this one, such as 2026-01-02T15:04:05Z (now)")
	flags.IntVarP(&f.n, "n", "n", 5, "how many to list")
	c.completeFlag(cmd, "job", (*cli).jobNames)
	return cmd
}

// explainFiles shows when a job of files that are not active yet would be due.
func (c *cli) explainFiles(name string, f explainFlags) error {
	after, err := f.start(c)
	if err != nil {
		return err
	}
	result := config.Load(f.files)
	i := slices.IndexFunc(result.Jobs, func(j *saltpeter.Job) bool { return j.Name == name })
	if i < 0 && result.OK() {
		return saltpeter.Errorf(saltpeter.CodeNotFound, "%s has no job %s", f.files, name)
	}
	errs := slices.DeleteFunc(result.Problems, func(p saltpeter.Problem) bool { return p.Level != config.LevelError })
	if i < 0 || slices.ContainsFunc(errs, func(p saltpeter.Problem) bool { return affects(p, result.Jobs[i]) }) {
		c.stderr("%s", config.Format(errs))
		return saltpeter.Errorf(saltpeter.CodeConfig, "can't explain %s: %s has %s",
			name, f.files, units.Count(len(errs), "error"))
	}
	if len(errs) > 0 {
		c.stderr("%s these files can't be activated because of %s elsewhere; see: spctl config check %s\n",
			c.paint(yellow, "warning:"), units.Count(len(errs), "error"), quote(f.files))
	}
	schedule := &result.Jobs[i].Schedule
	e := cronexpr.Of(schedule).Explain(after, f.n)
	if c.json() {
		return c.printValue(e)
	}
	f.Zone, f.follows = schedule.Timezone, followedJobs(result.Jobs[i].Before(), result.Jobs[i].AfterFailure)
	return c.showExplanation(f, &e)
}

// affects reports whether an error makes a job's schedule doubtful although the job itself could be read. That is so
// if the job or its calendars are defined twice.
func affects(p saltpeter.Problem, job *saltpeter.Job) bool {
	within := func(path string) bool { return p.Path == path || strings.HasPrefix(p.Path, path+".") }
	const calendars = "saltpeter_config.calendars"
	names := cronexpr.Of(&job.Schedule).Except()
	if within(job.Name) || (p.Path == calendars && len(names) > 0) {
		return true
	}
	return slices.ContainsFunc(names, func(name string) bool { return within(calendars + "." + name) })
}

// followedJobs describes the successes and the failure that start a job. Empty names are left out.
func followedJobs(successes []string, failure string) (causes []string) {
	names := slices.DeleteFunc(slices.Clone(successes), func(name string) bool { return name == "" })
	if len(names) > 0 {
		causes = append(causes, strings.Join(names, " and "))
	}
	if failure != "" {
		causes = append(causes, "a failure of "+failure)
	}
	return causes
}

// explainJob shows when a job is due.
func (c *cli) explainJob(ctx context.Context, cl *client.Client, name string, f explainFlags) error {
	after, err := f.start(c)
	if err != nil {
		return err
	}
	job, err := cl.Job(ctx, name)
	if err != nil {
		return missingJob(ctx, cl, name, err)
	}
	next, err := cl.NextOf(ctx, name, after, f.n)
	if err != nil {
		return err
	}
	if c.json() {
		return c.printJSON(next.Raw)
	}
	var e cronexpr.Explanation
	if err := json.Unmarshal(next.Raw, &e); err != nil {
		return fmt.Errorf("read when %s is due: %w", name, err)
	}
	j := &job.Value
	f.Zone, f.follows = j.Schedule.Timezone, followedJobs(append([]string{j.After}, j.AfterAll...), j.AfterFailure)
	return c.showExplanation(f, &e)
}

// start gives the time after which starts are listed.
func (f *explainFlags) start(c *cli) (time.Time, error) {
	now := c.now()
	if f.n < 0 || f.n > maxExplained {
		return now, usage("-n %d is out of range", f.n).WithHint("0 to %d", maxExplained)
	}
	if f.after == "" {
		return now, nil
	}
	for _, layout := range []string{time.RFC3339, time.DateOnly} {
		if after, err := time.ParseInLocation(layout, f.after, cmp.Or(c.zone.at, time.UTC)); err == nil {
			return after, nil
		}
	}
	return now, usage("--after %q is not a time", f.after).WithHint("write it like 2026-01-02T15:04:05Z or 2026-01-02")
}

func (c *cli) explainExpr(f explainFlags) error {
	switch {
	case !f.given:
		return usage("--expr is missing").WithHint("usage: spctl jobs explain --expr '0 2 * * *'")
	case f.Match != "" && f.Match != "or" && f.Match != "and":
		return usage("--day-match %q is unknown", f.Match).WithHint("use and, or")
	}
	after, err := f.start(c)
	if err != nil {
		return err
	}
	e := cronexpr.Explain(f.Texts, after, f.n)
	if c.json() {
		return judged(c.printValue(e), e.Valid, exitInvalidConfig)
	}
	if !e.Valid {
		return c.invalidExpr(f.Expr, e.Errors)
	}
	return c.showExplanation(f, &e)
}

// invalidExpr underlines what is wrong.
func (c *cli) invalidExpr(expr string, errs cronexpr.Errors) error {
	for _, e := range errs {
		c.stderr("%s %s: %s\n", c.paint(red, "error:"), e.Field, printable(e.Msg))
		if strings.TrimSpace(expr) != "" && !slices.Contains([]string{"timezone", "every", "except"}, e.Field) && e.Offset >= 0 && e.Offset+e.Len <= len(expr) {
			c.stderr("  %s\n  %s%s\n", printable(expr), strings.Repeat(" ", runes(expr[:e.Offset])), strings.Repeat("^", max(runes(expr[e.Offset:e.Offset+e.Len]), 1)))
		}
		if e.Field == "except" {
			c.stderr("  calendars are defined in configuration files: spctl jobs explain --job JOB --files DIR\n")
		}
		if e.Hint != "" {
			c.stderr("  %s\n", printable(e.Hint))
		}
	}
	return exitError(exitInvalidConfig)
}

func runes(s string) int { return len([]rune(s)) }

// offsetIn gives by how much a zone's clocks are ahead at an instant, in seconds.
func offsetIn(at time.Time, zone *time.Location) int {
	_, offset := at.In(zone).Zone()
	return offset
}

// nameOf gives a zone's name for people. That of this host has only the short one of each season.
func nameOf(zone *time.Location, at []time.Time) string {
	if zone != time.Local || len(at) == 0 {
		return zone.String()
	}
	name, _ := at[0].In(zone).Zone()
	if last, _ := at[len(at)-1].In(zone).Zone(); last != name {
		return "this host"
	}
	return name
}

func (c *cli) showExplanation(f explainFlags, e *cronexpr.Explanation) error {
	for _, w := range e.Warnings {
		c.stderr("%s %s\n", c.paint(yellow, "warning:"), printable(w))
	}
	if e.Never && len(f.follows) > 0 {
		c.stdout("it has no scheduled time, and starts after %s\n", printable(strings.Join(f.follows, ", and after ")))
		return nil
	}
	if e.Never {
		c.stdout("never due again\n")
		return nil
	}
	loc, err := cronexpr.LoadLocation(f.Zone)
	if err != nil {
		return saltpeter.Errorf(saltpeter.CodeConfig, "%w", err)
	}
	const shown = "Mon 2006-01-02 15:04:05"
	zone, here := cmp.Or(f.Zone, "UTC"), cmp.Or(c.zone.at, time.UTC)
	apart := slices.ContainsFunc(e.Next, func(at time.Time) bool { return offsetIn(at, here) != offsetIn(at, loc) })
	t := &table{head: []string{fmt.Sprintf("NEXT (%s)", zone), "IN"}}
	if apart {
		t.head = []string{fmt.Sprintf("NEXT (%s)", nameOf(here, e.Next)), "IN " + zone, "IN"}
	}
	for _, at := range e.Next {
		in := c.when(api.TimeOf(at))
		if apart {
			t.row(at.In(here).Format(shown), at.In(loc).Format(shown+" -07:00"), in)
		} else {
			t.row(at.In(loc).Format(shown), in)
		}
	}
	c.show(t)
	where := ""
	if apart { // a day there isn't the same day here
		where = " in " + zone
	}
	c.showDaysOff(e.Off, where)
	return nil
}

// showDaysOff prints the excluded days. Consecutive days with the same reason share a line.
func (c *cli) showDaysOff(days []cronexpr.DayOff, where string) {
	for len(days) > 0 {
		n := 1
		for n < len(days) && days[n].For == days[0].For && isNextDay(days[n-1].Day, days[n].Day) {
			n++
		}
		span := days[0].Day
		if n > 1 {
			span += ".." + days[n-1].Day
		}
		if !days[0].Rhythm() {
			c.stdout("not on %s%s: %s\n", span, where, printable(days[0].For))
		}
		days = days[n:]
	}
}

// isNextDay reports whether the date next is the day after the date day.
func isNextDay(day, next string) bool {
	at, err := time.Parse(time.DateOnly, day)
	return err == nil && at.AddDate(0, 0, 1).Format(time.DateOnly) == next
}
