package main

import (
	"cmp"
	"context"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/suggest"
)

// jobFilter selects the jobs that spctl jobs lists.
type jobFilter struct {
	text    string // the argument
	search  string // the value of --search
	group   string
	failing bool
	slower  bool
}

// findJobs returns the jobs that match f. It returns an error if f has a search text and no job matches that text.
func (c *cli) findJobs(
	ctx context.Context, cl *client.Client, cmd *cobra.Command, f jobFilter,
) (jobs client.List[api.Job], err error) {
	if jobs, err = cl.Jobs(ctx, buildQuery(map[string]string{"group": f.group}), 0); err != nil {
		return jobs, err
	}
	if text := cmp.Or(f.text, f.search); text != "" {
		var found map[string]bool
		// Scripts act on the jobs that they list, so for them the argument must not match more than it used to.
		if f.search != "" || c.format == formatTable || c.format == formatWide {
			if found, err = fetchJobNames(ctx, cl, url.Values{"q": {text}}); err != nil {
				return jobs, err
			}
		}
		jobs = jobs.Where(func(j *api.Job) bool { return found[j.Name] || api.JobHasText(j.Name, j.Description, text) })
		if len(jobs.Items) == 0 {
			return jobs, newNoJobMatchesError(ctx, cl, cmd, f, found != nil)
		}
	}
	for state, isWanted := range map[string]bool{api.JobStateFailing: f.failing, "slower": f.slower} {
		if !isWanted {
			continue
		}
		names, err := fetchJobNames(ctx, cl, url.Values{"state": {state}})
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

// newNoJobMatchesError returns the error for a search text that matches no job. Its hint suggests similar job names. It
// also suggests subcommands, because the text may be a mistyped one.
func newNoJobMatchesError(
	ctx context.Context, cl *client.Client, cmd *cobra.Command, f jobFilter, searchedAllFields bool,
) error {
	text := cmp.Or(f.text, f.search)
	subject := joinNonEmpty(" of group ", "no job", f.group)
	similar := suggest.Nearest(text, append(subcommandNames(cmd), allJobNames(ctx, cl)...))
	if !searchedAllFields {
		return saltpeter.Errorf(saltpeter.CodeNotFound, "%s has %q in its name or description", subject, text).
			WithHint("%s", didYouMean(similar, "to search commands and machines too, use --search"))
	}
	return saltpeter.Errorf(saltpeter.CodeNotFound, "%s matches %q", subject, text).
		WithHint("%s", didYouMean(similar, "see: spctl jobs, spctl jobs --help"))
}
