package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
)

func (c *cli) activityCommand() *cobra.Command {
	var person, kinds, group string
	var limit int
	cmd := &cobra.Command{
		Use:   "activity",
		Short: "List who started, killed, paused or changed what, newest first",
		Args:  exactArgs(),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, _ []string) error {
			if limit < 0 {
				return usageErrorf("--limit is negative")
			}
			query := buildQuery(map[string]string{"person": person, "kind": kinds, "group": group})
			actions, err := cl.Activity(ctx, query, limit)
			return printList(c, actions, err, "no actions", func(items []api.Action) {
				c.showActions(items)
				if actions.Next != "" {
					c.stderrUnlessQuiet("older actions may follow; raise --limit\n")
				}
			})
		}),
	}
	cmd.Flags().StringVar(&person, "person", "", "only this user's actions")
	cmd.Flags().StringVar(&kinds, "kind", "", "only these kinds: "+strings.Join(api.ActionKinds(), ", "))
	c.addGroupFlag(cmd, &group)
	cmd.Flags().IntVar(&limit, "limit", 30, "at most this many; 0 for all")
	return cmd
}

func (c *cli) showActions(actions []api.Action) {
	t := &term.Table{Header: []string{"TIME", "BY", "ACTION", "NOTE"}, NameColumn: 2, EndsWithRemarks: true}
	for i := range actions {
		a := &actions[i]
		text := term.JoinNonEmpty(" ", a.Verb, a.Subject, a.CommandScope)

		// One request can affect several subjects, such as jobs. Only one of them is named.
		if a.More > 0 {
			text += fmt.Sprintf(" and %d more", a.More)
		}

		var until string
		if a.Until != 0 {
			until = "until " + c.formatMinute(a.Until)
		}

		t.AddRow(c.formatMinute(a.Time), a.Person, text, term.JoinNonEmpty(" · ", until, a.Note, a.Run))
	}
	c.printTable(t)
}
