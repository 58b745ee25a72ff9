package main

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
)

// completionTimeout limits how long shell completion waits for a node.
const completionTimeout = 2 * time.Second

// completer returns the candidates for shell completion, such as the names of all jobs.
type completer func(ctx context.Context, cl *client.Client) []string

// completeFirstArg sets up shell completion for the first argument of cmd, and returns cmd.
func (c *cli) completeFirstArg(cmd *cobra.Command, complete completer) *cobra.Command {
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return c.runCompleter(cmd.Context(), complete), cobra.ShellCompDirectiveNoFileComp
	}
	return cmd
}

// registerFlagCompletion sets up shell completion for a flag's value. If the user is typing a comma-separated list,
// only the last element is completed.
func (c *cli) registerFlagCompletion(cmd *cobra.Command, flag string, complete completer) {
	err := cmd.RegisterFlagCompletionFunc(flag,
		func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
			prefix := typed[:strings.LastIndexByte(typed, ',')+1] // "web-1," for "web-1,we"
			candidates := c.runCompleter(cmd.Context(), complete)
			for i := range candidates {
				candidates[i] = prefix + candidates[i]
			}
			return candidates, cobra.ShellCompDirectiveNoFileComp
		})
	if err != nil {
		panic(err) // the flag does not exist, or already has a completion function
	}
}

// runCompleter calls complete with an API client and a short timeout, and returns its candidates. It reports no errors,
// because shell completion can't show them.
func (c *cli) runCompleter(ctx context.Context, complete completer) []string {
	// Messages would garble the command line that the user is typing.
	c.authWarned = true // suppresses the warning that authentication is off
	c.quiet = true

	cl, err := c.apiClient()
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, completionTimeout)
	defer cancel()
	return complete(ctx, cl)
}

// fixedCompleter returns a completer that offers a fixed list of values.
func fixedCompleter(list ...string) completer {
	return func(context.Context, *client.Client) []string { return list }
}

func groupNames(ctx context.Context, cl *client.Client) []string {
	jobs, err := cl.Jobs(ctx, nil, allListItems)
	groups := collectNames(jobs.Items, err, func(j *api.Job) string { return j.Group })
	slices.Sort(groups)
	return slices.Compact(groups)
}

// maxRunSuggestions is how many of the newest runs shell completion offers.
const maxRunSuggestions = 50

func recentRunIDs(ctx context.Context, cl *client.Client) []string {
	return fetchRunIDs(ctx, cl, nil)
}

func unfinishedRunIDs(ctx context.Context, cl *client.Client) []string {
	return fetchRunIDs(ctx, cl, url.Values{"state": {"unfinished"}})
}

// jobNamesAndRunIDs returns the shell completion candidates for an argument that is either a job name or a run ID.
func jobNamesAndRunIDs(ctx context.Context, cl *client.Client) []string {
	return append(allJobNames(ctx, cl), recentRunIDs(ctx, cl)...)
}

func fetchRunIDs(ctx context.Context, cl *client.Client, query url.Values) []string {
	runs, err := cl.Runs(ctx, query, maxRunSuggestions)
	return collectNames(runs.Items, err, func(r *api.Run) string { return r.ID })
}

func machineNames(ctx context.Context, cl *client.Client) []string {
	machines, err := cl.Fleet(ctx)
	return collectNames(machines.Items, err, func(m *api.FleetMachine) string { return m.Machine })
}

func nodeNames(ctx context.Context, cl *client.Client) []string {
	cluster, err := cl.Cluster(ctx)
	return collectNames(cluster.Value.Members, err, func(m *api.ClusterMember) string { return m.Name })
}

func tokenNames(ctx context.Context, cl *client.Client) []string {
	const includeRevoked = false
	tokens, err := cl.Tokens(ctx, includeRevoked)
	return collectNames(tokens.Items, err, func(t *api.Token) string { return t.Name })
}

func channelNames(ctx context.Context, cl *client.Client) []string {
	resp, err := cl.Notifications(ctx)
	return collectNames(resp.Value.Channels, err, func(ch *api.Channel) string { return ch.Name })
}
