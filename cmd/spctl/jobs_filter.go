package main

import (
	"cmp"
	"context"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/text/suggest"
)

// jobFilter selects the jobs that spctl jobs lists.
type jobFilter struct {
	text    string // the TEXT argument to search for
	search  string // the value of --search, an alternative to text
	group   string
	failing bool // only jobs that have an open problem
	slower  bool // only jobs that take longer than they used to

	machines []string
}

// findJobs returns the jobs that match f. It returns a not-found error if f has a search text that matches no job.
func (c *cli) findJobs(
	ctx context.Context, cl *client.Client, cmd *cobra.Command, f jobFilter,
) (jobs client.List[api.Job], err error) {
	jobs, err = cl.Jobs(ctx, buildQuery(map[string]string{"group": f.group}), allListItems)
	if err != nil {
		return jobs, err
	}

	if text := cmp.Or(f.text, f.search); text != "" {
		// Scripts read the other output formats and act on the listed jobs. For them, the TEXT argument must keep
		// matching only names and descriptions, as it did in earlier versions.
		searchAllFields := c.isForPeople() || f.search != ""

		// The server's search covers more fields, such as commands and machines.
		var foundByServer map[string]bool
		if searchAllFields {
			if foundByServer, err = fetchJobNames(ctx, cl, url.Values{"q": {text}}); err != nil {
				return jobs, err
			}
		}
		jobs = jobs.Where(func(j *api.Job) bool {
			return foundByServer[j.Name] || api.JobMatchesSearch(j.Name, j.Description, text)
		})
		if len(jobs.Items) == 0 {
			return jobs, newNoJobMatchesError(ctx, cl, cmd, f, searchAllFields)
		}
	}

	machines, err := parseMachineNames(f.machines)
	if err != nil {
		return jobs, err
	}
	var conditions []url.Values
	if len(machines) > 0 {
		conditions = append(conditions, url.Values{"machine": {strings.Join(machines, ",")}})
	}
	if f.failing {
		conditions = append(conditions, url.Values{"state": {api.JobStateFailing}})
	}
	if f.slower {
		conditions = append(conditions, url.Values{"state": {"slower"}})
	}
	for _, condition := range conditions {
		names, err := fetchJobNames(ctx, cl, condition)
		if err != nil {
			return jobs, err
		}
		jobs = jobs.Where(func(j *api.Job) bool { return names[j.Name] })
	}
	return jobs, nil
}

// fetchJobNames returns the names of the jobs that match query. It uses the same search as the web UI's Jobs page.
func fetchJobNames(ctx context.Context, cl *client.Client, query url.Values) (map[string]bool, error) {
	summaries, err := cl.JobSummaries(ctx, query)
	names := make(map[string]bool, len(summaries))
	for i := range summaries {
		names[summaries[i].Name] = true
	}
	return names, err
}

// newNoJobMatchesError returns the error for a search text that matches no job, with a hint that suggests similar
// names. searchedAllFields is false if the search covered only names and descriptions.
func newNoJobMatchesError(
	ctx context.Context, cl *client.Client, cmd *cobra.Command, f jobFilter, searchedAllFields bool,
) error {
	text := cmp.Or(f.text, f.search)
	subject := "no job"
	if f.group != "" {
		subject += " of group " + f.group
	}

	// The text may be a mistyped subcommand or job name.
	similar := suggest.Nearest(text, append(subcommandNames(cmd), allJobNames(ctx, cl)...))
	if !searchedAllFields {
		return notFoundErrorf("%s has %q in its name or description", subject, text).
			WithHint("%s", didYouMean(similar, "to search commands and machines too, use --search"))
	}
	return notFoundErrorf("%s matches %q", subject, text).
		WithHint("%s", didYouMean(similar, "see: spctl jobs, spctl jobs --help"))
}
