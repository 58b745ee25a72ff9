package main

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/text/units"
)

func (c *cli) messagesCommand() *cobra.Command {
	var f searchFlags
	cmd := &cobra.Command{
		Use:   "messages [TEXT]",
		Short: "Group failure messages, or the lines that contain a text",
		Long: "Group the messages of machines that failed, or with TEXT all lines that contain it. Numbers, ids, " +
			"addresses, times and the machine's own name are ignored. The message with the most runs is first. The " +
			"exit code is 3 if there is none.",
		Args: argsInRange(0, "TEXT"), // TEXT is optional
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
			query, err := c.searchQuery(&f, firstArgOr(args, ""))
			if err != nil {
				return err
			}
			query.Set("limit", f.limitParameter())
			messages, err := cl.Messages(ctx, withRunsInProgress(query))
			if err := printResponse(c, messages, err, c.showMessageGroups); err != nil {
				return err
			}
			found := len(messages.Value.Items) > 0
			return c.reportSearchOutcome(ctx, cl, &f, messages.Value.SearchEnd, found, "no messages")
		}),
	}
	c.addSearchFlags(cmd, &f, "how many messages; 0 for all")
	cmd.Flags().Lookup("since").Usage = sinceActiveUsage
	return cmd
}

func (c *cli) showMessageGroups(all *api.Messages) {
	for i := range all.Items {
		c.showMessageGroup(&all.Items[i])
	}
	total := all.Messages // includes the messages beyond the limit
	if more := total - len(all.Items); more > 0 {
		c.stderrUnlessQuiet("%s not shown: raise --limit\n", units.FormatCount(more, "message"))
	}
	// Don't count the lines of runs whose output is gone, because reportSearchOutcome reports those runs.
	if lines := all.Ungrouped - all.UngroupedMissing; lines > 0 {
		c.stderrUnlessQuiet("%s not grouped: too many different messages, or the output is missing\n",
			units.FormatCount(lines, "line"))
	}
}

// showMessageGroup prints one result of "spctl messages": a message, and below it where and when the message occurred.
// The message has a line of its own, so that it is never truncated.
func (c *cli) showMessageGroup(m *api.Message) {
	example := &m.Examples[0]
	text := cmp.Or(m.Text, example.Line, "no output, "+formatStateAndExitCode(example))
	c.printNameOr(text, func() { c.showMessageWithOrigin(term.Printable(text), m) })
}

func (c *cli) showMessageWithOrigin(text string, m *api.Message) {
	example := &m.Examples[0]

	// Name the jobs and machines if there are few. Otherwise count them.
	jobs := units.FormatCount(m.Jobs, "job")
	if m.Jobs <= 2 {
		jobs = strings.Join(m.JobNames, " and ")
	}
	machines := units.FormatCount(m.Machines, "machine")
	if m.Machines <= 1 {
		machines = cmp.Or(example.Machine, "no machine")
	}
	period := c.formatShortTime(m.Last)
	if first := c.formatShortTime(m.First); first != period {
		period = first + " to " + period
	}

	c.stdout("%s\n  %s of %s on %s\n  %s; last: %s\n", text, units.FormatCount(m.Runs, "run"), term.Printable(jobs),
		term.Printable(machines), period, term.Printable(example.Run))
	if c.format == formatWide {
		c.stdout("  %s; last on %s\n", units.FormatCount(m.Lines, "line"), term.Printable(example.Machine))
	}
}
