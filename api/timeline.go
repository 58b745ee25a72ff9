package api

// Timeline is what happened in a stretch of time, and what will.
type Timeline struct {
	OK      int             `json:"ok"`      // runs
	Failed  int             `json:"failed"`  // runs
	Skipped int             `json:"skipped"` // starts that did not happen
	Lanes   []Lane          `json:"lanes"`   // of jobs that did not only go well, the newest trouble first; at most 60
	Calm    []string        `json:"calm"`    // jobs that ran as planned
	Quiet   int             `json:"quiet"`   // jobs without a start
	Events  []TimelineEvent `json:"events"`  // what did not go as planned, the newest first; at most 200

	Later    int `json:"later"`    // quiet jobs that will still start in that time
	Troubled int `json:"troubled"` // jobs with a failed run or a skipped start, also those without a lane
	Unlisted int `json:"unlisted"` // failed runs and skipped starts that the events omit
	// CutAt is null unless the time has more than 100,000 runs. Then successful runs before CutAt are neither counted nor drawn.
	CutAt Time `json:"cut_at"`
}

// Lane is a job in that time.
type Lane struct {
	Job     string `json:"job"`
	Group   string `json:"group"`
	OK      []Span `json:"ok"`
	Failed  []Span `json:"failed"`
	Skipped []Span `json:"skipped"`
	Running []Span `json:"running"`
	Planned []Span `json:"planned"`
	Off     []Span `json:"off"` // maintenance and pauses
}

// Span is one thing of a lane, or several that lie too close to be told apart.
type Span struct {
	From Time `json:"from"`
	To   Time `json:"to"`
	N    int  `json:"n"`
}

// TimelineEvent is something that did not go as planned.
type TimelineEvent struct {
	State    string   `json:"state"` // of runs, or why they did not start
	First    Time     `json:"first"`
	Last     Time     `json:"last"`
	N        int      `json:"n"`
	Jobs     []string `json:"jobs"` // at most 20
	JobCount int      `json:"job_count"`
	Run      string   `json:"run,omitempty"`    // the newest one
	Line     string   `json:"line,omitempty"`   // first machine that failed, and the last line that it printed
	Failed   bool     `json:"failed,omitempty"` // these are runs that failed, not skipped starts
	Window   *Window  `json:"window,omitempty"`
}
