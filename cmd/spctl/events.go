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
		Short: "Show what happened: runs, machines, skipped ticks, maintenance, the cluster",
		Long: "Show what happened, one event a line. With -f go on with what happens, from now on unless --since says otherwise; " +
			"a node that dies meanwhile costs nothing, another goes on after the last event.",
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
	cmd.Flags().BoolVarP(&want.Follow, "follow", "f", false, "go on with what happens")
	cmd.Flags().StringArrayVar(&want.Topics, "topics", nil, "only these: runs, machines, skips, maintenance, alerts, cluster, job:NAME, run:ID (a comma in a name is %2C)")
	cmd.Flags().StringVar(&since, "since", "0", "only what came after the event with this id")
	return cmd
}

func (c *cli) events(ctx context.Context, cl *client.Client, want client.EventsAfter) error {
	ctx, cancel := c.follow(ctx)
	defer cancel()
	want.Trouble = c.sayTrouble
	return cl.Events(ctx, want, func(e client.StreamEvent) error {
		if e.Gap != nil {
			c.stderr("events after %s are not there any more\n", printable(e.Gap.Since))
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
		about = append(about, "(after a presumed result)")
	}
	if e.Actor != "" {
		about = append(about, "by "+e.Actor)
	}
	return fmt.Sprintf("%-9s %s  %-19s %s", e.ID, c.stamp(e.Time), e.Type, printable(joined("  ", append(about, e.Text)...)))
}
