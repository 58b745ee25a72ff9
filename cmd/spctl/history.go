package main

import (
	"context"
	"net/url"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/suggest"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// fetchHistoryStart returns the time at which a job's stored run history begins. If job is "", it covers all jobs. It
// returns 0 if there is no history.
func fetchHistoryStart(ctx context.Context, cl *client.Client, job string) (api.Time, error) {
	// The time comes with every count of runs. Count those in a rare state, so that the node has little to do.
	counts, err := cl.CountRuns(ctx, buildQuery(map[string]string{"job": job, "state": model.RunClaimed.String()}))
	return counts.HistoryFrom, err
}

// fetchNewestRun returns the newest run of a job. The run is nil if there is none, or if the request fails.
func fetchNewestRun(ctx context.Context, cl *client.Client, job string) (*api.Run, error) {
	const limit = 1 // runs are listed newest first
	runs, err := cl.Runs(ctx, url.Values{"job": {job}}, limit)
	if err != nil || len(runs.Items) == 0 {
		return nil, err
	}
	return &runs.Items[0], nil
}

// findRunOfInactiveJob returns the newest run of a job that is not in the active configuration, such as a removed job.
// It returns nil if it finds no run.
//
// Call it after a failed lookup of the job, and pass the error as findErr. It searches only if findErr is a not-found
// error.
func findRunOfInactiveJob(ctx context.Context, cl *client.Client, job string, findErr error) *api.Run {
	if !isNotFound(findErr) {
		return nil
	}
	// Another job's run means that the node read the name as a pattern.
	newest, _ := fetchNewestRun(ctx, cl, job)
	if newest == nil || newest.Job != job {
		return nil
	}
	return newest
}

// checkJobIsKnown returns a not-found error unless the job is in the active configuration or has runs in the history.
func checkJobIsKnown(ctx context.Context, cl *client.Client, job string) error {
	_, err := cl.Job(ctx, job)
	if err == nil || findRunOfInactiveJob(ctx, cl, job, err) != nil {
		return nil
	}
	return explainJobNotFound(ctx, cl, job, err)
}

// checkJobFilter returns a not-found error if the --job flag names an unknown job. A job is known if it is in the
// configuration or has runs. Empty values, lists and patterns are always accepted.
func checkJobFilter(ctx context.Context, cl *client.Client, filter string) error {
	if filter == "" || model.IsPattern(filter) || strings.Contains(filter, ",") {
		return nil
	}
	return checkJobIsKnown(ctx, cl, filter)
}

// printFilterNotes prints the node's notes on why a list may show less than the user expects. For example, the filter
// may name an unknown job. notes may be nil.
func (c *cli) printFilterNotes(notes *api.FilterNotes) {
	if notes == nil {
		return
	}
	for _, u := range notes.Unknown {
		c.printNotices(term.JoinNonEmpty("; ", u.Message, suggest.FormatDidYouMean(u.Suggestions)))
	}
	for _, job := range notes.RemovedJobs {
		c.stderrUnlessQuiet("job %s was removed; its runs are kept\n", term.Printable(job))
	}
	if notes.OtherFailures {
		c.printNotices(
			"other runs were killed, could not start or had no machines: use --state " + api.StateUnsuccessful)
	}
	if !notes.NothingDeleted {
		c.warnIfHistoryIncomplete(notes.HistoryFrom, notes.ShorterHistoryJobs)
	}
}

// warnIfHistoryIncomplete warns that older runs may be missing: before from, unless that is 0, and for the given number
// of jobs with a shorter history.
func (c *cli) warnIfHistoryIncomplete(from api.Time, shorterJobs int) {
	if from != 0 {
		c.stderr("the history begins at %s; older runs may be missing\n", c.formatTime(from))
	}
	if shorterJobs > 0 {
		c.stderr("older runs may be missing for %s with more runs or skips than are kept\n",
			units.FormatCount(shorterJobs, "job"))
	}
}

// describeJobTrend describes a job's last success and its usual duration. Both results are empty if t is nil.
func (c *cli) describeJobTrend(t *api.Trend) (lastOK, duration string) {
	switch {
	case t == nil:
		return "", ""
	case t.LastOK == nil:
		return "none recorded", ""
	}

	lastOK = t.LastOK.ID + " " + c.relativeTime(t.LastOK.Started)
	if t.LastOKPartial {
		lastOK += ", but only on " + units.FormatCount(t.LastOK.Machines, "machine")
	}
	return lastOK, describeDurationTrend(t)
}

// describeDurationTrend says how long a job usually takes now, and how long it took a week and a month ago.
func describeDurationTrend(t *api.Trend) string {
	formatIfKnown := func(label string, millis int64) string {
		if millis == 0 {
			return ""
		}
		return label + formatDuration(time.Duration(millis)*time.Millisecond)
	}
	text := term.JoinNonEmpty(", ",
		formatIfKnown("", t.NowMillis),
		formatIfKnown("a week ago ", t.WeekAgoMillis),
		formatIfKnown("a month ago ", t.MonthAgoMillis),
	)

	// If the job has become slower, say when it was faster and how long it took then.
	hasBecomeSlower := t.SlowerThan != ""
	if hasBecomeSlower {
		text += " · slower than " + t.FasterWhen() // such as "3 weeks ago"
	}
	alreadyShown := t.FasterMillis == t.WeekAgoMillis || t.FasterMillis == t.MonthAgoMillis
	if !alreadyShown {
		text += formatIfKnown(", when it took ", t.FasterMillis)
	}
	return text
}
