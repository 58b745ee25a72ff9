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
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/text/units"
)

func (c *cli) notifyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "notify",
		Short: "Show notification channels and their messages; test a channel",
		Long: "Show the notification channels, recent notifications, and those waiting because a channel doesn't " +
			"accept them.\n\n" +
			"Channels are defined in the configuration files: spctl help notifications.",
		Args: rejectUnknownCommand,
		RunE: c.clientRunE(c.listNotifications),
	}
	cmd.AddCommand(c.completeFirstArg(&cobra.Command{
		Use:   "test CHANNEL",
		Short: "Send a test message from every node, since any node can become the leader",
		Args:  exactArgs("CHANNEL"),
		RunE:  c.clientRunE(c.testChannel),
	}, channelNames))
	return cmd
}

func (c *cli) listNotifications(ctx context.Context, cl *client.Client, _ []string) error {
	resp, err := cl.Notifications(ctx)
	return printResponse(c, resp, err, c.showNotifications)
}

func (c *cli) showNotifications(n *api.Notifications) {
	for _, h := range n.Heartbeats {
		c.printWarnings(heartbeatFailureLine(h))
	}
	if len(n.Channels) == 0 {
		c.stderrUnlessQuiet("nobody is notified: the configuration has no channel; see: spctl help notifications\n")
		return
	}

	t := &term.Table{Header: []string{"CHANNEL", "KIND", "TO", "WAITING", "LAST"}}
	for i := range n.Channels {
		ch := &n.Channels[i]
		waiting := term.Colored(fmt.Sprint(ch.Waiting), term.Plain)
		if ch.Waiting > 0 {
			waiting.Color = term.Yellow
		}
		t.AddRow(ch.Name, ch.Kind, ch.To, waiting, c.relativeTime(ch.Last))
	}
	c.printTable(t)
	for i := range n.Channels {
		c.printWarnings(c.channelWarnings(&n.Channels[i])...)
	}
	c.showRecentNotifications(n.Recent)
}

// channelWarnings returns the problems of a notification channel that need an operator's attention.
func (c *cli) channelWarnings(ch *api.Channel) (lines []string) {
	if ch.Problem != "" {
		began := c.relativeTime(ch.Since)
		lines = append(lines, fmt.Sprintf("%s is not accepting messages: %s (began %s)", ch.Name, ch.Problem, began))
	}
	if ch.Refused > 0 { // notifications that the cluster gave up sending
		lines = append(lines, undeliveredNotificationsLine(ch))
	}
	if ch.Dropped > 0 {
		events := units.FormatCount(int(ch.Dropped), "event")
		lines = append(lines, fmt.Sprintf(
			"%s may have missed notifications: feed_total or a damaged file dropped %s", ch.Name, events))
	}
	return lines
}

// undeliveredNotificationsLine says how many notifications the cluster gave up sending to a channel, and why.
func undeliveredNotificationsLine(ch *api.Channel) string {
	changes := units.FormatCount(int(ch.Refused), "change")
	return fmt.Sprintf("%s was not notified of %s; last error: %s", ch.Name, changes, ch.Refusal)
}

func heartbeatFailureLine(h api.Heartbeat) string {
	return fmt.Sprintf("heartbeat of %s is failing: %s", h.Job, h.Problem)
}

// showRecentNotifications prints a table of sent and pending notifications.
func (c *cli) showRecentNotifications(recent []api.Notification) {
	if len(recent) == 0 {
		c.stderrUnlessQuiet("no notifications yet\n")
		return
	}

	c.stdout("\n")
	t := &term.Table{
		Header:          []string{"TIME", "WHAT", "JOB", "RUN", "SENT TO", "WAITS FOR"},
		NameColumn:      term.NoNameColumn,
		OptionalColumns: []string{"RUN"},
	}
	hasUndelivered := slices.ContainsFunc(recent, func(n api.Notification) bool { return len(n.NotDeliveredTo) > 0 })
	if hasUndelivered {
		t.Header = append(t.Header, "NOT SENT TO")
	}

	for i := range recent {
		n := &recent[i]
		jobOrText := cmp.Or(n.Job, n.Text)
		sentTo := strings.Join(n.DeliveredTo(), ", ")
		waitsFor := term.Colored(strings.Join(n.Waiting, ", "), term.Yellow)
		cells := []any{c.relativeTime(n.Time), notificationKindCell(n), jobOrText, n.Run, sentTo, waitsFor}
		if hasUndelivered {
			cells = append(cells, term.Colored(strings.Join(n.NotDeliveredTo, ", "), term.Red))
		}
		t.AddRow(cells...)
	}
	c.printTable(t)
}

// notificationKindCell returns a table cell that says what a notification is about.
func notificationKindCell(n *api.Notification) term.Cell {
	switch {
	case n.Resolved: // an alert has ended
		return term.Colored(n.ResolvedText(), term.Green)
	case n.UpdateText() != "":
		return term.Colored(n.UpdateText(), term.Yellow)
	case n.Kind == "output": // a job's output, which is not a problem
		return term.Colored(n.Kind, term.Plain)
	default:
		return term.Colored(n.Kind, term.Red)
	}
}

// testChannel makes every node send a test message to the channel in args[0]. If one fails, spctl exits with
// exitFailed.
func (c *cli) testChannel(ctx context.Context, cl *client.Client, args []string) error {
	resp, err := cl.TestChannel(ctx, args[0]) // printResponse handles err
	allSent := true
	t := &term.Table{Header: []string{"NODE", "TEST MESSAGE"}}
	for _, n := range resp.Value.Nodes {
		if n.Problem == "" {
			t.AddRow(n.Node, term.Colored("sent", term.Green))
		} else {
			t.AddRow(n.Node, term.Colored("not sent: "+n.Problem, term.Red))
			allSent = false
		}
	}
	err = printResponse(c, resp, err, func(*api.ChannelTested) { c.printTable(t) })
	return errorOrExitCode(err, allSent, exitFailed)
}
