package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
)

func (c *cli) knownFailureCommand() *cobra.Command {
	var off bool
	var durationText, reason string
	cmd := &cobra.Command{
		Use:   "known JOB [REASON]",
		Short: "Mark a job's open problems as known, so that new ones stand out",
		Long: "Mark a job's open problems as known. The mark covers each of them until it ends, or until --for has " +
			"passed. A problem that begins later, for example on another machine, is reported as usual.",
		Args: argsInRange(1, "JOB", "REASON"),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
			if reason != "" && len(args) > 1 {
				return usageErrorf("the reason is given twice").WithHint("leave out the argument or --reason")
			}
			remark := firstArgOr(args[1:], reason)
			if off && remark != "" {
				return usageErrorf("--off takes no reason")
			}
			duration, err := parseDurationFlag("--for", durationText)
			if err != nil {
				return err
			}
			if off && duration != 0 {
				return usageErrorf("--off and --for can't be combined").WithHint("leave out one of them")
			}
			job := args[0]

			var resp client.Answer[api.KnownJob]
			if off {
				resp, err = cl.UnmarkKnown(ctx, job)
			} else {
				resp, err = cl.MarkKnownFor(ctx, job, remark, duration)
			}
			err = explainJobNotFound(ctx, cl, job, err)

			return printResponse(c, resp, err, func(marked *api.KnownJob) {
				switch {
				case off:
					c.stdout("the failure of %s is not marked as known\n", term.Printable(job))
				case marked.Known == nil:
					c.stdout("%s has no open problem, so nothing was marked\n", term.Printable(job))
				default:
					c.stdout("the open problems of %s are marked as known, each until it ends%s\n",
						term.Printable(job), c.markExpirySuffix(marked.Known))
				}
			})
		}),
	}
	cmd.Flags().StringVar(&reason, "reason", "", "why; the same as REASON")
	cmd.Flags().BoolVar(&off, "off", false, "remove the mark")
	cmd.Flags().StringVar(&durationText, "for", "", "for how long at most, such as 2h or 7d")
	return cmd
}

// markExpirySuffix says when a mark expires. It returns "" if the mark doesn't, or is nil.
func (c *cli) markExpirySuffix(known *api.Known) string {
	if known == nil || known.Until == 0 {
		return ""
	}
	return ", at most until " + c.formatTime(known.Until)
}

// describeKnownFailure describes the mark that "spctl jobs known" puts on a failing job: who set it, when and why. It
// returns "" if known is nil.
func (c *cli) describeKnownFailure(known *api.Known) string {
	if known == nil {
		return ""
	}
	return term.JoinNonEmpty(": ", "by "+known.By+" at "+c.formatTime(known.Since)+c.markExpirySuffix(known),
		known.Remark)
}
