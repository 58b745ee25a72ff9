package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
	"github.com/syscollective/saltpeter/internal/text/units"
)

func (c *cli) jobsCommand() *cobra.Command {
	var f jobFilter
	cmd := &cobra.Command{
		Use:   "jobs [TEXT]",
		Short: "List and find jobs; show, pause or resume one",
		Long: "List the active jobs, or those that match TEXT. As on the Jobs page, each word must occur in the " +
			"job's name, group, description, schedule, command or targets, or name one of its machines.\n\n" +
			"With -o name, json or yaml, TEXT matches only names and descriptions; --search always matches everything.",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 { // several arguments mean that the first is a mistyped subcommand
				return rejectUnknownCommand(cmd, args)
			}
			if len(args) == 1 && f.search != "" {
				return usageErrorf("the text is given twice").WithHint("leave out %s or --search", shellQuote(args[0]))
			}
			return argsInRange(0, "TEXT")(cmd, args)
		},
	}
	cmd.RunE = c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
		f.text = firstArgOr(args, "")
		emptyMessage := "no jobs"
		if f.failing {
			emptyMessage = "no failing jobs"
		}
		if f.slower {
			emptyMessage += " that have become slower"
		}
		jobs, err := c.findJobs(ctx, cl, cmd, f)
		return printList(c, jobs, err, emptyMessage, func(jobs []api.Job) {
			c.showJobs(jobs)
			c.warnAboutInvalidConfig(ctx, cl, anyJob)
			c.warnAboutMaintenance(jobs...)
		})
	})

	c.addGroupFlag(cmd, &f.group)
	cmd.Flags().StringArrayVarP(&f.machines, "machine", "m", nil,
		"only the jobs that run on one of these machines; patterns such as web-* work")
	c.registerFlagCompletion(cmd, "machine", machineNames)
	cmd.Flags().BoolVar(&f.failing, "failing", false, "only the jobs that still fail, or are blocked, missed or late")
	cmd.Flags().BoolVar(&f.slower, "slower", false, "only the jobs that take 50% longer than 1 to 4 weeks ago")
	cmd.Flags().StringVar(&f.search, "search", "", "like TEXT, but matches the same jobs in every output format")

	cmd.AddCommand(
		c.jobsShowCommand(),
		c.skipsCommand(),
		c.targetsCommand(),
		c.explainCommand(),
		c.pauseCommand(),
		c.resumeCommand(),
		c.knownFailureCommand(),
		c.plannedStartsCommand(),
	)
	return cmd
}

func (c *cli) jobsShowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show JOB",
		Short: "Show one job: definition, schedule, last run, last success and usual duration",
		Args:  exactArgs("JOB"),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
			resp, err := cl.Job(ctx, args[0])
			err = withRemovedJobHint(ctx, cl, args[0], err)
			return printResponse(c, resp, err, func(j *api.Job) {
				detail, _ := cl.JobDetail(ctx, j.Name) // if this fails, only the trend is missing
				c.printNameOr(j.Name, func() {
					c.showJob(j, detail.Value.Trend)
					c.showPlannedStartsOfJob(j.PlannedStarts)
				})
				c.warnAboutMaintenance(*j)
			})
		}),
	}
	return c.completeFirstArg(cmd, allJobNames)
}

func (c *cli) showJob(j *api.Job, trend *api.Trend) {
	lastOK, duration := c.describeJobTrend(trend)
	last := "-"
	if j.LastRun != nil {
		last = j.LastRun.ID + " " + runResultCell(j.LastRun.WithStartCounts()).Text + " " +
			c.relativeTime(j.LastRun.Claimed)
		isLastOK := trend != nil && trend.LastOK != nil && trend.LastOK.ID == j.LastRun.ID
		if c.stdoutTTY && isLastOK {
			lastOK = ""
		}
	}
	timeout := "none"
	if j.Timeout > 0 {
		timeout = units.FormatSeconds(j.Timeout)
	}
	heartbeat := ""
	if j.HeartbeatURL != "" {
		heartbeat = api.MaskURL(j.HeartbeatURL) + " after each success"
	}

	c.printFields([]field{{"Job", j.Name}})
	c.printFields(descriptionFields(j))
	c.printFields([]field{
		{"Group", j.Group},
		{"Schedule", scheduleText(&j.Schedule)},
		{"Next", c.jobNextStartLine(j)},
		{"Missing", pendingDependenciesLine(j)},
		{"Targets", targetsLine(j)},
		commandField(j.Command, j.Function),
		{"Runs with", j.RunsWith},
		{"Parameters", parametersLine(j)},
		{"Secrets", strings.Join(slices.Sorted(maps.Keys(j.Secrets)), ", ")},
		{"Uses", strings.Join(j.Uses, ", ")},
		{"Waits", waitPolicyLine(j)},
		{"User", j.User},
		{"Cwd", j.Cwd},
		{"Shell", j.Shell},
		{"Timeout", timeout},
		{"Reboot", rebootPolicyLine(j.Reboot)},
		{"Followers", strings.Join(j.Chain.Followers, ", ")},
		{"Retry", retryPolicyLine(j)},
		{"Catch up", catchUpPolicyLine(j)},
		{"Awaits", c.awaitedMachinesLine(j.CatchUpStatus)},
		{"Limits", formatLimits(j.Limits)},
		{"Notify", notifyPolicyLine(j)},
		{"Output to", strings.Join(j.NotifyOutput, ", ")},
		{"Heartbeat", heartbeat},
		{"Last", last},
		{"Last ok", lastOK},
		{"Takes", duration},
		{"Fails on", joinFirstNames(j.FailsOn)},
	})
	for _, p := range j.Problems {
		repeatsFailsOn := p.Kind == api.JobProblemFailed && p.Count > 0 && p.Count == len(j.FailsOn)
		if !repeatsFailsOn || (p.Known && j.Known == nil) {
			c.printFields([]field{{"Problem", problemLine("it", p)}})
		}
	}
	c.printFields([]field{
		{"Known", c.describeKnownFailure(j.Known)},
		{"Chain", heldBackLine(j)},
		{"Skipped", fmt.Sprint(j.Skipped + j.SkippedRuns)},
		{"Changed", c.describeLastChange(j)},
		{"Source", j.Source},
		{"Revision", fmt.Sprintf("%d · digest %s", j.Revision, j.Digest)},
	})
}

// describeLastChange says who last added or changed the job, and when. It returns "" if that is not recorded.
func (c *cli) describeLastChange(j *api.Job) string {
	if j.LastChange == nil {
		return ""
	}
	return j.LastChange.Text() + " at " + c.formatTime(j.LastChange.Time)
}

// descriptionFields returns one label and value pair for each line of a job's description. Only the first pair has a
// label.
func descriptionFields(j *api.Job) (fields []field) {
	label := "About"
	for line := range strings.SplitSeq(j.Description, "\n") {
		fields = append(fields, field{label, line})
		label = ""
	}
	return fields
}

// commandField shows what a job or a run executes: a Salt function, or else a shell command.
func commandField(command, function string) field {
	if function != "" {
		return field{"Function", function}
	}
	return field{"Command", command}
}

func expressionsOf(s *api.Schedule) []string {
	if len(s.Entries) > 0 {
		return s.Entries
	}
	return []string{s.Expr}
}

// scheduleText returns a job's schedule in words, followed by its cron expression and time zone.
func scheduleText(s *api.Schedule) string {
	// Words is the schedule in English, and Written is the user's short form. "never" has no real expression to show.
	if s.Words == cronexpr.Never || s.Written == cronexpr.Never {
		return s.Words
	}
	line := s.Words + " · " + strings.Join(expressionsOf(s), "; ") + " · " + s.Timezone
	if s.DayMatch == "or" {
		line += " · day_match: or"
	}
	return line
}

// pendingDependenciesLine lists the jobs that must still succeed before j starts. It returns "" if there are none.
func pendingDependenciesLine(j *api.Job) string {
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

// parametersLine lists the parameters that a manual run can set, with their defaults and descriptions.
func parametersLine(j *api.Job) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(j.Parameters)) {
		part := name
		if value, ok := j.Env[name]; ok {
			part += "=" + value
		}
		if description := j.ParameterDescriptions[name]; description != "" {
			part += " (" + description + ")"
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, ", ")
}

// waitPolicyLine describes what a new run of the job waits for and how long, as in "for the previous run to finish, at
// most 5m".
func waitPolicyLine(j *api.Job) string {
	var parts []string
	switch j.Overlap {
	case model.QueueWait:
		parts = append(parts, "for the previous run to finish")
	case model.QueueReplace:
		parts = append(parts, "for the previous run to be killed")
	}
	if j.StartWithin > 0 {
		parts = append(parts, "at most "+units.FormatSeconds(j.StartWithin))
	}
	return strings.Join(parts, ", ")
}

// retryPolicyLine describes how often and how soon a failed run of the job is retried. It returns "" if it never is.
func retryPolicyLine(j *api.Job) string {
	retry := j.Retry
	if retry == nil {
		return ""
	}
	line := fmt.Sprintf("%s where it failed, %s later", formatRetryCount(retry.Times), units.FormatSeconds(retry.Delay))
	if retry.Lost {
		line += "; also where it may still be running"
	}
	return line
}

func formatRetryCount(n int) string {
	if n == 1 {
		return "once"
	}
	return fmt.Sprintf("up to %d times", n)
}

// notifyPolicyLine describes which channels are notified of a job's failures, and when.
func notifyPolicyLine(j *api.Job) string {
	line := strings.Join(j.Notify, ", ")
	if j.NotifyAfter > 0 {
		line += fmt.Sprintf(" · after %s in a row", units.FormatCount(j.NotifyAfter, "failure"))
	}
	if j.FinishWithin > 0 {
		line += " · if it is not done within " + units.FormatSeconds(j.FinishWithin)
	}
	return line
}

// targetsLine describes a job's targets and the options that control how it runs on them, such as the batch size.
func targetsLine(j *api.Job) string {
	line := j.TargetType + ": " + strings.Join(j.Targets, ", ")
	if j.NumberOfTargets > 0 {
		line += fmt.Sprintf(" · %d of them", j.NumberOfTargets)
	}
	if j.Batch != "" {
		line += " · " + j.Batch + " at a time"
	}
	if j.Splay > 0 {
		line += " · spread over " + units.FormatSeconds(j.Splay)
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
