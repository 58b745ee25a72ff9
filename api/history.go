package api

// RunCounts counts the runs that match a filter, and says how far back the history reaches.
type RunCounts struct {
	States map[string]int `json:"states"` // runs by state
	// NextCursor is set if there were too many runs for one answer. Ask again with it, and add up the counts.
	NextCursor string `json:"next_cursor"`
	// HistoryFrom is when the history begins: that of the job, if the filter names one. Null if no run is kept.
	HistoryFrom Time `json:"history_from"`
	// Shorter has the jobs whose history begins later because they have more runs or skips than are kept, each with its beginning.
	Shorter map[string]Time `json:"shorter"`
}

// Trend says when a job last succeeded, and how its duration has changed. A duration is 0 if no successful run of that time is kept.
type Trend struct {
	LastOK         *RunSummary `json:"last_ok"` // however long ago; null if there is none
	NowMillis      int64       `json:"now_ms"`
	WeekAgoMillis  int64       `json:"week_ago_ms"`
	MonthAgoMillis int64       `json:"month_ago_ms"` // four weeks ago
	// SlowerThan is "month" or "week" if the job takes clearly longer than it did then; otherwise empty.
	SlowerThan string `json:"slower_than"`
}

// MachineRanking lists the machines on which runs failed. Those that fail where others succeed come first.
type MachineRanking struct {
	Machines []RankedMachine `json:"machines"`
	Total    int             `json:"total"` // machines with a failure, also those beyond the limit
	// CutAt is null if all matching runs were counted. Otherwise there were too many failures, and only runs after this time were counted.
	CutAt Time `json:"cut_at"`
}

// RankedMachine says how often runs failed on one machine.
type RankedMachine struct {
	Rank    int    `json:"rank"` // from 1
	Machine string `json:"machine"`
	FailureCount
	JobCount      int           `json:"job_count"`       // jobs that failed there
	AloneJobCount int           `json:"alone_job_count"` // jobs that failed there alone
	Jobs          []JobFailures `json:"jobs"`            // those that failed alone most often come first; at most 10
}

// JobFailures says how often one job failed on a machine.
type JobFailures struct {
	Job string `json:"job"`
	FailureCount
}

// FailureCount counts runs that failed on a machine. Runs in which it was lost, unreachable, not started or timed out are among them.
type FailureCount struct {
	Failed  int    `json:"failed"`
	Alone   int    `json:"alone"`    // those that succeeded on at least nine in ten of their other machines
	LastRun string `json:"last_run"` // the newest of the failed runs
	Last    Time   `json:"last"`     // when it began
}
