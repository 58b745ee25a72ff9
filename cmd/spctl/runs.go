package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/suggest"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) runsCommand() *cobra.Command {
	var f runFilterFlags
	var limit int
	var cursor string
	cmd := &cobra.Command{
		Use:   "runs [JOB]",
		Short: "List runs, newest first; show one and its machines",
		Args:  argsInRange(0, "JOB"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 && f.job != "" {
				return usageErrorf("the job is given twice").WithHint("usage: %s", cmd.UseLine())
			}
			if len(args) == 1 {
				f.job = args[0]
			}
			if limit < 1 {
				return usageErrorf("--limit %d is out of range", limit).WithHint("1 or more")
			}
			query, err := c.runFilterQuery(f)
			if err != nil {
				return err
			}
			if cursor != "" {
				query.Set("cursor", cursor)
			}
			return c.withClient(cmd.Context(), func(ctx context.Context, cl *client.Client) error {
				return c.listRuns(ctx, cl, query, limit)
			})
		},
	}
	c.addRunFilterFlags(cmd, &f)
	cmd.Flags().IntVar(&limit, "limit", 20, "maximum number to list")
	cmd.Flags().StringVar(&cursor, "cursor", "", "continue a list from its next_cursor")
	cmd.AddCommand(c.runsShowCommand(), c.runsMachinesCommand())
	return c.completeFirstArg(cmd, (*cli).jobNames)
}

func (c *cli) listRuns(ctx context.Context, cl *client.Client, query url.Values, limit int) error {
	runs, err := cl.Runs(ctx, query, limit)
	if err != nil {
		return err
	}
	if len(runs.Items) == 0 {
		if err := checkJobFilter(ctx, cl, query.Get("job")); err != nil {
			return err
		}
	}
	c.printFilterNotes(runs.Notes)
	if c.wantsJSONOrYAML() {
		return printRawList(c, runs)
	}
	c.showRuns(runs)
	return nil
}

func (c *cli) showRuns(runs client.List[api.Run]) {
	if len(runs.Items) == 0 {
		c.stderrUnlessQuiet("no runs\n")
		return
	}
	if runs.Items[0].Machine != nil {
		c.printTable(c.machineRunsTable(runs.Items))
	} else {
		c.printTable(c.runsTable(runs.Items))
	}
	if runs.Next != "" {
		c.stderrUnlessQuiet("there are more: --limit, or --cursor %s\n", runs.Next)
	}
}

func (c *cli) runsTable(runs []api.Run) *table {
	t := &table{
		header: []string{
			"RUN", "STARTED", "BY", "TOOK", "RESULT", "NOTE", "GROUP", "BEGAN", "ENDED", "CAUSE", "ORIGIN",
		},
		wideColumns:    5,
		wrapLastColumn: true,
		optional:       []string{"BY", "TOOK"},
	}
	for i := range runs {
		r := &runs[i]
		t.addRow(r.ID, c.relativeTime(r.Claimed), startedBy(r), c.formatRunDuration(r), c.runResultCell(r),
			c.runNotesText(r), r.Group, c.formatTime(r.Claimed), c.formatTime(r.Ended), r.Cause, r.Origin)
	}
	return t
}

// machineRunsTable returns a table of runs that also shows one machine's result in each run.
func (c *cli) machineRunsTable(runs []api.Run) *table {
	t := &table{
		header: []string{
			"RUN", "STARTED", "BY", "TOOK", "RESULT", "NOTE", "THIS MACHINE", "CODE", "TOOK HERE", "GROUP", "BEGAN",
			"ENDED", "CAUSE", "ORIGIN",
		},
		wideColumns: 5,
		optional:    []string{"BY", "TOOK", "NOTE", "TOOK HERE"},
	}
	for i := range runs {
		r, m := &runs[i], cmp.Or(runs[i].Machine, &api.Machine{}) // a later page may come from an older node
		t.addRow(r.ID, c.relativeTime(r.Claimed), startedBy(r), c.formatRunDuration(r), c.runResultCell(r),
			c.runNotesText(r), machineStateCell(m), formatOptional(m.Code, "%d"), c.formatElapsed(m.Started, m.Ended),
			r.Group, c.formatTime(r.Claimed), c.formatTime(r.Ended), r.Cause, r.Origin)
	}
	return t
}

func (c *cli) runNotesText(r *api.Run) string {
	return joinNonEmpty(" · ", r.Command, formatParameters(r.Parameters), r.Note, cmp.Or(r.Text, failureCountsLine(r)),
		c.retryLine(r), catchUpParentLine(r), runWaitText(r), r.JobChangeText())
}

// startedBy returns who started a run. For a run that another run triggered, such as a retry, it returns that cause
// instead.
func startedBy(r *api.Run) string {
	switch r.Cause {
	case saltpeter.CauseRetry, saltpeter.CauseCatchUp, saltpeter.CauseAfter:
		return r.Cause
	}
	return r.Actor
}

// failureCountsLine counts a failed run's machines by kind of failure, such as "1 killed, 2 lost". It doesn't count
// machines on which the command simply exited with a nonzero code, or never started.
func failureCountsLine(r *api.Run) string {
	if r.State != saltpeter.RunFailed.String() {
		return ""
	}
	var parts []string
	for _, s := range []saltpeter.TargetState{
		saltpeter.TimedOut, saltpeter.Killed, saltpeter.Lost, saltpeter.Unreachable,
	} {
		if n := r.Counts[s.String()]; n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, s))
		}
	}
	return strings.Join(parts, ", ")
}

// retryLine says whether a failed run was or will be retried. It returns "" if no retry applies to the run.
func (c *cli) retryLine(r *api.Run) string {
	switch {
	case r.Retry == nil:
		return ""
	case r.Retry.BlockedBy != "":
		return "its retry at " + c.formatShortTime(r.Retry.At) + " " + r.Retry.BlockedText()
	case r.Retry.At != 0:
		return "to be tried again at " + c.formatShortTime(r.Retry.At)
	case r.Retry.Next != "":
		return "tried again: " + r.Retry.Next
	case r.Retry.Dropped != "":
		return "not tried again: " + r.Retry.Dropped
	default:
		return ""
	}
}

func (c *cli) runsShowCommand() *cobra.Command {
	return c.completeFirstArg(&cobra.Command{
		Use:   "show RUN",
		Short: "Show one run or planned start",
		Args:  exactArgs("RUN"),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
			resp, err := cl.Run(ctx, args[0])
			if saltpeter.CodeOf(err) == saltpeter.CodeNotFound {
				planned, plannedErr := cl.PlannedStart(ctx, args[0])
				if plannedErr == nil && planned.Value.Run == nil {
					return printResponse(c, planned, nil, c.showPlannedStart)
				}
				if plannedErr == nil { // it has just started
					resp, err = cl.Run(ctx, args[0])
				}
			}
			return printResponse(c, resp, c.withRunHint(ctx, cl, args[0], err), func(r *api.Run) {
				waitsFor := ""
				if !r.Final() {
					if detail, err := cl.RunGroups(ctx, r.ID); err == nil {
						waitsFor = detail.Value.WaitsFor
					}
				}
				c.showRun(r, waitsFor)
				c.showSaltStatesOfRun(ctx, cl, r.ID)
			})
		}),
	}, (*cli).recentRunIDs)
}

func (c *cli) showRun(r *api.Run, waitsFor string) {
	killed := [2]string{"Killed", ""}
	if r.KilledAfterEnd {
		killed = [2]string{"Canceled", "further attempts, at " + c.formatTime(r.Killed) + " by " + r.KilledBy}
	} else if r.KilledBy != "" {
		killed[1] = c.formatTime(r.Killed) + " by " + r.KilledBy
	}
	planned := ""
	if r.Planned != 0 {
		planned = c.formatTime(r.Planned)
	}
	reconnected := ""
	if r.Back > 0 {
		reconnected = units.FormatCount(r.Back, "machine") + " assumed lost, still running the command"
	}
	byLabel := "By"
	if r.Exec != nil { // the person must not be mistaken for the command's user
		byLabel = "Started by"
	}
	output := outputDropReason(r)
	c.printFields(slices.Concat([][2]string{
		{"Run", r.ID},
		{"Job", r.Job},
		{"State", formatRunResult(r)},
		{"Waits for", waitsFor},
		{"Changed", jobChangeAdvice(r)},
	}, oneOffCommandFields(r), [][2]string{
		{"Why", joinNonEmpty("; ", catchUpParentLine(r), r.Text)},
		{"Scheduled", c.formatTime(r.Scheduled)},
		{"Planned", planned},
		{"Claimed", c.formatTime(r.Claimed)},
		{"Started", c.formatTime(r.Started)},
		{"Ended", c.formatTime(r.Ended)},
		{"Took", joinNonEmpty("; ", c.formatRunDuration(r), runWaitText(r))},
		{byLabel, describeStartedBy(r)},
		{"Note", r.Note},
		{"Parameters", formatParameters(r.Parameters)},
		{"Machines", stateCountsLine(r)},
		killed,
		{"Retry", c.retryLine(r)},
		{"Awaits", cmp.Or(c.awaitedMachinesLine(r.CatchUpStatus), catchUpEndReasonLine(r.CatchUpStatus))},
		{"Catch-ups", catchUpRunsLine(r.CatchUpStatus)},
		{"Reconnected", reconnected},
		{"Output", output},
		{"Digest", r.Digest},
	}))
}

// describeStartedBy says who or what started a run, and from where. If an earlier run triggered this one, it names the
// earlier run. The recorded actor would be useless in that case, because it is always the scheduler.
func describeStartedBy(r *api.Run) string {
	switch r.Cause {
	case saltpeter.CauseRetry:
		return joinNonEmpty(" of ", "automatic retry", r.Parent) + " (" + r.Origin + ")"
	case saltpeter.CauseAfter:
		return joinNonEmpty(": ", "another job", r.Parent) + " (" + r.Origin + ")"
	default:
		return r.Actor + " (" + r.Cause + ", " + r.Origin + ")"
	}
}

// oneOffCommandFields returns the fields of spctl runs show that describe a one-off command. They are empty for other
// runs.
func oneOffCommandFields(r *api.Run) [][2]string {
	request := r.Exec
	if request == nil { // older nodes report only the command
		return [][2]string{{"Command", r.Command}}
	}
	targets := request.TargetsText()
	if request.AtOnce > 0 {
		targets += fmt.Sprintf(", %d at a time", request.AtOnce)
	}
	return [][2]string{
		{"Command", request.Command},
		{"Targets", targets},
		{"As user", cmp.Or(request.User, "the wrapper's user")},
		{"Directory", cmp.Or(request.Cwd, "the user's home")},
		{"Variables", strings.Join(request.EnvNames, ", ")},
		{"Timeout", formatDuration(time.Duration(request.Timeout * float64(time.Second)))},
	}
}

// formatParameters returns the parameters as sorted, shell-quoted NAME=VALUE arguments.
func formatParameters(params map[string]string) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(params)) {
		parts = append(parts, shellQuote(name+"="+params[name]))
	}
	return strings.Join(parts, " ")
}

// stateCountsLine returns a run's total number of machines, followed by the number in each state.
func stateCountsLine(r *api.Run) string {
	parts := []string{fmt.Sprintf("%d", r.Counts["total"])}
	for _, s := range saltpeter.TargetStates() {
		if n := r.Counts[s.String()]; n > 0 {
			parts = append(parts, fmt.Sprintf("%s %d", s, n))
		}
	}
	return strings.Join(parts, " · ")
}

func (c *cli) runsMachinesCommand() *cobra.Command {
	var state string
	cmd := &cobra.Command{
		Use:   "machines RUN",
		Short: "List the machines of a run",
		Args:  exactArgs("RUN"),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
			machines, err := cl.Machines(ctx, args[0], buildQuery(map[string]string{"state": state}), 0)
			return printList(c, machines, c.withRunHint(ctx, cl, args[0], err), "no machines", c.showMachines)
		}),
	}
	cmd.Flags().StringVar(&state, "state", "", "only these states, comma-separated, such as failed,lost or unfinished")
	return c.completeFirstArg(cmd, (*cli).recentRunIDs)
}

func (c *cli) showMachines(machines []api.Machine) {
	t := &table{
		header: []string{
			"MACHINE", "STATE", "CODE", "STARTED", "TOOK", "OUTPUT", "REMARK", "BEGAN", "ENDED", "HOST", "WRAPPER",
		},
		wideColumns:    4,
		wrapLastColumn: true,
	}
	for i := range machines {
		m := &machines[i]
		t.addRow(m.Machine, machineStateCell(m), formatOptional(m.Code, "%d"), c.relativeTime(m.Started),
			c.formatElapsed(m.Started, m.Ended), formatSize(m.Stored), machineNotes(m),
			c.formatTime(m.Started), c.formatTime(m.Ended), m.Host, m.WrapperVersion)
	}
	c.printTable(t)
}

// isSkippedState reports whether a machine in the given state took no part in the run.
func isSkippedState(state string) bool {
	s, ok := saltpeter.ParseTargetState(state)
	return ok && s.IsSkipped()
}

func machineStateCell(m *api.Machine) cell {
	switch {
	case m.State == "ok":
		return cell{m.State, green}
	case !m.Final():
		return cell{m.State, blue}
	case isSkippedState(m.State):
		return cell{m.State, yellow}
	}
	return cell{m.State, red}
}

// machineNotes lists anything unusual about a machine's result, such as a signal or dropped output.
func machineNotes(m *api.Machine) string {
	var parts []string
	add := func(condition bool, text string) {
		if condition {
			parts = append(parts, text)
		}
	}
	add(m.Presumed, "assumed")
	add(m.Replaced, "replaces an assumed result")
	add(m.Back, "came back, still running")
	add(m.TwoHosts, "two hosts use this id")
	add(m.Killing && !m.Final(), "being killed")
	if signal := machineSignalText(m); signal != "" {
		parts = append(parts, signal)
	}
	add(m.LeftOut > 0, formatSize(m.LeftOut)+" of output dropped")
	add(m.Text != "", m.Text)
	return strings.Join(parts, " · ")
}

// machineSignalText names the signal that ended the command on m, or returns "". If the result has no explanation of
// its own, the text may add a likely cause.
func machineSignalText(m *api.Machine) string {
	switch {
	case m.State == saltpeter.Failed.String() && m.Code != nil && m.Text == "":
		return api.SignalText(*m.Code, m.Signal)
	case m.Signal != 0:
		return fmt.Sprintf("signal %d", m.Signal)
	default:
		return ""
	}
}

// withRunHint makes a "run not found" error more helpful, and returns other errors unchanged:
//   - If runID belongs to a planned start, the error describes that start.
//   - If runID identifies a job, a hint names the job's newest run.
//   - Otherwise, a hint lists similar job names.
func (c *cli) withRunHint(ctx context.Context, cl *client.Client, runID string, err error) error {
	apiErr, ok := errors.AsType[*saltpeter.Error](err)
	if !ok || apiErr.Code != saltpeter.CodeNotFound {
		return err
	}
	if _, runErr := cl.Run(ctx, runID); runErr == nil {
		return err // the run exists, so the error is about something in it
	}
	if notStarted := c.checkPlannedStartHasRun(ctx, cl, runID); notStarted != nil {
		return notStarted
	}
	job := runID
	if i := strings.LastIndexByte(runID, '_'); i > 0 {
		if _, jobErr := cl.Job(ctx, runID); jobErr != nil {
			job = runID[:i]
		}
	}
	runs, listErr := cl.Runs(ctx, url.Values{"job": {job}}, 1)
	if listErr != nil {
		return err
	}
	if len(runs.Items) > 0 {
		return apiErr.WithHint("the newest run of %s is %s\nsee: %s", job, runs.Items[0].ID, commandHint("runs", job))
	}
	if _, jobErr := cl.Job(ctx, job); jobErr == nil {
		return saltpeter.Errorf(saltpeter.CodeNotFound, "the history has no run of job %s", job).
			WithHint("it has not run yet, or its runs were deleted; see: %s", commandHint("why", job))
	}
	return apiErr.WithHint("%s", didYouMean(suggest.Similar(job, allJobNames(ctx, cl)), "see: spctl runs"))
}
