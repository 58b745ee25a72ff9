package main

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
)

// These are the values of client.EventOptions.AfterID that are not event IDs.
const (
	sinceOldestEvent = "0"
	sinceNextEvent   = ""
)

func (c *cli) eventsCommand() *cobra.Command {
	req := client.EventOptions{AfterID: sinceOldestEvent}
	var since string
	cmd := &cobra.Command{
		Use:   "events [-f] [--topics LIST] [--since ID]",
		Short: "Show events of runs, machines, maintenance and the cluster",
		Long: "Show events, one per line. -f follows new events, starting now unless --since is given. " +
			"If the node dies, spctl continues on another node without losing an event.",
		Args: exactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case cmd.Flags().Changed("since"):
				req.AfterID = since
			case req.Follow:
				req.AfterID = sinceNextEvent
			}
			cl, err := c.apiClient()
			if err != nil {
				return err
			}
			return c.streamEvents(cmd.Context(), cl, req)
		},
	}
	cmd.Flags().BoolVarP(&req.Follow, "follow", "f", false, "follow new events")
	cmd.Flags().StringArrayVar(&req.Topics, "topics", nil,
		"only these: runs, machines, skips, maintenance, alerts, cluster, job:NAME, run:ID (a comma in a name is %2C)")
	cmd.Flags().StringVar(&since, "since", sinceOldestEvent, "only events after the one with this id")
	return cmd
}

func (c *cli) streamEvents(ctx context.Context, cl *client.Client, req client.EventOptions) error {
	ctx, cancel := c.longRunningContext(ctx)
	defer cancel()
	req.OnRetry = c.printRetrying // called before each retry while no node responds
	return cl.Events(ctx, req, func(e client.StreamEvent) error {
		if e.Gap != nil {
			c.stderr("events after %s are no longer kept\n", term.Printable(e.Gap.Since))
			return nil
		}
		if c.wantsJSONOrYAML() {
			return c.printRaw(e.Raw)
		}
		c.printNameOr(e.Event.ID, func() { c.stdout("%s\n", c.eventLine(&e.Event)) })
		return c.outErr // stop once a write to standard output has failed
	})
}

// eventLine formats an event as one line.
func (c *cli) eventLine(e *api.Event) string {
	fields := []string{cmp.Or(e.Run, e.Job), e.Machine, e.State}
	if e.Code != nil {
		fields = append(fields, fmt.Sprintf("code %d", *e.Code))
	}
	if e.OK != nil && e.Counted != nil { // how many of a finished run's machines succeeded
		fields = append(fields, fmt.Sprintf("%d/%d", *e.OK, *e.Counted))
	}
	if e.Planned != 0 {
		fields = append(fields, "for "+c.formatTime(e.Planned))
	}
	if e.IsCorrection { // the machine's real result has replaced one that was assumed from its silence
		fields = append(fields, "(after an assumed result)")
	}
	if e.IsAlertUpdate {
		fields = append(fields, "(update)")
	}
	if e.Actor != "" {
		fields = append(fields, "by "+e.Actor)
	}
	fields = append(fields, e.Text)

	details := term.JoinNonEmpty("  ", fields...)
	heading := fmt.Sprintf("%-9s %s  %-19s ", e.ID, c.formatTime(e.Time), e.Type)
	return c.joinOrStack(heading, term.Printable(details))
}
