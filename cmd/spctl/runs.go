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

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/suggest"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) runsCommand() *cobra.Command {
	var f runFlags
	var limit int
	var cursor string
	cmd := &cobra.Command{
		Use:   "runs [JOB]",
		Short: "List runs, newest first; show one and its machines",
		Args:  between(0, "JOB"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 && f.job != "" {
				return usage("the job is given twice").WithHint("usage: %s", cmd.UseLine())
			}
			if len(args) == 1 {
				f.job = args[0]
			}
			if limit < 1 {
				return usage("--limit %d is out of range", limit).WithHint("1 or more")
			}
			query, err := c.runQuery(f)
			if err != nil {
				return err
			}
			if cursor != "" {
				query.Set("cursor", cursor)
			}
			return c.ask(cmd.Context(), func(ctx context.Context, cl *client.Client) error { return c.listRuns(ctx, cl, query, limit) })
		},
	}
	c.addRunFlags(cmd, &f)
	cmd.Flags().IntVar(&limit, "limit", 20, "how many")
	cmd.Flags().StringVar(&cursor, "cursor", "", "continue a list from its next_cursor")
	cmd.AddCommand(c.runsShowCommand(), c.runsMachinesCommand())
	return c.completing(cmd, (*cli).jobNames)
}

func (c *cli) listRuns(ctx context.Context, cl *client.Client, query url.Values, limit int) error {
	runs, err := cl.Runs(ctx, query, limit)
	if err != nil {
		return err
	}
	if len(runs.Items) == 0 {
		if err := c.explainEmpty(ctx, cl, query); err != nil {
			return err
		}
	}
	if c.json() {
		return printList(c, runs)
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
		c.show(c.machineRunsTable(runs.Items))
	} else {
		c.show(c.runsTable(runs.Items))
	}
	if runs.Next != "" {
		c.stderrUnlessQuiet("there are more: --limit, or --cursor %s\n", runs.Next)
	}
}

func (c *cli) runsTable(runs []api.Run) *table {
	t := &table{head: []string{"RUN", "STARTED", "BY", "TOOK", "RESULT", "NOTE", "GROUP", "BEGAN", "ENDED", "CAUSE", "ORIGIN"}, more: 5}
	for i := range runs {
		r := &runs[i]
		t.row(r.ID, c.when(r.Claimed), r.Actor, c.span(r.Claimed, r.Ended), c.result(r), c.noteOf(r), r.Group, c.stamp(r.Claimed), c.stamp(r.Ended), r.Cause, r.Origin)
	}
	return t
}

// machineRunsTable shows one machine's own result beside that of each run.
func (c *cli) machineRunsTable(runs []api.Run) *table {
	t := &table{head: []string{"RUN", "STARTED", "BY", "TOOK", "RESULT", "NOTE", "THIS MACHINE", "CODE", "ITS TIME", "GROUP", "BEGAN", "ENDED", "CAUSE", "ORIGIN"}, more: 5}
	for i := range runs {
		r, m := &runs[i], cmp.Or(runs[i].Machine, &api.Machine{}) // a later page may come from an older node
		t.row(r.ID, c.when(r.Claimed), r.Actor, c.span(r.Claimed, r.Ended), c.result(r), c.noteOf(r), machineState(m), known(m.Code, "%d"), c.span(m.Started, m.Ended),
			r.Group, c.stamp(r.Claimed), c.stamp(r.Ended), r.Cause, r.Origin)
	}
	return t
}

func (c *cli) noteOf(r *api.Run) string {
	return joined(" · ", r.Command, r.Note, cmp.Or(r.Text, countsLine(r)), c.retryOf(r))
}

// countsLine says how a run failed, where that was otherwise than by its command's exit code.
func countsLine(r *api.Run) string {
	if r.State != saltpeter.RunFailed.String() {
		return ""
	}
	var parts []string
	for _, s := range []saltpeter.TargetState{saltpeter.TimedOut, saltpeter.Killed, saltpeter.Lost, saltpeter.NotStarted, saltpeter.Unreachable} {
		if n := r.Counts[s.String()]; n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, s))
		}
	}
	return strings.Join(parts, ", ")
}

// retryOf tells what follows a run that failed, where its job is tried again.
func (c *cli) retryOf(r *api.Run) string {
	switch {
	case r.Retry == nil:
		return ""
	case r.Retry.At != 0:
		return "to be tried again at " + c.clock(r.Retry.At)
	case r.Retry.Next != "":
		return "tried again: " + r.Retry.Next
	case r.Retry.Dropped != "":
		return "not tried again: " + r.Retry.Dropped
	default:
		return ""
	}
}

func (c *cli) runsShowCommand() *cobra.Command {
	return c.completing(&cobra.Command{
		Use:   "show RUN",
		Short: "Show one run",
		Args:  exactly("RUN"),
		RunE: c.asking(func(ctx context.Context, cl *client.Client, args []string) error {
			answer, err := cl.Run(ctx, args[0])
			return answered(c, answer, missingRun(ctx, cl, args[0], err), func(r *api.Run) {
				waits := ""
				if !r.Final() {
					if detail, err := cl.RunGroups(ctx, r.ID); err == nil {
						waits = detail.Value.WaitsFor
					}
				}
				c.showRun(r, waits)
			})
		}),
	}, (*cli).runNames)
}

func (c *cli) showRun(r *api.Run, waits string) {
	killed := ""
	if r.KilledBy != "" {
		killed = c.stamp(r.Killed) + " by " + r.KilledBy
	}
	back := ""
	if r.Back > 0 {
		back = units.Count(r.Back, "machine") + " assumed lost, still running the command"
	}
	output := dropReason(r)
	c.sheet([][2]string{
		{"Run", r.ID}, {"Job", r.Job}, {"State", r.State + okOf(r)}, {"Waits for", waits}, {"Command", r.Command}, {"Why", r.Text},
		{"Scheduled", c.stamp(r.Scheduled)}, {"Claimed", c.stamp(r.Claimed)}, {"Started", c.stamp(r.Started)}, {"Ended", c.stamp(r.Ended)},
		{"Took", c.span(r.Claimed, r.Ended)}, {"By", r.Actor + " (" + r.Cause + ", " + r.Origin + ")"}, {"Note", r.Note}, {"Parameters", assignments(r.Parameters)},
		{"Machines", counts(r)}, {"Killed", killed}, {"Retry", c.retryOf(r)}, {"Back", back}, {"Output", output}, {"Digest", r.Digest},
	})
}

// assignments writes parameters as they are given.
func assignments(set map[string]string) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(set)) {
		parts = append(parts, quote(name+"="+set[name]))
	}
	return strings.Join(parts, " ")
}

// counts tells the machines of a run by state, in the order of the states.
func counts(r *api.Run) string {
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
		Args:  exactly("RUN"),
		RunE: c.asking(func(ctx context.Context, cl *client.Client, args []string) error {
			machines, err := cl.Machines(ctx, args[0], queryOf(map[string]string{"state": state}), 0)
			return listed(c, machines, missingRun(ctx, cl, args[0], err), "no machines", c.showMachines)
		}),
	}
	cmd.Flags().StringVar(&state, "state", "", "only these states, comma-separated, such as failed,lost or unfinished")
	return c.completing(cmd, (*cli).runNames)
}

func (c *cli) showMachines(machines []api.Machine) {
	t := &table{head: []string{"MACHINE", "STATE", "CODE", "STARTED", "TOOK", "OUTPUT", "REMARK", "BEGAN", "ENDED", "HOST", "WRAPPER"}, more: 4}
	for i := range machines {
		m := &machines[i]
		t.row(m.Machine, machineState(m), known(m.Code, "%d"), c.when(m.Started), c.span(m.Started, m.Ended), size(m.Stored), remark(m),
			c.stamp(m.Started), c.stamp(m.Ended), m.Host, m.WrapperVersion)
	}
	c.show(t)
}

// leftOut reports whether a machine in that state took no part.
func leftOut(state string) bool {
	s, known := saltpeter.ParseTargetState(state)
	return known && s.LeftOut()
}

func machineState(m *api.Machine) cell {
	switch {
	case m.State == "ok":
		return cell{m.State, green}
	case !m.Final():
		return cell{m.State, blue}
	case leftOut(m.State):
		return cell{m.State, yellow}
	}
	return cell{m.State, red}
}

// remark tells what is unusual about a machine.
func remark(m *api.Machine) string {
	var parts []string
	add := func(is bool, text string) {
		if is {
			parts = append(parts, text)
		}
	}
	add(m.Presumed, "assumed")
	add(m.Replaced, "replaces an assumed result")
	add(m.Back, "came back, still running")
	add(m.TwoHosts, "two hosts use this id")
	add(m.Killing && !m.Final(), "being killed")
	add(m.Signal != 0, fmt.Sprintf("signal %d", m.Signal))
	add(m.LeftOut > 0, size(m.LeftOut)+" of output dropped")
	add(m.Text != "", m.Text)
	return strings.Join(parts, " · ")
}

// missingRun adds guesses to the error of a run that is not there: the newest run of the job whose name was given.
func missingRun(ctx context.Context, cl *client.Client, id string, err error) error {
	e, ok := errors.AsType[*saltpeter.Error](err)
	if !ok || e.Code != saltpeter.CodeNotFound {
		return err
	}
	if _, found := cl.Run(ctx, id); found == nil {
		return err // something of that run is missing, not the run
	}
	job := id
	if i := strings.LastIndexByte(id, '_'); i > 0 {
		if _, unknown := cl.Job(ctx, id); unknown != nil {
			job = id[:i]
		}
	}
	runs, failed := cl.Runs(ctx, url.Values{"job": {job}}, 1)
	if failed != nil {
		return err
	}
	if len(runs.Items) > 0 {
		return e.WithHint("the newest run of %s is %s\nsee: spctl runs %s", job, runs.Items[0].ID, quote(job))
	}
	if _, unknown := cl.Job(ctx, job); unknown == nil {
		return saltpeter.Errorf(saltpeter.CodeNotFound, "the history has no run of job %s", job).
			WithHint("it has not run yet, or its runs were deleted; see: spctl why %s", quote(job))
	}
	return e.WithHint("%s", meant(suggest.Nearest(job, allJobs(ctx, cl)), "see: spctl runs"))
}
