package main

import (
	"context"
	"fmt"
	"maps"
	"math"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// searchFlags holds the flags of the commands that search the output of runs, such as "spctl search".
type searchFlags struct {
	runFilterFlags
	regexp, ignoreCase bool
	limit              int
	cursor             string
}

// limitParameter returns --limit as the value of a query parameter. A limit of 0, which means all, becomes a very
// large number.
func (f *searchFlags) limitParameter() string {
	if f.limit == 0 {
		return strconv.Itoa(math.MaxInt32)
	}
	return strconv.Itoa(f.limit)
}

func (c *cli) addSearchFlags(cmd *cobra.Command, f *searchFlags, limitUsage string) {
	c.addRunFilterFlags(cmd, &f.runFilterFlags)
	flags := cmd.Flags()
	flags.BoolVarP(&f.regexp, "regexp", "E", false, "TEXT is a regular expression (RE2)")
	flags.BoolVarP(&f.ignoreCase, "ignore-case", "i", false, "ignore upper and lower case")
	flags.IntVar(&f.limit, "limit", 20, limitUsage)
	flags.StringVar(&f.cursor, "cursor", "", "continue with the runs that an earlier search did not reach")
}

func (c *cli) searchQuery(f *searchFlags, text string) (url.Values, error) {
	if f.limit < 0 {
		return nil, usageErrorf("--limit %d is out of range", f.limit).WithHint("1 or more, or 0 for all")
	}
	query, err := c.runFilterQuery(f.runFilterFlags)
	if err != nil {
		return nil, err
	}
	maps.Copy(query, buildQuery(map[string]string{
		"q":           text,
		"regexp":      strconv.FormatBool(f.regexp),
		"ignore_case": strconv.FormatBool(f.ignoreCase),
		"cursor":      f.cursor,
	}))
	return query, nil
}

func (c *cli) searchCommand() *cobra.Command {
	var f searchFlags
	var lines int
	cmd := &cobra.Command{
		Use:   "search TEXT",
		Short: "Find the runs whose output contains a text, newest first",
		Long: "Find the runs whose output contains a text, newest first, and show the matching lines as they are " +
			"found. -o json prints one object for each run, -o name only the runs. The exit code is 3 if nothing " +
			"matches.",
		Args: exactArgs("TEXT"),
		RunE: func(cmd *cobra.Command, args []string) error {
			query, err := c.searchQuery(&f, args[0])
			if err != nil {
				return err
			}
			query.Set("lines", strconv.Itoa(lines))
			cl, err := c.apiClient()
			if err != nil {
				return err
			}
			ctx, cancel := c.longRunningContext(cmd.Context())
			defer cancel()
			found := false
			query = withRunsInProgress(query)
			end, err := cl.Search(ctx, query, f.limit, func(r client.Answer[api.FoundRun]) error {
				found = true
				return printResponse(c, r, nil, func(r *api.FoundRun) {
					c.printNameOr(r.Run.ID, func() { c.showFoundRun(r) })
				})
			})
			if err != nil {
				return err
			}
			return c.reportSearchOutcome(ctx, cl, &f, end, found, "no stored output matches")
		},
	}
	c.addSearchFlags(cmd, &f, "how many runs; 0 for all")
	cmd.Flags().Lookup("since").Usage = sinceActiveUsage
	cmd.Flags().IntVar(&lines, "lines", 10, "how many lines to show of each run, up to 1000")
	return cmd
}

func (c *cli) showFoundRun(r *api.FoundRun) {
	state := c.colorize(runResultCell(&r.Run).Color, r.Run.State)
	c.stdout("%s  %s  %s on %s\n", term.Printable(r.Run.ID), state,
		units.FormatCount(r.Matches, "line"), units.FormatCount(r.Machines, "machine"))
	for i := range r.Lines {
		l := &r.Lines[i]
		origin := fmt.Sprintf("  %s  %s  %s  ", c.formatTime(l.Time), term.Printable(l.Machine),
			formatStateAndExitCode(l))
		c.stdoutVerbatim(c.joinOrStack(origin, term.Printable(l.Line)) + "\n")
	}
	if more := r.Matches - len(r.Lines); more > 0 && len(r.Lines) > 0 {
		c.stdout("  and %d more\n", more)
	}
}

func formatStateAndExitCode(l *api.FoundLine) string {
	if l.State == model.Failed.String() {
		return fmt.Sprintf("%s (%d)", l.State, l.Code)
	}
	return l.State
}

// reportSearchOutcome prints what a search left out, such as older runs or deleted output. It returns the error that
// determines the exit code. found says whether anything matched, and emptyMessage is printed if nothing did.
func (c *cli) reportSearchOutcome(
	ctx context.Context, cl *client.Client, f *searchFlags, end api.SearchEnd, found bool, emptyMessage string,
) error {
	// If nothing matched, the job's name may be misspelled.
	if !found && end.Complete {
		if err := checkJobFilter(ctx, cl, f.job); err != nil {
			return err
		}
	}

	c.printFilterNotes(end.Notes)
	if end.NextCursor != "" {
		c.stderrUnlessQuiet("older runs were not searched; continue with --cursor %s\n", term.Printable(end.NextCursor))
	}
	c.printMissingOutput(end.Missing)
	if (f.since != "" || !found) && !end.NothingDeleted {
		c.warnIfHistoryIncomplete(end.HistoryFrom, end.ShorterHistoryJobs)
	}

	switch {
	case end.Unreadable > 0:
		return model.Errorf(model.CodeInternal,
			"the result is incomplete: the node could not read %s of output",
			units.FormatCount(end.Unreadable, "file")).
			WithHint("ask another node")
	case found:
		return nil
	case !end.Complete: // nothing matched so far, but the search stopped before the oldest run
		return silentExitError(exitTimeout)
	}
	if end.Missing != (api.MissingOutput{}) {
		emptyMessage = "nothing was found in the output that is still stored"
	}
	c.stderrUnlessQuiet("%s\n", emptyMessage)
	return silentExitError(exitNotFound)
}

// printMissingOutput reports the runs that a search could not read because their output is gone.
func (c *cli) printMissingOutput(missing api.MissingOutput) {
	atLeast := ""
	if missing.AtLeast {
		atLeast = "at least "
	}
	report := func(runs int, reason string) {
		if runs > 0 {
			c.stderr("the output of %s%s could not be searched: it was %s\n",
				atLeast, units.FormatCount(runs, "run"), reason)
		}
	}
	report(missing.Deleted, reasonDeleted)
	report(missing.NotRestored, reasonNotRestored)
	if missing.AtLeast && missing.Deleted == 0 && missing.NotRestored == 0 {
		c.stderr("some output may have been deleted: not all runs were checked for that\n")
	}
}
