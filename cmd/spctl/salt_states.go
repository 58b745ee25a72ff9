package main

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/url"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/text/units"
)

const (
	// defaultStatesPeriod is how far back spctl states looks without --since, --until or --run.
	defaultStatesPeriod = "24h"
	// defaultStatesLimit is how many Salt states spctl lists if --limit is not given.
	defaultStatesLimit = 100
)

// saltStatesFlags holds the flags of spctl states.
type saltStatesFlags struct {
	searchFlags
	result, run string
}

func (c *cli) statesCommand() *cobra.Command {
	var f saltStatesFlags
	cmd := &cobra.Command{
		Use:   "states [TEXT]",
		Short: "List the Salt states that changed, would change or failed",
		Long: "List the Salt states that changed, would change or failed in the last 24 hours, with their machines. " +
			"TEXT selects the states whose function or ID contains it. The exit code is 3 if there is none.",
		Args: argsInRange(0, "TEXT"),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
			return c.listSaltStates(ctx, cl, &f, firstArgOr(args, ""))
		}),
	}
	c.addRunFilterFlags(cmd, &f.runFilterFlags)
	flags := cmd.Flags()
	flags.StringVar(&f.result, "result", "",
		"only states with these results, comma-separated: "+strings.Join(api.SaltStateResults(), ", "))
	flags.StringVar(&f.run, "run", "", "only this run")
	flags.IntVar(&f.limit, "limit", defaultStatesLimit, "how many states; 0 for all")
	flags.StringVar(&f.cursor, "cursor", "", "continue with the runs that an earlier call did not reach")
	c.registerFlagCompletion(cmd, "result", fixedCompleter(api.SaltStateResults()...))
	c.registerFlagCompletion(cmd, "run", recentRunIDs)
	return cmd
}

// listSaltStates prints the Salt states that match the flags. The text argument narrows the list to states with that
// text in their function or ID.
func (c *cli) listSaltStates(ctx context.Context, cl *client.Client, f *saltStatesFlags, text string) error {
	emptyMessage := "no states changed or failed"
	hasRunFilter := len(f.machines) > 0 || cmp.Or(f.job, f.group, f.state, f.outcome, f.cause, f.person) != ""
	if hasRunFilter || text != "" || f.result != "" {
		emptyMessage = "no matching states changed or failed"
	}

	// Set the default period in a copy. reportSearchOutcome takes f.since for a period that the user asked for, and
	// warns if the stored history is shorter.
	withDefaults := f.searchFlags
	if f.since == "" && f.until == "" && f.run == "" {
		withDefaults.since = defaultStatesPeriod
		emptyMessage += " in the last 24 hours"
	}

	query, err := c.searchQuery(&withDefaults, text)
	if err != nil {
		return err
	}
	query.Del("regexp") // spctl states has neither --regexp nor --ignore-case
	query.Del("ignore_case")
	maps.Copy(query, buildQuery(map[string]string{"limit": f.limitParameter(), "result": f.result, "run": f.run}))

	states, err := cl.SaltStates(ctx, query)
	if err := printResponse(c, states, err, c.showSaltStates); err != nil {
		return err
	}
	found := states.Value.Total > 0
	return c.reportSearchOutcome(ctx, cl, &f.searchFlags, states.Value.SearchEnd, found, emptyMessage)
}

func (c *cli) showSaltStates(all *api.SaltStates) {
	t := &term.Table{
		Header:          []string{"RESULT", "FUNCTION", "ID", "RUNS", "LAST", "MACHINES", "CAUSE", "JOBS", "LAST RUN"},
		WideColumns:     2, // the last two appear only with -o wide
		NameColumn:      term.NoNameColumn,
		EndsWithRemarks: true,
		OptionalColumns: []string{"RUNS"},
	}
	for i := range all.Items {
		s := &all.Items[i]
		if s.Result != api.SaltStateError { // an error has no ID
			t.Names = append(t.Names, s.ID)
		}
		t.AddRow(saltStateResultCell(s), s.Function, s.ID, s.Runs, c.formatShortTime(s.Last),
			c.formatSaltStateMachines(s), s.CauseText(), strings.Join(s.Jobs, ", "), s.LastRun)
	}
	if t.Len() > 0 {
		c.printTable(t)
	}
	c.reportOmittedSaltStates(all, "raise --limit")
}

// showSaltStatesOfRun prints the table of Salt states in "spctl runs show". It prints nothing if the run applies no
// states.
func (c *cli) showSaltStatesOfRun(ctx context.Context, cl *client.Client, run string) {
	resp, err := cl.SaltStates(ctx, url.Values{"run": {run}, "limit": {strconv.Itoa(defaultStatesLimit)}})
	if err == nil && !resp.Value.Complete {
		err = errors.New("the node could not read all output")
	}
	if err != nil {
		c.stderr("the list of Salt states is incomplete: %v\n", err)
	}

	t := &term.Table{Header: []string{"RESULT", "FUNCTION", "ID", "MACHINES", "CAUSE"}, EndsWithRemarks: true}
	for i := range resp.Value.Items {
		s := &resp.Value.Items[i]
		t.AddRow(saltStateResultCell(s), s.Function, s.ID, c.formatSaltStateMachines(s), s.CauseText())
	}
	if t.Len() > 0 {
		c.stdout("\n")
		c.printTable(t)
	}
	c.reportOmittedSaltStates(&resp.Value, "see spctl states --limit 0 --run "+shellQuote(run))
}

func (c *cli) reportOmittedSaltStates(all *api.SaltStates, advice string) {
	if more := all.Total - len(all.Items); more > 0 {
		c.stderrUnlessQuiet("%s not shown: %s\n", units.FormatCount(more, "state"), advice)
	}
	if all.Truncated {
		c.stderr("states may be missing: some output exceeded output_limit\n")
	}
	if all.Uncounted > 0 {
		c.stderr("%s not counted: there are too many different states\n", units.FormatCount(all.Uncounted, "result"))
	}
}

func saltStateResultCell(s *api.SaltState) term.Cell {
	switch s.Result {
	case api.SaltStateChanged:
		return term.Cell{Text: s.Result}
	case api.SaltStateWouldChange:
		return term.Cell{Text: s.Result, Color: term.Yellow}
	default:
		return term.Cell{Text: s.Result, Color: term.Red}
	}
}

// formatSaltStateMachines lists the first few machines in a Salt state's result, and counts the rest. With -o wide, it
// lists every machine that the node's response names.
func (c *cli) formatSaltStateMachines(s *api.SaltState) string {
	const maxNames = 4
	limit := maxNames
	if c.format == formatWide {
		limit = len(s.Machines)
	}
	return units.JoinNames(s.Machines, s.MachineCount, limit)
}
