package api

// Timeline summarizes the past and planned starts of jobs in a period, for a chart with one row (lane) per job.
//
// A job is troubled if it has a failed run, a killed run or a skipped start in the period.
type Timeline struct {
	OK      int `json:"ok"`      // number of runs that did not fail
	Failed  int `json:"failed"`  // number of runs that failed, could not be launched or found no machine
	Skipped int `json:"skipped"` // number of skipped starts, and of runs that skipped all their machines
	// Starts maps each [Run.Class] to its number of starts. A start counts once, with its last attempt in the period.
	// The other numbers count each attempt.
	Starts map[string]int `json:"starts"`
	// Killed is the number of runs that a user killed before they had failed. The OK count includes them.
	Killed int `json:"killed,omitempty"`
	// Running is the number of unfinished runs. The OK count includes them.
	Running int `json:"running,omitempty"`

	// Lanes has one entry for each troubled job, most recent problem first. If the request has a search text, the other
	// matching jobs get a lane too. There are at most 60 lanes.
	Lanes          []Lane   `json:"lanes"`
	UntroubledJobs []string `json:"calm"` // names of the jobs that ran and are not troubled
	// number of jobs without a start in the period so far; see also JobsDueLater
	JobsWithoutStart int `json:"quiet"`
	// Events lists up to 200 groups of failed runs or skipped starts, newest first.
	Events []TimelineEvent `json:"events"`

	// JobsDueLater is the number of jobs that have not started yet but will start during the period. The
	// JobsWithoutStart count includes them.
	JobsDueLater int `json:"later"`
	// Troubled is the number of troubled jobs, including those without a lane.
	Troubled int `json:"troubled"`
	// Unlisted is the number of failed runs and skipped starts that Events omits.
	Unlisted int `json:"unlisted"`
	// Unread is the number of failed runs in Events whose message was not read in time. Repeating the request reads
	// more of them.
	Unread int `json:"unread,omitempty"`
	// CutAt is null unless the period has more than 100,000 runs. In that case, successful runs before CutAt are
	// neither counted nor shown in the lanes.
	CutAt Time `json:"cut_at"`
	// HistoryFrom is when the history begins. It is omitted unless the period begins earlier.
	HistoryFrom Time `json:"history_from,omitempty"`
}

// Lane is one job's row in a [Timeline].
type Lane struct {
	Job     string `json:"job"`
	Group   string `json:"group"`
	OK      []Span `json:"ok"`
	Failed  []Span `json:"failed"`
	Skipped []Span `json:"skipped"`
	Running []Span `json:"running"`
	Planned []Span `json:"planned"`
	Windows []Span `json:"off"` // maintenance windows and pauses
	Killed  []Span `json:"killed,omitempty"`
	// UsualMillis is the expected duration of a run, or 0 if unknown.
	UsualMillis int64 `json:"usual_ms,omitempty"`
}

// Span is a time range in one row of a timeline (a [Lane]). It represents a run, a scheduled start or a maintenance
// window. Items that are too close together to be drawn separately share one Span.
type Span struct {
	From Time `json:"from"`
	To   Time `json:"to"`
	N    int  `json:"n"` // number of runs, starts or windows in the span
	// Run is set if the span is a single run.
	Run string `json:"run,omitempty"`
}

// TimelineEvent is a group of similar failed runs, or of similar skipped starts.
type TimelineEvent struct {
	// State is the failure state of the runs, or the reason why the starts were skipped.
	State    string   `json:"state"`
	First    Time     `json:"first"`
	Last     Time     `json:"last"`
	N        int      `json:"n"`    // number of runs or starts
	Jobs     []string `json:"jobs"` // at most 20 job names
	JobCount int      `json:"job_count"`
	// Run is the newest of the failed runs, or the run that caused an overlap.
	Run string `json:"run,omitempty"`
	// Line is the runs' main failure message, in the form of [Message.Text]. If only one machine failed, Line begins
	// with its name. Otherwise, if there is only one run, Line begins with the number of machines. If all machines were
	// in maintenance, Line says that instead.
	Line string `json:"line,omitempty"`
	// OtherMessages is the largest number of messages besides Line that any one of the runs had.
	OtherMessages int     `json:"other_messages,omitempty"`
	Failed        bool    `json:"failed,omitempty"` // true for failed runs, false for skipped starts
	Window        *Window `json:"window,omitempty"` // the maintenance window or pause that caused the skips
	// Retried is true if the runs were retried, or will be. They don't count as failed starts.
	Retried bool `json:"retried,omitempty"`
	// Unread is true if the runs' messages were not read in time. The runs may then have different causes.
	Unread bool `json:"unread,omitempty"`
}
