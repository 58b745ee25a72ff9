package api

// FilterNotes explains why a filtered list may have fewer results than expected. For example, a job name in the filter
// may be mistyped. Responses omit the notes if there is nothing to explain.
//
// Only the first page has notes about names. If that page has results, only filters that list several names are
// checked.
type FilterNotes struct {
	// Unknown lists up to 10 names and patterns from the filters that match nothing, so they may be mistyped.
	Unknown []UnknownName `json:"unknown,omitempty"`
	// RemovedJobs lists the jobs named in the filter that are no longer in the configuration. Their runs are kept.
	RemovedJobs []string `json:"removed_jobs,omitempty"`
	// HistoryFrom is when the history begins. It is set only on the last page of a list of runs, and only if the
	// requested period begins earlier.
	HistoryFrom Time `json:"history_from,omitempty"`
	// OtherFailures is true if a list of runs in the state "failed" is empty, but [StateUnsuccessful] would find some.
	OtherFailures bool `json:"other_failures,omitempty"`
}

// UnknownName is a name or pattern in a filter that matches nothing.
type UnknownName struct {
	// Filter is the query parameter: "job", "group", "machine" or "person".
	Filter string `json:"filter"`
	Name   string `json:"name"`
	// Message is a sentence for users, such as "no job is named nightly".
	Message string `json:"message"`
	// Suggestions lists up to three similar names that exist.
	Suggestions []string `json:"suggestions,omitempty"`
}
