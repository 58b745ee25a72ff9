package main

import (
	"context"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api/client"
)

// anyJob is the empty job name. It asks for warnings about all jobs, instead of one particular job.
const anyJob = ""

// newParentCommand returns a command that only contains subcommands. Run by itself, it prints its help.
func newParentCommand(name, short string, subcommands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use:   name,
		Short: short,
		Args:  rejectUnknownCommand,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(subcommands...)
	return cmd
}

// withClient calls f with the API client and a context that expires after the request timeout.
func (c *cli) withClient(ctx context.Context, f func(ctx context.Context, cl *client.Client) error) error {
	cl, err := c.apiClient()
	if err != nil {
		return err
	}
	ctx, cancel := c.requestContext(ctx)
	defer cancel()
	return f(ctx, cl)
}

// clientRunE adapts f to cobra's RunE signature. It gives f the API client and a context with the request timeout.
func (c *cli) clientRunE(
	f func(ctx context.Context, cl *client.Client, args []string) error,
) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return c.withClient(cmd.Context(), func(ctx context.Context, cl *client.Client) error {
			return f(ctx, cl, args)
		})
	}
}

// printResponse prints a node's response. JSON and YAML are printed as received, and text is printed by showText. If
// err is not nil, it prints nothing and returns err.
func printResponse[T any](c *cli, resp client.Answer[T], err error, showText func(*T)) error {
	switch {
	case err != nil:
		return err
	case c.wantsJSONOrYAML():
		return c.printRaw(resp.Raw)
	}
	showText(&resp.Value)
	return c.outErr
}

// printList prints a list from the API as JSON, YAML or text. For text, it calls showText, or prints emptyMessage to
// standard error if the list is empty.
//
// err is the error from fetching the list. If it is not nil, printList just returns it.
func printList[T any](c *cli, list client.List[T], err error, emptyMessage string, showText func([]T)) error {
	if err != nil {
		return err
	}
	c.printFilterNotes(list.Notes)
	switch {
	case c.wantsJSONOrYAML():
		return printRawList(c, list)
	case len(list.Items) == 0:
		c.stderrUnlessQuiet("%s\n", emptyMessage)
		return nil
	}
	showText(list.Items)
	return c.outErr
}

// errorOrExitCode returns the error that an spctl command should end with. Normally that is err. If err is nil but the
// command did not succeed, it returns the given silentExitError, which sets the exit code without printing a message.
func errorOrExitCode(err error, succeeded bool, code silentExitError) error {
	if err == nil && !succeeded {
		return code
	}
	return err
}

// buildQuery returns a URL query with the non-empty entries of values.
func buildQuery(values map[string]string) url.Values {
	query := url.Values{}
	for name, value := range values {
		if value != "" {
			query.Set(name, value)
		}
	}
	return query
}

// collectNames returns the name of each item, for use in suggestions. err is the error from fetching the items. If err
// is not nil, collectNames returns nil.
func collectNames[T any](items []T, err error, name func(*T) string) []string {
	if err != nil {
		return nil
	}
	names := make([]string, len(items))
	for i := range items {
		names[i] = name(&items[i])
	}
	return names
}

// firstArgOr returns the first argument, or fallback if there are no arguments.
func firstArgOr(args []string, fallback string) string {
	if len(args) == 0 {
		return fallback
	}
	return args[0]
}
