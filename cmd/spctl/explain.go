package main

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// maxExplainedTicks is the maximum number of scheduled times in the output of "spctl jobs explain".
const maxExplainedTicks = 1000

// explainFlags holds the flags of spctl jobs explain.
type explainFlags struct {
	cronexpr.ScheduleText // the flags that modify --expr

	exprs    []string
	after    string // list the times after this one
	job      string
	filesDir string // directory with configuration files that are not active yet
	count    int    // how many times to list
	hasExpr  bool   // --expr was given
}

func (c *cli) explainCommand() *cobra.Command {
	var f explainFlags
	cmd := &cobra.Command{
		Use:   "explain JOB|--expr EXPR",
		Short: "Show when a job or a schedule is due; a schedule needs no node",
		Long: "Show when a schedule is due. EXPR has 5 fields (min hour dom mon dow), 6 (seconds first) or 7 (sec " +
			"min hour dom mon dow year), or is @hourly, @daily, @weekly, @monthly or @yearly. The exit code is 8 if " +
			"it is not valid.",
		Args: argsInRange(0, "JOB"),
		RunE: func(cmd *cobra.Command, args []string) error {
			f.hasExpr = cmd.Flags().Changed("expr")
			if len(args) == 1 && (f.job != "" || f.hasExpr || strings.ContainsAny(args[0], " *")) {
				return usageErrorf("unexpected argument %q", args[0]).WithHint("usage: %s", cmd.UseLine())
			}
			f.job = firstArgOr(args, f.job)

			// Warn about flags that have no effect. Using both --job and --expr is an error, further down.
			hasScheduleFlags := f.ScheduleText != (cronexpr.ScheduleText{})
			if f.job != "" && !f.hasExpr && hasScheduleFlags {
				c.printLabeled(term.Yellow, "warning:", "--timezone, --day-match, --every and --except are ignored "+
					"with --job; to try a change, use --files DIR")
			}
			if f.job == "" && f.hasExpr && f.filesDir != "" {
				c.printLabeled(term.Yellow, "warning:",
					"--files is ignored with --expr; to explain a job in these files, use --job JOB")
			}
			switch {
			case f.job == "":
				return c.explainCronExpr(f)
			case f.hasExpr:
				return usageErrorf("--job and --expr can't be combined")
			case f.filesDir != "":
				return c.explainJobFromFiles(f.job, f)
			default:
				return c.withClient(cmd.Context(), func(ctx context.Context, cl *client.Client) error {
					return c.explainJob(ctx, cl, f.job, f)
				})
			}
		},
	}

	flags := cmd.Flags()
	flags.StringArrayVar(&f.exprs, "expr", nil, "the expression; repeat it for a list")
	flags.StringVar(&f.Zone, "timezone", "", "IANA time zone of the expression (UTC)")
	flags.StringVar(&f.DayMatch, "day-match", "", "how to combine day of month and day of week: and, or")
	flags.StringVar(&f.Every, "every", "", "keep only some of these days, such as 2 weeks from 2026-01-10")
	flags.StringVar(&f.Except, "except", "", "days to skip, such as 25 dec,2026-12-28..2026-12-31")
	flags.StringVar(&f.job, "job", "", "the same as JOB")
	flags.StringVar(&f.filesDir, "files", "",
		"with --job: read the job from this directory instead of the active configuration")
	flags.StringVar(&f.after, "after", "", "list times after this one, such as 2026-01-02T15:04:05Z (now)")
	flags.IntVarP(&f.count, "n", "n", 5, "how many to list")
	c.registerFlagCompletion(cmd, "job", allJobNames)
	return c.completeFirstArg(cmd, allJobNames)
}

// explainJobFromFiles prints when a job would be due according to configuration files that are not active yet.
func (c *cli) explainJobFromFiles(name string, f explainFlags) error {
	after, err := f.parseAfterFlag(c)
	if err != nil {
		return err
	}
	job, err := c.loadJobToExplain(f.filesDir, name)
	if err != nil {
		return err
	}

	explanation := cronexpr.CompileCached(&job.Schedule).Explain(after, f.count)
	if c.wantsJSONOrYAML() {
		return c.printValue(explanation)
	}
	triggers := describeTriggers(job.Predecessors(), job.AfterFailure)
	return c.showExplanation(&explanation, job.Schedule.Timezone, triggers)
}

// loadJobToExplain reads the named job from the configuration files in dir. It fails if the files have an error that
// may affect the job's schedule, and only warns about other errors.
func (c *cli) loadJobToExplain(dir, name string) (*model.Job, error) {
	result := config.Load(dir)
	i := slices.IndexFunc(result.Jobs, func(j *model.Job) bool { return j.Name == name })
	found := i >= 0
	if !found && result.OK() {
		return nil, notFoundErrorf("%s has no job %s", dir, name)
	}

	errs := slices.DeleteFunc(result.Diagnostics, func(p model.Diagnostic) bool { return p.Level != config.LevelError })
	errorCount := units.FormatCount(len(errs), "error")
	// affectsSchedule may be called only if the job was found.
	affectsSchedule := func(p model.Diagnostic) bool { return problemAffectsSchedule(p, result.Jobs[i]) }
	if !found || slices.ContainsFunc(errs, affectsSchedule) {
		c.stderr("%s", config.FormatDiagnostics(errs))
		return nil, model.Errorf(model.CodeConfig, "can't explain %s: %s has %s", name, dir, errorCount)
	}
	if len(errs) > 0 {
		c.printLabeled(term.Yellow, "warning:", "these files can't be activated because of "+errorCount+
			" elsewhere; see: "+commandHint("config check", dir))
	}
	return result.Jobs[i], nil
}

// problemAffectsSchedule reports whether a configuration problem may make the job's schedule wrong. That is so if the
// problem is in the job itself, or in a calendar of days that the job excludes.
func problemAffectsSchedule(p model.Diagnostic, job *model.Job) bool {
	// Any problem in the job counts. For example, a job that is defined twice is still parsed, but may have the wrong
	// schedule.
	if isProblemUnder(p, job.Name) {
		return true
	}

	const calendarsPath = "saltpeter_config.calendars"
	calendars := cronexpr.CompileCached(&job.Schedule).ExcludedDateNames()
	if p.Path == calendarsPath && len(calendars) > 0 {
		return true
	}
	return slices.ContainsFunc(calendars, func(name string) bool { return isProblemUnder(p, calendarsPath+"."+name) })
}

// explainJob prints when a job is due, according to the cluster's active configuration.
func (c *cli) explainJob(ctx context.Context, cl *client.Client, name string, f explainFlags) error {
	after, err := f.parseAfterFlag(c)
	if err != nil {
		return err
	}
	job, err := cl.Job(ctx, name)
	if err != nil {
		return explainJobNotFound(ctx, cl, name, err)
	}
	next, err := cl.NextStarts(ctx, name, after, f.count)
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
	afterSuccessOf := append([]string{j.After}, j.AfterAll...) // describeTriggers ignores an empty After
	triggers := describeTriggers(afterSuccessOf, j.AfterFailure)
	return c.showExplanation(&explanation, j.Schedule.Timezone, triggers)
}

func (c *cli) explainCronExpr(f explainFlags) error {
	switch {
	case !f.hasExpr:
		return usageErrorf("--expr is missing").WithHint("usage: spctl jobs explain --expr '0 2 * * *'")
	case f.DayMatch != "" && f.DayMatch != "or" && f.DayMatch != "and":
		return usageErrorf("--day-match %q is unknown", f.DayMatch).WithHint("use and, or")
	}
	after, err := f.parseAfterFlag(c)
	if err != nil {
		return err
	}

	explanation := cronexpr.ExplainList(f.exprs, f.ScheduleText, after, f.count)
	if c.wantsJSONOrYAML() {
		return errorOrExitCode(c.printValue(explanation), explanation.Valid, exitInvalidConfig)
	}
	if !explanation.Valid {
		isInvalid := func(expr string) bool {
			return !cronexpr.ExplainList([]string{expr}, f.ScheduleText, after, 0).Valid
		}
		return c.printExprErrors(f.exprs[slices.IndexFunc(f.exprs, isInvalid)], explanation.Errors)
	}
	return c.showExplanation(&explanation, f.Zone, nil) // only a job has triggers
}

// parseAfterFlag returns the time given by --after, or the current time if the flag is not given. It also checks that
// -n is in range.
func (f *explainFlags) parseAfterFlag(c *cli) (time.Time, error) {
	now := c.now()
	if f.count < 0 || f.count > maxExplainedTicks {
		return now, usageErrorf("-n %d is out of range", f.count).WithHint("0 to %d", maxExplainedTicks)
	}

	if f.after == "" {
		return now, nil
	}

	for _, layout := range []string{time.RFC3339, time.DateOnly} {
		if after, err := time.ParseInLocation(layout, f.after, c.userZone()); err == nil {
			return after, nil
		}
	}
	return now, usageErrorf("--after %q is not a time", f.after).
		WithHint("write it like 2026-01-02T15:04:05Z or 2026-01-02")
}
