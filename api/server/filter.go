package server

import (
	"cmp"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/grep"
)

// jobRunFilterParams lists the query parameters that filter the runs of one job.
var jobRunFilterParams = []string{"state", "group", "machine", "outcome", "cause", "person", "since", "until"}

// runFilterParams lists the query parameters that filter the runs of all jobs.
var runFilterParams = slices.Concat([]string{"job"}, jobRunFilterParams)

// periodFilterParams extends runFilterParams with two filters for reports that cover a period of time.
var periodFilterParams = slices.Concat(runFilterParams, []string{"active_since", "last_attempts"})

// maxFilterNames limits the number of names and patterns in one filter. Long lists are expensive, because each entry
// may be matched against every machine of a run.
const maxFilterNames = 1000

// listFilterParams names the query parameters that hold comma-separated lists.
var listFilterParams = []string{"job", "machine", "state", "outcome", "cause", "kind", "reason", "result", "topics"}

// checkFilterLimits rejects a query that has too many names in a list, or too long a text in one of searchParams.
func checkFilterLimits(query url.Values, searchParams ...string) error {
	for _, name := range listFilterParams {
		if len(summary.SplitNames(query.Get(name))) > maxFilterNames {
			return model.Errorf(model.CodeInvalid, "a filter takes at most %d names", maxFilterNames).
				WithHint("a pattern like web-* covers many")
		}
	}
	for _, name := range searchParams {
		if size := len(query.Get(name)); size > grep.MaxPatternBytes {
			return model.Errorf(model.CodeInvalid,
				"the search text has %d bytes, and the limit is %d", size, grep.MaxPatternBytes)
		}
	}
	return nil
}

// parseRunQuery parses the query parameters that filter runs. It records the first invalid one in c.paramErr.
func (c *apiCall) parseRunQuery() summary.RunQuery {
	noTime := time.UnixMilli(0) // a RunQuery ignores times that are 0
	query := summary.RunQuery{
		SinceMillis: c.timeParam("since", noTime).UnixMilli(),
		UntilMillis: c.timeParam("until", noTime).UnixMilli(),
		Job:         c.params["job"],
		Group:       c.params["group"],
		Person:      c.params["person"],
		Machines:    summary.SplitNames(c.params["machine"]),
		Causes:      summary.SplitNames(c.params["cause"]),
		TargetState: stateFilterParam(c, "outcome", model.ParseTargetState, api.TargetStateNames()),
	}

	// The state "unsuccessful" stands for several kinds of failure, and must be used alone.
	states := strings.Split(c.params["state"], ",")
	switch {
	case len(states) > 1 && slices.Contains(states, api.StateUnsuccessful):
		c.recordParamError(model.Errorf(model.CodeInvalid, "the state %s can't be combined with other states",
			api.StateUnsuccessful))
	case states[0] == api.StateUnsuccessful:
		query.Unsuccessful = true
	default:
		query.State = stateFilterParam(c, "state", model.ParseRunState,
			append(api.RunStateNames(), api.StateUnsuccessful))
	}
	query.ActiveSinceMillis = c.timeParam("active_since", noTime).UnixMilli()
	query.OmitRetried = c.boolParam("last_attempts")

	// An empty job name matches nothing, so that an unset variable in a script does not select all jobs.
	if job, present := c.params["job"]; present && job == "" {
		query.State = func(model.RunState) bool { return false }
	}

	for _, cause := range query.Causes {
		if !slices.Contains(api.CauseNames(), cause) {
			c.recordParamError(invalidParamError("cause", cause, "a cause: "+strings.Join(api.CauseNames(), ", ")))
		}
	}
	return query
}

// notesOnUnknownNames checks the query for unknown names, such as a misspelled job name, and returns notes about them
// for the client. It returns nil if there is nothing to report. isEmpty is true if the query had no results.
func (c *apiCall) notesOnUnknownNames(view summary.View, query *summary.RunQuery, isEmpty bool) *api.FilterNotes {
	hasNames := query.Job != "" || query.Group != "" || query.Person != "" || len(query.Machines) > 0
	if !hasNames || !c.wantsFirstPageNotes() {
		return nil
	}
	return c.summarizerFor(view).CheckFilterNames(c.ctx(), query, isEmpty)
}

// wantsFirstPageNotes reports whether a list response should include notes about its filter, such as a warning about an
// unknown job name. Only the first page gets notes. Long polls get none, because they rebuild their response after
// every change.
func (c *apiCall) wantsFirstPageNotes() bool { return c.params["cursor"] == "" && !c.isLongPoll() }

func (c *apiCall) isLongPoll() bool { return c.params["wait"] != "" }

// addUnsuccessfulRunsHint warns the user when a query for "failed" runs misses other unsuccessful runs, such as runs
// that could not be launched. To do so, it sets notes.OtherFailures, allocating notes if it is nil. It returns notes.
func (c *apiCall) addUnsuccessfulRunsHint(
	notes *api.FilterNotes, view summary.View, query *summary.RunQuery,
) *api.FilterNotes {
	if !c.wantsFirstPageNotes() || !c.summarizerFor(view).MissesUnsuccessfulRuns(*query) {
		return notes
	}
	notes = cmp.Or(notes, &api.FilterNotes{})
	notes.OtherFailures = true
	return notes
}

// notesOnMissingResults tells the client why a list of runs may be incomplete. For example, a filter may name an
// unknown job, or the query may go back further than the stored history. It returns nil if there is nothing to report.
func (c *apiCall) notesOnMissingResults(
	view summary.View, query *summary.RunQuery, isEmpty, isLastPage bool,
) *api.FilterNotes {
	// Only the first page reports unknown names, and only the last page reports missing history.
	notes := c.notesOnUnknownNames(view, query, isEmpty)
	if !isLastPage || c.isLongPoll() {
		return notes
	}
	from := summary.HistoryStartIfTruncated(view, query)
	shorterJobs := summary.CountJobsWithShorterHistory(view, query)
	if from != 0 || shorterJobs > 0 {
		notes = cmp.Or(notes, &api.FilterNotes{})
		notes.HistoryFrom = from
		notes.ShorterHistoryJobs = shorterJobs
		notes.NothingDeleted = summary.IsHistoryWhole(view, query)
	}
	return notes
}
