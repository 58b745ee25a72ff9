package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
)

func (c *cli) knownFailureCommand() *cobra.Command {
	var off bool
	cmd := &cobra.Command{
		Use:   "known JOB [REMARK]",
		Short: "Mark a job's failure as known until its next success, so that new failures stand out",
		Args:  argsInRange(1, "JOB", "REMARK"),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
			if off && len(args) > 1 {
				return usageErrorf("--off takes no remark")
			}
			job := args[0]
			remark := firstArgOr(args[1:], "")

			var resp client.Answer[api.KnownJob]
			var err error
			if off {
				resp, err = cl.UnmarkKnown(ctx, job)
			} else {
				resp, err = cl.MarkKnown(ctx, job, remark)
			}
			err = explainJobNotFound(ctx, cl, job, err)

			return printResponse(c, resp, err, func(*api.KnownJob) {
				if off {
					c.stdout("the failure of %s is not marked as known\n", printable(job))
				} else {
					c.stdout("the failure of %s is marked as known until its next success\n", printable(job))
				}
			})
		}),
	}
	cmd.Flags().BoolVar(&off, "off", false, "remove the mark")
	return cmd
}

// describeKnownFailure describes the mark that "spctl jobs known" puts on a failing job: who set it, when and why. It
// returns "" if known is nil.
func (c *cli) describeKnownFailure(known *api.Known) string {
	if known == nil {
		return ""
	}
	return joinNonEmpty(": ", "by "+known.By+" at "+c.formatTime(known.Since), known.Remark)
}
