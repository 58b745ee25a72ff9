package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
)

func (c *cli) knownCommand() *cobra.Command {
	var off bool
	cmd := &cobra.Command{
		Use:   "known JOB [REMARK]",
		Short: "Mark a job's failure as known until its next success, so that new failures stand out",
		Args:  between(1, "JOB", "REMARK"),
		RunE: c.asking(func(ctx context.Context, cl *client.Client, args []string) error {
			if off && len(args) > 1 {
				return usage("--off takes no remark")
			}
			var answer client.Answer[api.KnownJob]
			var err error
			if off {
				answer, err = cl.UnmarkKnown(ctx, args[0])
			} else {
				answer, err = cl.MarkKnown(ctx, args[0], optional(args[1:], ""))
			}
			return answered(c, answer, missingJob(ctx, cl, args[0], err), func(*api.KnownJob) {
				if off {
					c.stdout("the failure of %s is not marked as known\n", printable(args[0]))
				} else {
					c.stdout("the failure of %s is marked as known until its next success\n", printable(args[0]))
				}
			})
		}),
	}
	cmd.Flags().BoolVar(&off, "off", false, "remove the mark")
	return cmd
}
