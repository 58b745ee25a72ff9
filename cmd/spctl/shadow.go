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
	return c.newParentCommand("shadow", "Compare this cluster with the scheduler that it will replace",
		c.shadowReportCommand())
}

// shadowReportOptions holds the flags of spctl shadow report, and their parsed values.
type shadowReportOptions struct {
	logs, documents, index string
	since, late            string

	from          time.Time
	lateThreshold time.Duration
}

func (c *cli) shadowReportCommand() *cobra.Command {
	opts := shadowReportOptions{}
	cmd := &cobra.Command{
		Use:   "report --old-logs DIR",
		Short: "Show which starts the Python Saltpeter missed, duplicated or delayed",
		Long: "Show which starts the Python Saltpeter missed, duplicated or delayed while this cluster ran as its " +
			"shadow (shadow: true in saltpeter_config) and recorded each scheduled time.\n\n" +
			"The Python program's starts are read from its job logs (copies work too), or from its documents in " +
			"Elasticsearch or OpenSearch. If the URL has a user, put the password in SPCTL_SEARCH_PASSWORD.",
		Args: exactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			cl, err := c.apiClient()
			if err != nil {
				return err
			}
			return c.runShadowReport(cmd.Context(), cl, &opts)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&opts.logs, "old-logs", "", "directory with the Python program's job logs (JOB.log)")
	flags.StringVar(&opts.documents, "old-documents", "", "address of the search server that has its documents")
	flags.StringVar(&opts.index, "index", "saltpeter", "with --old-documents: the prefix of the index names")
	flags.StringVar(&opts.since, "since", "24h", "start of the period: 24h, 7d, yesterday 18:00")
	flags.StringVar(&opts.late, "late", "10s", "a machine is late if it starts this long after the scheduled time")
	cmd.MarkFlagsMutuallyExclusive("old-logs", "old-documents")
	cmd.MarkFlagsOneRequired("old-logs", "old-documents")
	return cmd
}

// shadowComparison is the result of spctl shadow report. It compares the jobs' scheduled times with the actual starts
// by the Python Saltpeter, this program's predecessor.
type shadowComparison struct {
	Since   string               `json:"since"`
	Jobs    []jobStartComparison `json:"jobs"`
	Unknown []string             `json:"unknown"` // jobs that only the Python Saltpeter has
	Last    api.Time             `json:"last"`    // time of the Python Saltpeter's last entry
	After   int                  `json:"after"`   // number of starts that were due after Last
	due     int
	made    int
}

// jobStartComparison compares one job's scheduled times with the starts that the Python Saltpeter made.
type jobStartComparison struct {
	Job      string           `json:"job"`
	Due      int              `json:"due"`
	Made     int              `json:"made"`
	Skipped  int              `json:"skipped"` // because the previous run was still running
	Findings []shadow.Finding `json:"findings"`
	result   shadow.Result
}

func (c *cli) runShadowReport(ctx context.Context, cl *client.Client, opts *shadowReportOptions) error {
	var err error
	if opts.from, err = c.parsePastTime("--since", opts.since, c.now()); err != nil {
		return err
	}
	if opts.lateThreshold, err = units.ParseDuration(opts.late); err != nil {
		return usageErrorf("--late %q is not a duration", opts.late).WithHint("write seconds, or 10s, 1m")
	}
	records, err := c.readPythonRunLog(ctx, opts)
	if err != nil {
		return saltpeter.Errorf(saltpeter.CodeNotFound, "%v", err)
	}
	ctx, cancel := c.longRunningContext(ctx) // a day of a large fleet's runs can exceed the default timeout
	defer cancel()
	comparison, err := c.compareStarts(ctx, cl, opts, records)
	if err != nil {
		return err
	}
	if c.wantsJSONOrYAML() {
		return c.printValue(comparison)
	}
	c.showShadowComparison(comparison)
	return nil
}

// readPythonRunLog reads the run history of the Python Saltpeter, this program's predecessor, from its job logs or
// from a search server. This may take longer than the usual request timeout.
func (c *cli) readPythonRunLog(ctx context.Context, opts *shadowReportOptions) (*shadow.RunLog, error) {
	if opts.logs != "" {
		return shadow.ReadLogs(opts.logs, opts.from)
	}
	if !strings.Contains(opts.documents, "://") {
		opts.documents = "http://" + opts.documents
	}
	if u, err := url.Parse(opts.documents); err == nil && u.User != nil {
		if _, given := u.User.Password(); !given {
			u.User = url.UserPassword(u.User.Username(), c.getenv("SPCTL_SEARCH_PASSWORD"))
			opts.documents = u.String()
		}
	}
	return shadow.ReadFromSearchServer(ctx, shadow.SearchServer{
		Address: opts.documents, Index: opts.index, Client: http.DefaultClient,
	}, opts.from)
}

// compareStarts compares the scheduled times that this cluster recorded with the Python Saltpeter's records.
func (c *cli) compareStarts(
	ctx context.Context, cl *client.Client, opts *shadowReportOptions, records *shadow.RunLog,
) (*shadowComparison, error) {
	due, err := fetchDueTimes(ctx, cl, opts.from, records)
	if err != nil {
		return nil, err
	}
	comparison := &shadowComparison{
		Since:   opts.from.UTC().Format(time.RFC3339),
		Jobs:    []jobStartComparison{},
		Unknown: []string{},
		Last:    api.TimeOf(records.Last),
	}
	compareOpts := shadow.Options{
		Until:     c.now().Add(-time.Minute),
		Begin:     records.First,
		End:       records.Last.Add(-5 * time.Second),
		LateAfter: opts.lateThreshold,
	}
	for _, job := range due.names {
		result := shadow.Compare(job, due.byJob[job], records.Jobs[job], compareOpts)
		if result.Due == 0 && len(result.Findings) == 0 {
			continue
		}
		comparison.due += result.Due
		comparison.made += result.Started
		comparison.After += result.Unknown
		comparison.Jobs = append(comparison.Jobs, jobStartComparison{
			Job:      job,
			Due:      result.Due,
			Made:     result.Started,
			Skipped:  result.Overlapped,
			Findings: append([]shadow.Finding{}, result.Findings...),
			result:   result,
		})
	}
	comparison.Unknown = append(comparison.Unknown, due.jobsOnlyInPython(records)...)
	if comparison.due == 0 {
		return nil, saltpeter.Errorf(saltpeter.CodeConflict,
			"this cluster has recorded no start in shadow mode since %s", c.formatTime(api.TimeOf(opts.from))).
			WithHint("set shadow: true in saltpeter_config, and try again a minute after a job was due")
	}
	return comparison, nil
}

// maxFindingsShown is how many problems, such as missed or late starts, spctl shadow report lists as text.
const maxFindingsShown = 50

func (c *cli) showShadowComparison(comparison *shadowComparison) {
	counts, skipped := map[string]int{}, 0
	for i := range comparison.Jobs {
		skipped += comparison.Jobs[i].Skipped
		for _, f := range comparison.Jobs[i].Findings {
			counts[f.What] += f.Times
		}
	}
	line := fmt.Sprintf("%s of %s were due. The other scheduler made %d",
		units.FormatCount(comparison.due, "start"), units.FormatCount(len(comparison.Jobs), "job"), comparison.made)
	if skipped > 0 {
		line += fmt.Sprintf(" and skipped %d because the previous run was still running", skipped)
	}
	c.stdoutUnlessQuiet("%s.\n%d missed, %d late, %d duplicated\n",
		line, counts[shadow.Missed], counts[shadow.Late], counts[shadow.Duplicate])
	c.showShadowFindings(comparison)
	if n := counts[shadow.StartedByBoth]; n > 0 {
		c.stderrUnlessQuiet("%s\n", c.colorize(red, fmt.Sprintf(
			"! both schedulers made %s: remove the files of the groups you took over from the other scheduler",
			units.FormatCount(n, "start"))))
	}
	if comparison.After > 0 {
		c.stderrUnlessQuiet("%s\n", c.colorize(yellow, fmt.Sprintf(
			"! the other scheduler's records end at %s, with %s due since: it has stopped, or this is an old copy",
			c.formatTime(comparison.Last), units.FormatCount(comparison.After, "start"))))
	}
	if len(comparison.Unknown) > 0 {
		c.stderrUnlessQuiet("%s\n",
			c.colorize(yellow, "! the other scheduler also starts jobs that this cluster doesn't have: "+
				printable(strings.Join(comparison.Unknown, ", "))))
	}
}

// showShadowFindings prints the problems that a shadow report found, such as missed or late starts: one table with
// counts per job, and one with the newest problems.
func (c *cli) showShadowFindings(comparison *shadowComparison) {
	jobs := &table{header: []string{"JOB", "DUE", "MADE", "SKIPPED", "MISSED", "LATE", "AT MOST", "TWICE"}}
	var all []shadow.Finding
	for i := range comparison.Jobs {
		j := &comparison.Jobs[i]
		if len(j.Findings) == 0 {
			continue
		}
		all = append(all, j.Findings...)
		maxDelay := "-"
		if d := j.result.MaxDelay(); d > 0 {
			maxDelay = formatRoughDuration(d)
		}
		jobs.addRow(j.Job, j.Due, j.Made, j.Skipped, j.result.CountProblem(shadow.Missed),
			j.result.CountProblem(shadow.Late),
			maxDelay, j.result.CountProblem(shadow.Duplicate))
	}
	if len(all) == 0 {
		return
	}
	c.stdoutUnlessQuiet("\n")
	c.printTable(jobs)
	slices.SortStableFunc(all, func(a, b shadow.Finding) int { return b.Last.Compare(a.Last) })
	findings := &table{header: []string{"JOB", "WHAT", "TIMES", "FIRST", "LAST"}}
	for _, f := range all[:min(len(all), maxFindingsShown)] {
		description := f.What
		if f.Late > 0 {
			description += " by up to " + formatRoughDuration(time.Duration(f.Late*float64(time.Second)))
		}
		findings.addRow(f.Job, description, fmt.Sprint(f.Times), c.formatShortTime(api.TimeOf(f.First)),
			c.formatShortTime(api.TimeOf(f.Last)))
	}
	c.stdoutUnlessQuiet("\n")
	c.printTable(findings)
	if older := len(all) - maxFindingsShown; older > 0 {
		c.stderrUnlessQuiet("and %d older ones: -o json lists all\n", older)
	}
}

// shadowStatusLine returns the status line for shadow mode, in which another scheduler starts the jobs. The line lists
// any job groups that this cluster already starts itself.
func shadowStatusLine(s *api.Shadow) string {
	if len(s.TakenOver) == 0 {
		return "shadow: another scheduler starts the jobs; to compare: spctl shadow report"
	}
	return "shadow: another scheduler starts the jobs, except for the groups " + strings.Join(s.TakenOver, ", ")
}
