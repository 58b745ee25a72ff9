package api

// FilterNotes explains why a filtered list may have fewer results than expected. For example, a job name in the filter
// may be mistyped. Responses omit the notes if there is nothing to explain.
type FilterNotes struct {
	// Unknown lists up to 10 names and patterns in the filters that match nothing, and so may be mistyped.
	//
	// Names are checked only for the first page of a list. If that page has results, a filter with a single name is not
	// checked.
	Unknown []UnknownName `json:"unknown,omitempty"`
	// RemovedJobs lists the jobs named in the filter that are no longer in the configuration. Their runs are kept.
	RemovedJobs []string `json:"removed_jobs,omitempty"`
	// HistoryFrom is when the history begins. It is set only on the last page of a list of runs, and only if the
	// requested period begins earlier.
	HistoryFrom Time `json:"history_from,omitempty"`
	// NothingDeleted is as in [RunCounts].
	NothingDeleted bool `json:"nothing_deleted,omitempty"`
	// ShorterHistoryJobs counts the selected jobs that may have lost runs or skips of the requested period to their own
	// limits. It is set only on the last page of a list of runs.
	ShorterHistoryJobs int `json:"shorter_jobs,omitempty"`
	// OtherFailures is true if the state filter "failed" found no runs, but the broader [StateUnsuccessful] would.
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
