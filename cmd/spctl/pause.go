package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) pauseCommand() *cobra.Command {
	var reason, length string
	cmd := &cobra.Command{
		Use:   "pause JOB",
		Short: "Pause a job's schedule until it is resumed; manual runs still work",
		Args:  exactly("JOB"),
		RunE: c.asking(func(ctx context.Context, cl *client.Client, args []string) error {
			d, err := duration("--for", length)
			if err != nil {
				return err
			}
			answer, err := cl.Pause(ctx, args[0], client.Span{For: d, Reason: reason})
			return answered(c, answer, missingJob(ctx, cl, args[0], err), func(w *api.Window) {
				c.stdoutUnlessQuiet("%s is paused %s; resume it with: spctl jobs resume %s\n", printable(args[0]), c.until(w), quote(args[0]))
			})
		}),
	}
	cmd.Flags().StringVar(&reason, "reason", "", "why")
	cmd.Flags().StringVar(&length, "for", "", "for how long, such as 90s, 5m, 2h (until it is resumed)")
	return c.completing(cmd, (*cli).jobNames)
}

func (c *cli) resumeCommand() *cobra.Command {
	return c.completing(&cobra.Command{
		Use:   "resume JOB",
		Short: "Resume a paused job",
		Args:  exactly("JOB"),
		RunE: c.asking(func(ctx context.Context, cl *client.Client, args []string) error {
			answer, err := cl.Resume(ctx, args[0])
			return answered(c, answer, missingJob(ctx, cl, args[0], err), func(l *api.Lifted) {
				if l.Lifted == 0 {
					c.stdoutUnlessQuiet("%s was not paused\n", printable(args[0]))
				} else {
					c.stdoutUnlessQuiet("%s is resumed\n", printable(args[0]))
				}
			})
		}),
	}, (*cli).jobNames)
}

// until tells when a window is on: from when on, if it is to come, and until when.
func (c *cli) until(w *api.Window) string {
	from, begin := "", c.now()
	if w.From.Time().After(begin) {
		from, begin = "from "+c.stamp(w.From)+" ", w.From.Time()
	}
	if w.Until == 0 {
		return from + "until it is lifted"
	}
	return from + "until " + c.stamp(w.Until) + " (" + units.ShowSpan(w.Until.Time().Sub(begin)) + ")"
}

// duration reads a flag; an empty one is 0.
func duration(flag, text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	d, err := units.ParseDuration(text)
	if err != nil || d == 0 {
		return 0, usage("%s %q is not a duration", flag, text).WithHint("write seconds, or 90s, 5m, 2h, 7d")
	}
	return d, nil
}
