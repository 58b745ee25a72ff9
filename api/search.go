package api

// FoundLine is a line of a machine's output.
type FoundLine struct {
	Run     string `json:"run"`
	Job     string `json:"job"`
	Machine string `json:"machine"`
	State   string `json:"state"` // of the machine in that run
	Code    int    `json:"code"`
	Time    Time   `json:"time"`
	Line    string `json:"line"` // without escape sequences and control characters; of a long line, 300 bytes around the match
}

// FoundRun is a run whose output matches a search.
type FoundRun struct {
	Run      Run         `json:"run"`
	Matches  int         `json:"matches"`  // all matching lines
	Machines int         `json:"machines"` // that printed one
	Lines    []FoundLine `json:"lines"`    // the first ones, machine by machine
}

// SearchEnd says how far back in the history a search came.
type SearchEnd struct {
	Complete   bool   `json:"complete"`    // it reached the oldest run, and could read all stored output
	NextCursor string `json:"next_cursor"` // continues with older runs; empty if there are none
	Reached    Time   `json:"reached"`     // when the newest run that was not searched began
	Unreadable int    `json:"unreadable"`  // damaged files of output on this node
	// Missing counts the chosen runs, as far back as this answer reaches, whose output could not be searched.
	Missing MissingOutput `json:"missing_output"`
	// HistoryFrom is when the history begins, if the search has no more pages and its period begins earlier.
	HistoryFrom Time `json:"history_from"`
	// ShorterJobs counts the chosen jobs whose own history begins even later, and after the period does.
	// RunCounts.Shorter names them.
	ShorterJobs int `json:"shorter_jobs"`
	// Before is what NextCursor is made of: runs with lower numbers were not searched.
	Before uint64 `json:"-"`
}

// MissingOutput counts runs whose output is gone, by reason.
type MissingOutput struct {
	Deleted     int  `json:"deleted"`      // to make room
	NotRestored int  `json:"not_restored"` // a restored backup lacked it
	AtLeast     bool `json:"at_least"`     // counting stopped early, so there may be more
}

// Found is one page of a search, newest run first.
type Found struct {
	Items []FoundRun `json:"items"`
	SearchEnd
}

// Message is a group of lines that are equal apart from numbers, ids, addresses, times and the machine's own name.
type Message struct {
	Pattern  string      `json:"pattern"`  // with # and <machine> for what is ignored; empty for machines that printed nothing
	Examples []FoundLine `json:"examples"` // one from each of the five newest runs
	Lines    int         `json:"lines"`
	Runs     int         `json:"runs"`
	Machines int         `json:"machines"`
	Jobs     int         `json:"jobs"`
	JobNames []string    `json:"job_names"` // the ten that printed it last
	First    Time        `json:"first"`
	Last     Time        `json:"last"`
	Chart    []int       `json:"chart"` // runs that began in each step of time
}

// Messages are the messages of many runs. The message with the most runs is first.
type Messages struct {
	Items []Message `json:"items"`
	// The totals include the messages beyond the limit.
	Messages int   `json:"messages"`
	Runs     int   `json:"runs"`
	Machines int   `json:"machines"`
	Jobs     int   `json:"jobs"`
	Chart    []int `json:"chart"`
	// Every chart begins at ChartFrom.
	ChartFrom       Time  `json:"chart_from"`
	ChartStepMillis int64 `json:"chart_step_ms"`
	// Ungrouped counts lines that are in no message: there were too many different ones, or the output is missing.
	Ungrouped int `json:"ungrouped"`
	// UngroupedMissing is the part of Ungrouped that belongs to the runs in Missing.
	UngroupedMissing int `json:"ungrouped_missing"`
	SearchEnd
}
