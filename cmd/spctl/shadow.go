package main

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/shadow"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) shadowCommand() *cobra.Command {
	return c.group("shadow", "Compare this cluster with the scheduler that it will replace", c.shadowReportCommand())
}

// shadowReport is one call of spctl shadow report.
type shadowReport struct {
	logs, documents, index string
	since, late            string

	from time.Time
	slow time.Duration
}

func (c *cli) shadowReportCommand() *cobra.Command {
	r := shadowReport{}
	cmd := &cobra.Command{
		Use:   "report --old-logs DIR",
		Short: "Show which starts the Python Saltpeter missed, made twice or made late",
		Long: "Show which starts the Python Saltpeter missed, made twice or made late while this cluster ran as its shadow (shadow: true in saltpeter_config) and recorded each scheduled time.\n\n" +
			"The Python program's starts are read from its job logs (copies work too), or from its documents in Elasticsearch or OpenSearch. " +
			"If the URL has a user, put the password in SPCTL_SEARCH_PASSWORD.",
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			cl, err := c.connect()
			if err != nil {
				return err
			}
			return c.compareShadow(cmd.Context(), cl, &r)
		},
	}
	f := cmd.Flags()
	f.StringVar(&r.logs, "old-logs", "", "directory with the Python program's job logs (JOB.log)")
	f.StringVar(&r.documents, "old-documents", "", "address of the search server that has its documents")
	f.StringVar(&r.index, "index", "saltpeter", "with --old-documents: the prefix of the index names")
	f.StringVar(&r.since, "since", "24h", "start of the period: 24h, 7d, yesterday 18:00")
	f.StringVar(&r.late, "late", "10s", "a machine is late if it starts this long after the scheduled time")
	cmd.MarkFlagsMutuallyExclusive("old-logs", "old-documents")
	cmd.MarkFlagsOneRequired("old-logs", "old-documents")
	return cmd
}

// compared is what became of the starts of all jobs.
type compared struct {
	Since   string        `json:"since"`
	Jobs    []comparedJob `json:"jobs"`
	Unknown []string      `json:"unknown"` // jobs that only the other program has
	Last    api.Time      `json:"last"`    // entry of the other program
	After   int           `json:"after"`   // starts that were due later
	due     int
	made    int
}

// comparedJob is what became of a job's starts.
type comparedJob struct {
	Job      string           `json:"job"`
	Due      int              `json:"due"`
	Made     int              `json:"made"`
	Skipped  int              `json:"skipped"` // since the last run went on
	Findings []shadow.Finding `json:"findings"`
	result   shadow.Result
}

func (c *cli) compareShadow(ctx context.Context, cl *client.Client, r *shadowReport) error {
	var err error
	if r.from, err = c.past("--since", r.since, c.now()); err != nil {
		return err
	}
	if r.slow, err = units.ParseDuration(r.late); err != nil {
		return usage("--late %q is not a duration", r.late).WithHint("write seconds, or 10s, 1m")
	}
	records, err := c.oldRecords(ctx, r)
	if err != nil {
		return saltpeter.Errorf(saltpeter.CodeNotFound, "%v", err)
	}
	ctx, cancel := c.follow(ctx) // a day of a large fleet takes a while
	defer cancel()
	out, err := c.matchShadow(ctx, cl, r, records)
	if err != nil {
		return err
	}
	if c.json() {
		return c.printValue(out)
	}
	c.showShadow(out)
	return nil
}

// oldRecords reads what the other program has written. That may take longer than a node's answers.
func (c *cli) oldRecords(ctx context.Context, r *shadowReport) (*shadow.Records, error) {
	if r.logs != "" {
		return shadow.ReadLogs(r.logs, r.from)
	}
	if !strings.Contains(r.documents, "://") {
		r.documents = "http://" + r.documents
	}
	if u, err := url.Parse(r.documents); err == nil && u.User != nil {
		if _, given := u.User.Password(); !given {
			u.User = url.UserPassword(u.User.Username(), c.env("SPCTL_SEARCH_PASSWORD"))
			r.documents = u.String()
		}
	}
	return shadow.ReadDocuments(ctx, shadow.Server{Address: r.documents, Index: r.index, Client: http.DefaultClient}, r.from)
}

// matchShadow compares what the cluster has noted with the other program's records.
func (c *cli) matchShadow(ctx context.Context, cl *client.Client, r *shadowReport, records *shadow.Records) (*compared, error) {
	due, err := dueStarts(ctx, cl, r.from, records)
	if err != nil {
		return nil, err
	}
	out := &compared{Since: r.from.UTC().Format(time.RFC3339), Jobs: []comparedJob{}, Unknown: []string{}, Last: api.TimeOf(records.Last)}
	o := shadow.Options{Until: c.now().Add(-time.Minute), Begin: records.First, End: records.Last.Add(-5 * time.Second), Late: r.slow}
	for _, job := range due.names {
		res := shadow.Compare(job, due.of[job], records.Jobs[job], o)
		if res.Due == 0 && len(res.Findings) == 0 {
			continue
		}
		out.due, out.made, out.After = out.due+res.Due, out.made+res.Made, out.After+res.Unknown
		out.Jobs = append(out.Jobs, comparedJob{Job: job, Due: res.Due, Made: res.Made, Skipped: res.Overlapped, Findings: append([]shadow.Finding{}, res.Findings...), result: res})
	}
	out.Unknown = append(out.Unknown, due.lacking(records)...)
	if out.due == 0 {
		return nil, saltpeter.Errorf(saltpeter.CodeConflict, "this cluster has recorded no start in shadow mode since %s", c.stamp(api.TimeOf(r.from))).
			WithHint("set shadow: true in saltpeter_config, and try again a minute after a job was due")
	}
	return out, nil
}

// maxFindings is how many findings are listed.
const maxFindings = 50

func (c *cli) showShadow(out *compared) {
	counts, skipped := map[string]int{}, 0
	for i := range out.Jobs {
		skipped += out.Jobs[i].Skipped
		for _, f := range out.Jobs[i].Findings {
			counts[f.What] += f.Times
		}
	}
	line := fmt.Sprintf("%s of %s were due. The other scheduler made %d", units.Count(out.due, "start"), units.Count(len(out.Jobs), "job"), out.made)
	if skipped > 0 {
		line += fmt.Sprintf(" and skipped %d because the previous run was still running", skipped)
	}
	c.stdoutUnlessQuiet("%s.\n%d missed, %d late, %d made twice\n", line, counts[shadow.Missed], counts[shadow.Late], counts[shadow.Twice])
	c.showTroubled(out)
	if n := counts[shadow.Both]; n > 0 {
		c.stderrUnlessQuiet("%s\n", c.paint(red, fmt.Sprintf("! both schedulers made %s: remove the files of the groups you took over from the other scheduler", units.Count(n, "start"))))
	}
	if out.After > 0 {
		c.stderrUnlessQuiet("%s\n", c.paint(yellow, fmt.Sprintf("! its last entry is from %s, and %s fell due since: it has stopped, or this is an old copy", c.stamp(out.Last), units.Count(out.After, "start"))))
	}
	if len(out.Unknown) > 0 {
		c.stderrUnlessQuiet("%s\n", c.paint(yellow, "! it also starts jobs that this cluster does not know: "+printable(strings.Join(out.Unknown, ", "))))
	}
}

// showTroubled lists the jobs with findings, and the newest of these.
func (c *cli) showTroubled(out *compared) {
	jobs := &table{head: []string{"JOB", "DUE", "MADE", "SKIPPED", "MISSED", "LATE", "AT MOST", "TWICE"}}
	var all []shadow.Finding
	for i := range out.Jobs {
		j := &out.Jobs[i]
		if len(j.Findings) == 0 {
			continue
		}
		all = append(all, j.Findings...)
		most := "-"
		if d := j.result.Latest(); d > 0 {
			most = round(d)
		}
		jobs.row(j.Job, j.Due, j.Made, j.Skipped, j.result.Count(shadow.Missed), j.result.Count(shadow.Late), most, j.result.Count(shadow.Twice))
	}
	if len(all) == 0 {
		return
	}
	c.stdoutUnlessQuiet("\n")
	c.show(jobs)
	slices.SortStableFunc(all, func(a, b shadow.Finding) int { return b.Last.Compare(a.Last) })
	times := &table{head: []string{"JOB", "WHAT", "TIMES", "FIRST", "LAST"}}
	for _, f := range all[:min(len(all), maxFindings)] {
		what := f.What
		if f.Late > 0 {
			what += " by up to " + round(time.Duration(f.Late*float64(time.Second)))
		}
		times.row(f.Job, what, fmt.Sprint(f.Times), c.clock(api.TimeOf(f.First)), c.clock(api.TimeOf(f.Last)))
	}
	c.stdoutUnlessQuiet("\n")
	c.show(times)
	if left := len(all) - maxFindings; left > 0 {
		c.stderrUnlessQuiet("and %d older ones: -o json lists all\n", left)
	}
}

// shadowLine says who starts the jobs.
func shadowLine(s *api.Shadow) string {
	if len(s.TakenOver) == 0 {
		return "shadow: another scheduler starts the jobs; to compare: spctl shadow report"
	}
	return "shadow: another scheduler starts the jobs, except for the groups " + strings.Join(s.TakenOver, ", ")
}
