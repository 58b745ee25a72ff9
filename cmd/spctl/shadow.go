package main

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/shadow"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// Before a cluster replaces the Python Saltpeter, this program's predecessor, it can run in shadow mode. It then
// records when each job is due, but leaves the start to the Python Saltpeter. "spctl shadow report" compares these due
// times with the Python Saltpeter's log. Each problem, such as a missed, late or duplicate start, is called a finding.

func (c *cli) shadowCommand() *cobra.Command {
	return newParentCommand("shadow", "Compare this cluster with the scheduler that it will replace",
		c.shadowReportCommand())
}

// shadowReportOptions holds the flags of spctl shadow report, and their parsed values.
type shadowReportOptions struct {
	logDir, searchURL, index string
	since, late              string

	from          time.Time     // the parsed value of --since
	lateThreshold time.Duration // the parsed value of --late
}

func (c *cli) shadowReportCommand() *cobra.Command {
	var opts shadowReportOptions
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
	flags.StringVar(&opts.logDir, "old-logs", "", "directory with the Python program's job logs (JOB.log)")
	flags.StringVar(&opts.searchURL, "old-documents", "", "address of the search server that has its documents")
	flags.StringVar(&opts.index, "index", "saltpeter", "with --old-documents: the prefix of the index names")
	flags.StringVar(&opts.since, "since", "24h", "start of the period: 24h, 7d, yesterday 18:00")
	flags.StringVar(&opts.late, "late", "10s", "a machine is late if it starts this long after the scheduled time")
	cmd.MarkFlagsMutuallyExclusive("old-logs", "old-documents")
	cmd.MarkFlagsOneRequired("old-logs", "old-documents")
	return cmd
}

// shadowComparison is the result of "spctl shadow report". It compares when each job was due with when the Python
// Saltpeter actually started it.
type shadowComparison struct {
	Since   string               `json:"since"`
	Jobs    []jobStartComparison `json:"jobs"`
	Unknown []string             `json:"unknown"` // jobs that only the Python Saltpeter has
	Last    api.Time             `json:"last"`    // time of the Python Saltpeter's last entry
	After   int                  `json:"after"`   // number of starts that were due after Last
	due     int                  // number of starts that were due, in all jobs
	made    int                  // number of due starts that the Python Saltpeter made
}

// jobStartComparison is one job's part of a shadowComparison.
type jobStartComparison struct {
	Job      string           `json:"job"`
	Due      int              `json:"due"`
	Made     int              `json:"made"`
	Skipped  int              `json:"skipped"` // starts skipped because the previous run was still running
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

	pythonLog, err := c.readPythonRunLog(ctx, opts)
	if err != nil {
		return notFoundErrorf("%v", err)
	}
	ctx, cancel := c.longRunningContext(ctx) // a day of a large fleet's runs can exceed the default timeout
	defer cancel()
	comparison, err := c.compareStarts(ctx, cl, opts, pythonLog)
	if err != nil {
		return err
	}

	if c.wantsJSONOrYAML() {
		return c.printValue(comparison)
	}
	c.showShadowComparison(comparison)
	return nil
}

// readPythonRunLog reads the run history of the Python Saltpeter from its job logs or from a search server.
// This may take longer than the usual request timeout.
func (c *cli) readPythonRunLog(ctx context.Context, opts *shadowReportOptions) (*shadow.RunLog, error) {
	if opts.logDir != "" {
		return shadow.ReadLogs(opts.logDir, opts.from)
	}

	address := opts.searchURL
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}

	// If the URL has a user but no password, take the password from the environment.
	if u, err := url.Parse(address); err == nil && u.User != nil {
		if _, given := u.User.Password(); !given {
			u.User = url.UserPassword(u.User.Username(), c.getenv("SPCTL_SEARCH_PASSWORD"))
			address = u.String()
		}
	}
	server := shadow.SearchServer{Address: address, Index: opts.index, Client: http.DefaultClient}
	return shadow.ReadFromSearchServer(ctx, server, opts.from)
}

// compareStarts compares this cluster's schedule with what the Python Saltpeter actually did.
func (c *cli) compareStarts(
	ctx context.Context, cl *client.Client, opts *shadowReportOptions, pythonLog *shadow.RunLog,
) (*shadowComparison, error) {
	// This also removes the entries from pythonLog that can't be compared with the due times.
	dueTimes, err := fetchDueTimes(ctx, cl, opts.from, pythonLog)
	if err != nil {
		return nil, err
	}

	comparison := &shadowComparison{
		Since:   opts.from.UTC().Format(time.RFC3339),
		Jobs:    []jobStartComparison{},
		Unknown: []string{},
		Last:    api.TimeOf(pythonLog.Last),
	}
	compareOpts := shadow.Options{
		LastTick:  c.now().Add(-time.Minute), // newer starts may not be logged yet
		LogStart:  pythonLog.First,
		LogEnd:    pythonLog.Last.Add(-5 * time.Second), // a start that was due just before the log ends may be absent
		LateAfter: opts.lateThreshold,
	}

	for _, job := range dueTimes.names {
		result := shadow.Compare(job, dueTimes.byJob[job], pythonLog.Jobs[job], compareOpts)
		if result.Due == 0 && len(result.Findings) == 0 {
			continue
		}
		comparison.due += result.Due
		comparison.made += result.Started
		dueAfterLogEnd := result.Unknown
		comparison.After += dueAfterLogEnd
		comparison.Jobs = append(comparison.Jobs, jobStartComparison{
			Job:      job,
			Due:      result.Due,
			Made:     result.Started,
			Skipped:  result.Overlapped,
			Findings: append([]shadow.Finding{}, result.Findings...), // never null in JSON
			result:   result,
		})
	}
	comparison.Unknown = append(comparison.Unknown, dueTimes.jobsOnlyInPython(pythonLog)...)

	if comparison.due == 0 {
		return nil, conflictErrorf(
			"this cluster has recorded no start in shadow mode since %s", c.formatTime(api.TimeOf(opts.from))).
			WithHint("set shadow: true in saltpeter_config, and try again a minute after a job was due")
	}
	return comparison, nil
}
