package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) notifyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "notify",
		Short: "Show notification channels and their sent and pending messages; test a channel",
		Long: "Show the notification channels, recent notifications, and those waiting because a channel doesn't accept them.\n\n" +
			"Channels are defined in the configuration files: spctl help notifications.",
		Args: c.noCommand,
		RunE: c.asking(c.notifications),
	}
	cmd.AddCommand(c.completing(&cobra.Command{
		Use:   "test CHANNEL",
		Short: "Send a test message from every node, since any node can become the leader",
		Args:  exactly("CHANNEL"),
		RunE:  c.asking(c.testChannel),
	}, (*cli).channelNames))
	return cmd
}

func (c *cli) notifications(ctx context.Context, cl *client.Client, _ []string) error {
	answer, err := cl.Notifications(ctx)
	return answered(c, answer, err, c.showNotifications)
}

func (c *cli) showNotifications(n *api.Notifications) {
	for _, h := range n.Heartbeats {
		c.heed(heartbeatLine(h))
	}
	if len(n.Channels) == 0 {
		c.stderrUnlessQuiet("nobody is notified: the configuration has no channel; see: spctl help notifications\n")
		return
	}
	t := &table{head: []string{"CHANNEL", "KIND", "TO", "WAITING", "LAST"}}
	for i := range n.Channels {
		ch := &n.Channels[i]
		waiting := cell{fmt.Sprint(ch.Waiting), plain}
		if ch.Waiting > 0 {
			waiting.color = yellow
		}
		t.row(ch.Name, ch.Kind, ch.To, waiting, c.when(ch.Last))
	}
	c.show(t)
	for i := range n.Channels {
		c.heed(c.channelWarnings(&n.Channels[i])...)
	}
	c.showTold(n.Recent)
}

// channelWarnings says what somebody should do about a channel.
func (c *cli) channelWarnings(ch *api.Channel) (lines []string) {
	if ch.Problem != "" {
		lines = append(lines, fmt.Sprintf("%s is not accepting messages: %s (began %s)", ch.Name, ch.Problem, c.when(ch.Since)))
	}
	if ch.Refused > 0 {
		lines = append(lines, refusedLine(ch))
	}
	if ch.Dropped > 0 {
		lines = append(lines, fmt.Sprintf("%s may have missed notifications: feed_total dropped %s before they were read", ch.Name, units.Count(int(ch.Dropped), "event"))) //nolint:gosec // a count
	}
	return lines
}

func refusedLine(ch *api.Channel) string {
	return fmt.Sprintf("%s was not notified of %s; last error: %s", ch.Name, units.Count(int(ch.Refused), "change"), ch.Refusal) //nolint:gosec // a count
}

func heartbeatLine(h api.Heartbeat) string {
	return fmt.Sprintf("heartbeat of %s is failing: %s", h.Job, h.Problem)
}

// showTold lists what was told, and what is to be.
func (c *cli) showTold(all []api.Notification) {
	if len(all) == 0 {
		c.stderrUnlessQuiet("no notifications yet\n")
		return
	}
	c.stdout("\n")
	t := &table{head: []string{"TIME", "WHAT", "JOB", "RUN", "TOLD", "WAITS FOR"}}
	lost := slices.ContainsFunc(all, func(n api.Notification) bool { return len(n.NotTold) > 0 })
	if lost {
		t.head = append(t.head, "NOT TOLD")
	}
	for i := range all {
		n := &all[i]
		what := cell{n.Kind, red}
		if n.Over {
			what = cell{"ok again", green}
		}
		cells := []any{c.when(n.Time), what, cmp.Or(n.Job, n.Text), n.Run, strings.Join(n.Told(), ", "), cell{strings.Join(n.Waiting, ", "), yellow}}
		if lost {
			cells = append(cells, cell{strings.Join(n.NotTold, ", "), red})
		}
		t.row(cells...)
	}
	c.show(t)
}

func (c *cli) testChannel(ctx context.Context, cl *client.Client, args []string) error {
	answer, err := cl.TestChannel(ctx, args[0])
	good := true
	t := &table{head: []string{"NODE", "TEST MESSAGE"}}
	for _, n := range answer.Value.Nodes {
		if n.Problem == "" {
			t.row(n.Node, cell{"sent", green})
		} else {
			t.row(n.Node, cell{"not sent: " + n.Problem, red})
			good = false
		}
	}
	err = answered(c, answer, err, func(*api.ChannelTested) { c.show(t) })
	return judged(err, good, exitFailed)
}
