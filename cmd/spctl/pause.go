package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/text/units"
)

func (c *cli) pauseCommand() *cobra.Command {
	var reason, durationText string
	cmd := &cobra.Command{
		Use:   "pause JOB",
		Short: "Pause a job's schedule until it is resumed; manual runs still work",
		Args:  exactArgs("JOB"),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
			job := args[0]
			duration, err := parseDurationFlag("--for", durationText)
			if err != nil {
				return err
			}
			resp, err := cl.Pause(ctx, job, client.WindowOptions{For: duration, Reason: reason})
			return printResponse(c, resp, explainJobNotFound(ctx, cl, job, err), func(p *api.Pause) {
				c.stdoutUnlessQuiet("%s is paused %s; resume it with: %s\n",
					term.Printable(job), c.maintenancePeriodText(&p.Window), commandHint("jobs resume", job))
				c.warnAboutShortened("pause", p.Shortened)
				c.warnAboutPlannedStarts(ctx, cl, job)
			})
		}),
	}
	cmd.Flags().StringVar(&reason, "reason", "", "why")
	cmd.Flags().StringVar(&durationText, "for", "", "for how long, such as 90s, 5m, 2h (until it is resumed)")
	return c.completeFirstArg(cmd, allJobNames)
}

func (c *cli) resumeCommand() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "resume JOB",
		Short: "End your pause of a job",
		Args:  exactArgs("JOB"),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
			job := args[0]
			resp, err := cl.Resume(ctx, job, force)
			return printResponse(c, resp, explainJobNotFound(ctx, cl, job, err), func(result *api.Lifted) {
				switch {
				case len(result.Active) > 0:
					c.stdoutUnlessQuiet("%s stays paused\n", term.Printable(job))
				case result.Lifted == 0:
					c.stdoutUnlessQuiet("%s was not paused\n", term.Printable(job))
				default:
					c.stdoutUnlessQuiet("%s is resumed\n", term.Printable(job))
				}
				c.showEndedWindows(result, force)
				c.warnAboutRemainingWindows(result)
			})
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false, "also end the pauses that others began")
	return c.completeFirstArg(cmd, allJobNames)
}

// maintenancePeriodText says when a maintenance window or pause ends. If it has not begun yet, the text also says when
// it begins.
func (c *cli) maintenancePeriodText(w *api.Window) string {
	begin := c.now()
	fromText := ""
	if w.From.Time().After(begin) {
		begin = w.From.Time()
		fromText = "from " + c.formatTime(w.From) + " "
	}
	if w.Until == 0 {
		return fromText + "with no end time"
	}
	length := units.FormatRoundedDuration(w.Until.Time().Sub(begin))
	return fromText + "until " + c.formatTime(w.Until) + " (" + length + ")"
}

// parseDurationFlag parses the value of a duration flag. It returns 0 if text is empty.
func parseDurationFlag(flag, text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	d, err := units.ParseDuration(text)
	if err != nil || d == 0 {
		return 0, usageErrorf("%s %q is not a duration", flag, text).WithHint("write seconds, or 90s, 5m, 2h, 7d")
	}
	return d, nil
}
