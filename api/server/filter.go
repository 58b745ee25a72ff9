package server

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// runFilterParams lists the query parameters that parseRunQuery reads. Routes that have the job in their path omit the
// first entry, "job".
var runFilterParams = []string{"job", "state", "group", "machine", "outcome", "cause", "person", "since", "until"}

// periodFilterParams are runFilterParams, plus the filters that a report on a period needs.
var periodFilterParams = slices.Concat(runFilterParams, []string{"active_since", "last_attempts"})

// maxFilterNames limits the number of names and patterns in one filter, because each is matched against every machine
// of a run.
const maxFilterNames = 1000

// parseRunQuery parses the query parameters that filter runs.
func (c *apiCall) parseRunQuery() summary.RunQuery {
	query := summary.RunQuery{
		SinceMillis: c.timeParam("since", time.UnixMilli(0)).UnixMilli(),
		UntilMillis: c.timeParam("until", time.UnixMilli(0)).UnixMilli(),
		Job:         c.params["job"],
		Group:       c.params["group"],
		Person:      c.params["person"],
		Machines:    summary.SplitNames(c.params["machine"]),
		Causes:      summary.SplitNames(c.params["cause"]),
		Outcome:     stateFilterParam(c, "outcome", saltpeter.ParseTargetState, api.MachineWords()),
	}
	switch states := strings.Split(c.params["state"], ","); {
	case len(states) > 1 && slices.Contains(states, api.StateUnsuccessful):
		c.recordParamError(saltpeter.Errorf(saltpeter.CodeInvalid, "the state %s can't be combined with other states",
			api.StateUnsuccessful))
	case states[0] == api.StateUnsuccessful:
		query.Unsuccessful = true
	default:
		query.State = stateFilterParam(c, "state", saltpeter.ParseRunState,
			append(api.RunWords(), api.StateUnsuccessful))
	}
	query.ActiveSinceMillis = c.timeParam("active_since", time.UnixMilli(0)).UnixMilli()
	query.LastAttempts = c.boolParam("last_attempts")
	// An empty job name matches nothing, so that an unset variable in a script does not select all jobs.
	if job, present := c.params["job"]; present && job == "" {
		query.State = func(saltpeter.RunState) bool { return false }
	}
	if len(query.Machines) > maxFilterNames || strings.Count(query.Job, ",") >= maxFilterNames {
		c.recordParamError(saltpeter.Errorf(saltpeter.CodeInvalid, "a filter takes at most %d names", maxFilterNames).
			WithHint("a pattern like web-* covers many"))
	}
	for _, cause := range query.Causes {
		if !slices.Contains(api.CauseWords(), cause) {
			c.recordParamError(invalidParamError("cause", cause, "a cause: "+strings.Join(api.CauseWords(), ", ")))
		}
	}
	return query
}

// notesOnUnknownNames returns notes that tell the client which names in query's filters are unknown, or nil if there is
// nothing to report. isEmpty says whether the query found nothing.
//
// Only the first page of a list gets notes. Long polls get none, because they rebuild their response after every
// change.
func (c *apiCall) notesOnUnknownNames(view summary.View, query *summary.RunQuery, isEmpty bool) *api.FilterNotes {
	hasNames := query.Job+query.Group+query.Person != "" || len(query.Machines) > 0
	if !hasNames || c.params["cursor"] != "" || c.params["wait"] != "" {
		return nil
	}
	return c.srv.summaries.SummarizerFor(view).CheckFilterNames(c.r.Context(), query, isEmpty)
}

// addUnsuccessfulRunsHint helps a client whose query for the state "failed" found nothing. If there are unsuccessful
// runs in other states, it returns notes with OtherFailures set. Later pages and long polls don't get this note.
func (c *apiCall) addUnsuccessfulRunsHint(
	notes *api.FilterNotes, view summary.View, query *summary.RunQuery,
) *api.FilterNotes {
	if c.params["cursor"] != "" || c.params["wait"] != "" ||
		!c.srv.summaries.SummarizerFor(view).MissesUnsuccessfulRuns(*query) {
		return notes
	}
	notes = cmp.Or(notes, &api.FilterNotes{})
	notes.OtherFailures = true
	return notes
}

// notesOnMissingResults returns notes that explain why a list of runs may be incomplete. The first page gets notes
// about unknown names in the filters. The last page gets a note if the query reaches back further than the stored
// history.
func (c *apiCall) notesOnMissingResults(
	view summary.View, query *summary.RunQuery, isEmpty, isLastPage bool,
) *api.FilterNotes {
	notes := c.notesOnUnknownNames(view, query, isEmpty)
	if !isLastPage || c.params["wait"] != "" {
		return notes
	}
	if from := summary.HistoryStartIfTruncated(view, query); from != 0 {
		notes = cmp.Or(notes, &api.FilterNotes{})
		notes.HistoryFrom = from
	}
	return notes
}
