package main

import (
	"context"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api/client"
)

// group makes a command that only holds others.
func (c *cli) group(name, short string, subs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: name, Short: short, Args: c.noCommand, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	cmd.AddCommand(subs...)
	return cmd
}

// ask does what asks a node and answers, for as long as that may take.
func (c *cli) ask(ctx context.Context, f func(ctx context.Context, cl *client.Client) error) error {
	cl, err := c.connect()
	if err != nil {
		return err
	}
	ctx, cancel := c.within(ctx)
	defer cancel()
	return f(ctx, cl)
}

// asking makes a command of what asks a node and answers.
func (c *cli) asking(f func(ctx context.Context, cl *client.Client, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return c.ask(cmd.Context(), func(ctx context.Context, cl *client.Client) error { return f(ctx, cl, args) })
	}
}

// answered shows what a node said: to programs as it came, to people by show.
func answered[T any](c *cli, answer client.Answer[T], err error, show func(*T)) error {
	switch {
	case err != nil:
		return err
	case c.json():
		return c.printJSON(answer.Raw)
	}
	show(&answer.Value)
	return c.outErr
}

// listed shows a list: to programs as it came, to people by show, or that there is nothing in it.
func listed[T any](c *cli, list client.List[T], err error, none string, show func([]T)) error {
	switch {
	case err != nil:
		return err
	case c.json():
		return printList(c, list)
	case len(list.Items) == 0:
		c.stderrUnlessQuiet("%s\n", none)
		return nil
	}
	show(list.Items)
	return c.outErr
}

// judged ends spctl with a code if all was shown, and is not as it should be.
func judged(err error, good bool, code exitError) error {
	if err == nil && !good {
		return code
	}
	return err
}

// queryOf makes a query of the values that are not empty.
func queryOf(values map[string]string) url.Values {
	query := url.Values{}
	for name, value := range values {
		if value != "" {
			query.Set(name, value)
		}
	}
	return query
}

// namesOf gives the names in a list, none if it could not be had: they are only offered.
func namesOf[T any](items []T, err error, name func(*T) string) []string {
	if err != nil {
		return nil
	}
	names := make([]string, len(items))
	for i := range items {
		names[i] = name(&items[i])
	}
	return names
}

// optional gives an argument that may be left out.
func optional(args []string, otherwise string) string {
	if len(args) == 0 {
		return otherwise
	}
	return args[0]
}
