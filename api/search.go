package api

// Found is one page of search results, newest run first.
type Found struct {
	Items []FoundRun `json:"items"`
	SearchEnd
}

// FoundRun is a run whose output matches a search.
type FoundRun struct {
	Run      Run         `json:"run"`
	Matches  int         `json:"matches"`  // total number of matching lines
	Machines int         `json:"machines"` // number of machines with a matching line
	Lines    []FoundLine `json:"lines"`    // the first matching lines, ordered by machine
}

// FoundLine is a line of a machine's output that a search found.
type FoundLine struct {
	Run     string `json:"run"`
	Job     string `json:"job"`
	Machine string `json:"machine"`
	State   string `json:"state"` // the machine's state in the run
	Code    int    `json:"code"`
	Time    Time   `json:"time"`
	// Line is the text without escape sequences and control characters. A long line is cut to 300 bytes around the
	// match.
	Line string `json:"line"`
}

// SearchEnd reports how far back in the run history a search of the output got, and what it could not read.
type SearchEnd struct {
	// Complete reports whether the search reached the oldest run and could read all stored output.
	Complete bool `json:"complete"`
	// NextCursor continues the search with older runs. It is empty if there are none.
	NextCursor string `json:"next_cursor"`
	// SearchedBackTo is how far back the search got: the creation time of the newest unsearched run. It is null if no
	// runs remain.
	SearchedBackTo Time `json:"reached"`
	// Unreadable is the number of damaged output files on the responding node.
	Unreadable int `json:"unreadable"`
	// Missing counts the runs that this response would have searched, but whose output is no longer stored.
	Missing MissingOutput `json:"missing_output"`
	// HistoryFrom is when the history begins. It is set only on the last page, and only if the requested period begins
	// earlier.
	HistoryFrom Time `json:"history_from"`
	// NothingDeleted is as in [RunCounts].
	NothingDeleted bool `json:"nothing_deleted,omitempty"`
	// ShorterHistoryJobs counts the selected jobs that have a shorter history than the others, too short to cover the
	// requested period. [RunCounts.ShorterHistories] names them.
	ShorterHistoryJobs int `json:"shorter_jobs"`
	// Notes reports unknown names in the filters.
	Notes *FilterNotes `json:"notes,omitempty"`
	// Before is the value that the server encodes in NextCursor. Runs with lower numbers were not searched.
	Before uint64 `json:"-"`
}

// MissingOutput counts the runs whose output is no longer stored, by reason.
type MissingOutput struct {
	Deleted     int  `json:"deleted"`      // deleted to free space
	NotRestored int  `json:"not_restored"` // missing from a restored backup
	AtLeast     bool `json:"at_least"`     // true if counting stopped early; there may be more
}
