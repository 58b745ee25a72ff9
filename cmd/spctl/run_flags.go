package main

import (
	"maps"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
)

// runFilterFlags holds the flags that filter runs. All commands that query the history share them.
type runFilterFlags struct {
	state, job, group, outcome, cause, person, since, until string
	machines                                                []string
}

// addRunFilterFlags adds the flags that filter runs, such as --since and --job, to cmd.
func (c *cli) addRunFilterFlags(cmd *cobra.Command, f *runFilterFlags) {
	flags := cmd.Flags()
	states := append(api.RunStateNames(), "unfinished", api.StateUnsuccessful)
	outcomes := append(api.TargetStateNames(), "unfinished")
	flags.StringVar(&f.since, "since", "", "only runs that started since: 2h, 22:00, yesterday 18:00, 2026-12-24")
	flags.StringVar(&f.until, "until", "", "only runs that started before this time")
	flags.StringVar(&f.job, "job", "", "only runs of these jobs, comma-separated; patterns such as backup-* work")
	flags.StringVar(&f.group, "group", "", "only runs of this group's jobs")
	flags.StringArrayVarP(&f.machines, "machine", "m", nil,
		"only runs on one of these machines; patterns such as web-* work")
	flags.StringVar(&f.state, "state", "", "only runs in these states, comma-separated: "+strings.Join(states, ", "))
	flags.StringVar(&f.outcome, "outcome", "",
		"only runs in which a machine (one of -m, if given) has one of these states, such as failed,lost")
	flags.StringVar(&f.cause, "cause", "",
		"only runs with these causes, comma-separated: "+strings.Join(api.CauseNames(), ", "))
	flags.StringVar(&f.person, "person", "", "only runs that this person started or killed")
	c.registerFlagCompletion(cmd, "machine", machineNames)
	c.registerFlagCompletion(cmd, "group", groupNames)
	c.registerFlagCompletion(cmd, "job", allJobNames)
	c.registerFlagCompletion(cmd, "state", fixedCompleter(states...))
	c.registerFlagCompletion(cmd, "outcome", fixedCompleter(outcomes...))
	c.registerFlagCompletion(cmd, "cause", fixedCompleter(api.CauseNames()...))
}

// runFilterQuery builds an API query from the flags that filter runs.
func (c *cli) runFilterQuery(f runFilterFlags) (url.Values, error) {
	machines, err := parseMachineNames(f.machines)
	if err != nil {
		return nil, err
	}
	since, until, err := c.parsePeriod(f.since, f.until)
	if err != nil {
		return nil, err
	}
	return buildQuery(map[string]string{
		"job":     f.job,
		"state":   f.state,
		"group":   f.group,
		"machine": strings.Join(machines, ","),
		"outcome": f.outcome,
		"cause":   f.cause,
		"person":  f.person,
		"since":   since,
		"until":   until,
	}), nil
}

// sinceActiveUsage describes --since for the commands that call withRunsInProgress.
const sinceActiveUsage = "only runs that were in progress since: 2h, 22:00, yesterday 18:00, 2026-12-24"

// withRunsInProgress returns the query, widened to the runs that began before its period and ended in it.
func withRunsInProgress(query url.Values) url.Values {
	if !query.Has("since") {
		return query
	}
	widened := maps.Clone(query)
	widened.Del("since")
	widened.Set("active_since", query.Get("since"))
	return widened
}
