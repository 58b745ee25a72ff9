package main

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
)

func (c *cli) eventsCommand() *cobra.Command {
	want := client.EventsAfter{Since: "0"}
	var since string
	cmd := &cobra.Command{
		Use:   "events [-f] [--topics LIST] [--since ID]",
		Short: "Show events: runs, machines, skipped runs, maintenance, the cluster",
		Long: "Show events, one per line. -f follows new events, starting now unless --since is given. " +
			"If the node dies, spctl continues on another node without losing an event.",
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case cmd.Flags().Changed("since"):
				want.Since = since
			case want.Follow:
				want.Since = ""
			}
			cl, err := c.connect()
			if err != nil {
				return err
			}
			return c.events(cmd.Context(), cl, want)
		},
	}
	cmd.Flags().BoolVarP(&want.Follow, "follow", "f", false, "follow new events")
	cmd.Flags().StringArrayVar(&want.Topics, "topics", nil, "only these: runs, machines, skips, maintenance, alerts, cluster, job:NAME, run:ID (a comma in a name is %2C)")
	cmd.Flags().StringVar(&since, "since", "0", "only events after the one with this id")
	return cmd
}

func (c *cli) events(ctx context.Context, cl *client.Client, want client.EventsAfter) error {
	ctx, cancel := c.follow(ctx)
	defer cancel()
	want.Trouble = c.sayTrouble
	return cl.Events(ctx, want, func(e client.StreamEvent) error {
		if e.Gap != nil {
			c.stderr("events after %s are no longer kept\n", printable(e.Gap.Since))
			return nil
		}
		if c.json() {
			return c.printJSON(e.Raw)
		}
		c.stdout("%s\n", c.eventLine(&e.Event))
		return c.outErr
	})
}

// eventLine says what an event tells.
func (c *cli) eventLine(e *api.Event) string {
	about := []string{cmp.Or(e.Run, e.Job), e.Machine, e.State}
	if e.Code != nil {
		about = append(about, fmt.Sprintf("code %d", *e.Code))
	}
	if e.OK != nil && e.Counted != nil {
		about = append(about, fmt.Sprintf("%d/%d", *e.OK, *e.Counted))
	}
	if e.Again {
		about = append(about, "(after an assumed result)")
	}
	if e.Actor != "" {
		about = append(about, "by "+e.Actor)
	}
	return fmt.Sprintf("%-9s %s  %-19s %s", e.ID, c.stamp(e.Time), e.Type, printable(joined("  ", append(about, e.Text)...)))
}
