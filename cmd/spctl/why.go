package main

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/cronexpr"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) whyCommand() *cobra.Command {
	var at string
	cmd := &cobra.Command{
		Use:   "why JOB [--at 02:00]",
		Short: "Explain what happened to a job's last start, and what to do about it",
		Long: "Explain what happened to a job's last start, or to the one given with --at, and what to do about it. " +
			"If the job ran, show which machines failed and what they printed. If it didn't, show why.",
		Args: exactly("JOB"),
		RunE: c.asking(func(ctx context.Context, cl *client.Client, args []string) error { return c.why(ctx, cl, args[0], at) }),
	}
	cmd.Flags().StringVar(&at, "at", "", "when it was due: 02:00, yesterday 02:00, 2026-12-24 02:00; or a day")
	return c.completing(cmd, (*cli).jobNames)
}

// story is what is known of a job's last start.
type story struct {
	Job  api.Job        `json:"job"`
	Run  *api.RunDetail `json:"run"`  // null if there was none
	Skip *api.JobSkip   `json:"skip"` // why it did not run; null if it ran
	// Blocker is the run that was still going on, where that is why.
	Blocker *api.RunDetail `json:"blocker,omitempty"`
	// Failed is the run for which the job still fails, where that is another one.
	Failed *api.RunDetail `json:"failed,omitempty"`
	// Off says why the job is not due on the day that is asked for: the name of a calendar, or its rhythm.
	Off string `json:"off,omitempty"`
	// Next is when it is due from the time on that is asked for, where nothing is known of a start then.
	Next api.Time `json:"next_due,omitempty"`
	// HistoryFrom is when the job's history begins, if that is after the time that is asked for.
	HistoryFrom api.Time `json:"history_from,omitempty"`
}

// moment is the time, or the day, that is asked for.
type moment struct{ from, to time.Time }

// dayOrTime reads a time; a date alone is the whole day.
func (c *cli) dayOrTime(text string) (m moment, err error) {
	if text == "" {
		return m, nil
	}
	if day, err := time.ParseInLocation(time.DateOnly, strings.TrimSpace(text), cmp.Or(c.zone.at, time.UTC)); err == nil {
		return moment{day, day.AddDate(0, 0, 1).Add(-time.Second)}, nil
	}
	m.from, err = c.past("--at", text, c.now())
	m.to = m.from
	return m, err
}

func (m moment) has(t api.Time) bool { return !t.Time().Before(m.from) && !t.Time().After(m.to) }

func (c *cli) why(ctx context.Context, cl *client.Client, name, at string) error {
	job, err := cl.Job(ctx, name)
	if err != nil {
		return missingJob(ctx, cl, name, err)
	}
	s := story{Job: job.Value}
	due, err := c.dayOrTime(at)
	if err != nil {
		return err
	}
	run, skip, err := lastStart(ctx, cl, &s.Job, due)
	if err != nil {
		return err
	}
	s.Skip = skip
	if run != nil {
		detail, err := cl.RunGroups(ctx, run.ID)
		if err != nil {
			return err
		}
		s.Run = &detail.Value
	}
	if run == nil && skip == nil && at != "" {
		if s.Off, s.Next, err = dayOff(ctx, cl, &s.Job, due); err != nil {
			return err
		}
		from, err := historyFrom(ctx, cl, name)
		if err != nil {
			return err
		}
		if from.Time().After(due.from) {
			s.HistoryFrom = from
		}
	}
	if s.Blocker, err = blocker(ctx, cl, &s); err != nil {
		return err
	}
	if last := job.Value.LastEnd; at == "" && len(job.Value.FailsOn) > 0 && last != nil && (run == nil || run.ID != last.ID) {
		detail, err := cl.RunGroups(ctx, last.ID)
		if err != nil {
			return err
		}
		s.Failed = &detail.Value
	}
	if c.json() {
		return c.printValue(s)
	}
	c.tellStory(ctx, cl, &s, due)
	return nil
}

// dayOff says when a job is due from a time on, and why not on the day itself where its schedule has that.
func dayOff(ctx context.Context, cl *client.Client, j *api.Job, due moment) (off string, at api.Time, err error) {
	next, err := cl.NextOf(ctx, j.Name, due.from.Add(-time.Second), 1)
	if err != nil {
		return "", 0, err
	}
	if len(next.Value.Next) > 0 {
		at = next.Value.Next[0]
	}
	zone, err := cronexpr.LoadLocation(j.Schedule.Timezone)
	if err != nil {
		zone = time.UTC
	}
	for _, off := range next.Value.Off {
		if off.Day == due.from.In(zone).Format(time.DateOnly) || off.Day == due.to.In(zone).Format(time.DateOnly) {
			return off.For, at, nil
		}
	}
	return "", at, nil
}

// blocker gives the run for which a start was left out, nil if there is none or it is not kept any more.
func blocker(ctx context.Context, cl *client.Client, s *story) (*api.RunDetail, error) {
	if s.Skip == nil || s.Skip.Reason != saltpeter.SkipOverlap.String() || s.Skip.Detail == "" {
		return nil, nil
	}
	id := (&saltpeter.Skip{Detail: s.Skip.Detail}).Blocker()
	if s.Run != nil && s.Run.Run.ID == id {
		return s.Run, nil
	}
	detail, err := cl.RunGroups(ctx, id)
	if saltpeter.CodeOf(err) == saltpeter.CodeNotFound {
		return nil, nil
	}
	return &detail.Value, err
}

// lastStart finds the newest run or skipped start of a job; with a time, what became of the start that was due then.
func lastStart(ctx context.Context, cl *client.Client, j *api.Job, due moment) (*api.Run, *api.JobSkip, error) {
	run, err := runDue(ctx, cl, j, due)
	if err != nil || run != nil && !due.from.IsZero() {
		return run, nil, err
	}
	skips, err := cl.Skips(ctx, j.Name, 0)
	if err != nil {
		return nil, nil, err
	}
	var skip *api.JobSkip
	for _, s := range slices.Backward(skips.Items) {
		if due.from.IsZero() && (run == nil || s.Last > max(run.Scheduled, run.Claimed)) ||
			!due.from.IsZero() && run == nil && !due.to.Before(s.First.Time()) && !due.from.After(s.Last.Time()) {
			skip = &api.JobSkip{Job: j.Name, Skip: s}
			break
		}
	}
	return run, skip, nil
}

// runDue finds the newest run of a job that was due at a time; without a time, its newest run.
func runDue(ctx context.Context, cl *client.Client, j *api.Job, due moment) (*api.Run, error) {
	if due.from.IsZero() {
		runs, err := cl.Runs(ctx, url.Values{"job": {j.Name}}, 1)
		if err != nil || len(runs.Items) == 0 {
			return nil, err
		}
		return &runs.Items[0], nil
	}
	// A run is claimed when it is due, or up to misfire_grace later. That setting may have been longer then.
	since := due.from.Add(-time.Minute)
	for _, late := range []time.Duration{time.Minute, time.Hour + time.Duration(j.MisfireGrace*float64(time.Second))} {
		until := due.to.Add(late)
		runs, err := cl.Runs(ctx, url.Values{"job": {j.Name}, "since": {since.UTC().Format(time.RFC3339)}, "until": {until.UTC().Format(time.RFC3339)}}, 0)
		if i := slices.IndexFunc(runs.Items, func(r api.Run) bool { return due.has(r.Scheduled) }); i >= 0 {
			return &runs.Items[i], nil
		}
		if err != nil {
			return nil, err
		}
		since = until
	}
	return nil, nil
}

func (c *cli) tellStory(ctx context.Context, cl *client.Client, s *story, due moment) {
	j := &s.Job
	lines := []string{fmt.Sprintf("%s is due %s; next: %s", j.Name, j.Schedule.Words, c.next(j).text)}
	switch {
	case s.Skip != nil:
		lines = append(lines, c.skipStory(s)...)
	case s.Run != nil:
		lines = append(lines, c.runStory(s.Run)...)
	case s.Off != "":
		lines = append(lines, fmt.Sprintf("it is not due on %s: %s", due.from.Format("Mon 2006-01-02"), s.Off))
	case !due.from.IsZero() && !due.has(s.Next):
		lines = append(lines, "it is not due then; next due: "+cmp.Or(c.stamp(s.Next), "never"))
	case due.from.After(c.now()):
		lines = append(lines, "that is in the future: it is due at "+c.stamp(s.Next))
	case s.HistoryFrom != 0:
		lines = append(lines, fmt.Sprintf("no record of a start at %s: the job's history begins at %s", c.stamp(s.Next), c.stamp(s.HistoryFrom)))
	case !due.from.IsZero():
		lines = append(lines, fmt.Sprintf("no record of a start at %s: it was not due then, or that was too long ago", c.stamp(api.TimeOf(due.from))), "when it is due: spctl jobs show "+quote(j.Name))
	default:
		lines = append(lines, "the history has no run of it: it has not been due yet, or its runs were deleted")
	}
	if missing := missingLine(j); missing != "" {
		lines = append(lines, "it is waiting for "+missing)
	}
	if s.Failed != nil {
		lines = append(append(lines, "it has failed on "+someNames(j.FailsOn)+", and not succeeded there since:"), c.runStory(s.Failed)...)
	}
	for _, line := range lines {
		c.stdout("%s\n", printable(line))
	}
	c.sayHeld(ctx, cl, []api.Job{*j})
}

// reasons say what to do about a start that was skipped.
var reasons = map[string]string{
	saltpeter.SkipMaintenance.String(): "a maintenance was on; see what is still on: spctl maintenance",
	saltpeter.SkipPaused.String():      "the job was paused; resume it with: spctl jobs resume %s",
	saltpeter.SkipOverlap.String():     "the previous run was still running; see: spctl runs %s",
	saltpeter.SkipMissed.String():      "no node could start it in time (misfire_grace); see: spctl events --topics cluster",
	saltpeter.SkipNoLauncher.String():  "nothing could start it on machines; see: spctl doctor",
	saltpeter.SkipChanged.String():     "the job was deleted or rescheduled while all nodes were down; see: spctl config history",
}

func (c *cli) skipStory(told *story) []string {
	s := told.Skip
	if s.Reason == saltpeter.SkipShadow.String() {
		return []string{"it was due at " + c.stamp(s.Last) + ", and left to another scheduler (shadow: true)", "to see whether that scheduler started it: spctl shadow report"}
	}
	times := "at " + c.stamp(s.Last)
	if s.Count > 1 {
		times = fmt.Sprintf("%d times from %s to %s", s.Count, c.stamp(s.First), c.stamp(s.Last))
	}
	line := "it did not run " + times + ": " + s.Reason
	if s.Detail != "" {
		line += " (" + s.Detail + ")"
	}
	advice := reasons[s.Reason]
	if strings.Contains(advice, "%s") {
		advice = fmt.Sprintf(advice, quote(s.Job))
	}
	lines := []string{line}
	if b := told.Blocker; b != nil {
		lines = append(append(lines, "it was blocked by:"), c.runStory(b)...)
		if !b.Run.Final() {
			return append(lines, "if it hangs, end it: spctl kill "+quote(b.Run.ID))
		}
		return append(lines, "start it now with: spctl start "+quote(s.Job)+" --follow")
	}
	if told.Run != nil {
		lines = append(lines, "before that, "+c.runLine(&told.Run.Run))
	}
	start := "start it now with: spctl start "
	if s.Reason == saltpeter.SkipMaintenance.String() {
		start = "once maintenance is over, start it with: spctl start "
	}
	return append(lines, advice, start+quote(s.Job)+" --follow")
}

// isAboutTargets reports whether a run got no machines for a reason that checking its targets may show.
func isAboutTargets(r *api.Run) bool {
	for _, otherReason := range []string{"maintenance", "pause", "parameters have changed", "no longer there"} {
		if strings.Contains(r.Text, otherReason) {
			return false
		}
	}
	return r.State == saltpeter.RunNoTargets.String() || r.State == saltpeter.RunLaunchFailed.String()
}

// maxListed is how many machines a line names.
const maxListed = 8

// someNames names machines, the first ones where there are many.
func someNames(names []string) string {
	text := strings.Join(names[:min(len(names), maxListed)], ", ")
	if len(names) > maxListed {
		text += " and others"
	}
	return text
}

// runLine tells in one line how a run went.
func (c *cli) runLine(r *api.Run) string {
	line := fmt.Sprintf("run %s of %s: %s", r.ID, c.stamp(r.Claimed), r.State+okOf(r))
	if r.Ended != 0 {
		line += " after " + c.span(r.Claimed, r.Ended)
	}
	if r.Text != "" {
		line += " (" + r.Text + ")"
	}
	return joined("; ", line, c.retryOf(r))
}

// toldWhy reports whether a machine said itself what kept the command from starting: nothing is wrong on the way to it.
func toldWhy(line string) bool {
	return slices.ContainsFunc([]string{"(start_within)", "secret ", "set limit", "limits for"}, func(known string) bool { return strings.Contains(line, known) })
}

func (c *cli) runStory(d *api.RunDetail) []string {
	r := &d.Run
	lines, wrong, spoke, silent := []string{c.runLine(r)}, 0, false, ""
	late := strings.Contains(r.Text, "(start_within)")
	if d.WaitsFor != "" {
		lines = append(lines, "it waits for "+d.WaitsFor)
	}
	for i := range d.Groups {
		g := &d.Groups[i]
		if g.State == saltpeter.OK.String() {
			continue
		}
		names := strings.Join(g.Machines[:min(len(g.Machines), maxListed)], ", ")
		if g.Count > maxListed {
			names += fmt.Sprintf(" and %d more", g.Count-maxListed)
		}
		state := g.State
		if g.State == saltpeter.Failed.String() {
			state += fmt.Sprintf(" with %d", g.Code)
		}
		text := fmt.Sprintf("  %s on %s: %s", state, units.Count(g.Count, "machine"), names)
		lines = append(lines, joined(" — ", text, g.Line))
		if s, ok := saltpeter.ParseTargetState(g.State); ok && s.Final() && !s.LeftOut() {
			wrong += g.Count
			late = late || strings.Contains(g.Line, "(start_within)")
			if s == saltpeter.Unreachable || s == saltpeter.NotStarted && !toldWhy(g.Line) {
				silent = cmp.Or(silent, g.Machines[0])
			} else {
				spoke = true
			}
		}
	}
	if late {
		lines = append(lines,
			"see what it waited for: spctl resources; spctl runs "+quote(r.Job)+"; or raise start_within")
	} else if isAboutTargets(r) {
		lines = append(lines, "check what the targets match now: spctl config check --online; spctl jobs targets "+quote(r.Job))
	}
	if spoke {
		lines = append(lines, "see their output: spctl logs "+quote(r.ID)+" --failed")
	}
	if silent != "" {
		lines = append(lines, "find out why "+silent+" did not run it: spctl doctor "+quote(silent))
	}
	if wrong > 0 {
		lines = append(lines, "run it again on those machines: spctl start "+quote(r.Job)+" --failed-of "+quote(r.ID)+" --follow")
	}
	return lines
}
