package api

import "strconv"

// RunCounts counts the runs that match a filter, and reports how far back the history reaches.
type RunCounts struct {
	States map[string]int `json:"states"` // number of runs in each state
	// NextCursor is set if there were too many runs for one response. Repeat the request with it, and add up the
	// counts.
	NextCursor string `json:"next_cursor"`
	// HistoryFrom is when the stored history begins. If the filter names a job, it is when that job's history begins.
	// It is null if no runs are stored.
	HistoryFrom Time `json:"history_from"`
	// NothingDeleted is true if no run has ever left the history, so that nothing is missing before HistoryFrom.
	NothingDeleted bool `json:"nothing_deleted,omitempty"`
	// ShorterHistories has the jobs whose history begins later than HistoryFrom, because they reached the limit on
	// stored runs or skips. It maps each job's name to the start of its history.
	ShorterHistories map[string]Time `json:"shorter"`
	// Notes reports unknown names in the filters.
	Notes *FilterNotes `json:"notes,omitempty"`
}

// Trend reports when a job last succeeded, and its usual duration now, a week ago and a month ago. A duration is 0 if
// the history has no successful run near that time.
type Trend struct {
	// LastOK is the last successful run, however old it is. It is null if there is none.
	LastOK *RunSummary `json:"last_ok"`
	// LastOKPartial is true if LastOK ran on only some machines, and did not count as a success of the whole job.
	LastOKPartial bool `json:"last_ok_partial,omitempty"`
	// NowMillis, WeekAgoMillis and MonthAgoMillis are the job's usual duration now, one week ago and four weeks ago.
	NowMillis      int64 `json:"now_ms"`
	WeekAgoMillis  int64 `json:"week_ago_ms"`
	MonthAgoMillis int64 `json:"month_ago_ms"`
	// SlowerThan says whether the job takes clearly longer now than it used to:
	//   - "month" if it is slower than it was two, three or four weeks ago
	//   - "week" if it is only slower than it was one week ago
	//   - empty otherwise
	SlowerThan string `json:"slower_than"`
	// FasterWeeksAgo is how many weeks ago, from 1 to 4, the job was clearly faster. If several weeks qualify, it is
	// the highest number. FasterMillis is the usual duration in that week. Both are omitted if SlowerThan is empty.
	FasterWeeksAgo int   `json:"faster_weeks_ago,omitempty"`
	FasterMillis   int64 `json:"faster_ms,omitempty"`
}

// FasterWhen says how long ago the job was clearly faster than it is now, such as "3 weeks ago" or "a month ago".
func (t *Trend) FasterWhen() string {
	if t.FasterWeeksAgo == 2 || t.FasterWeeksAgo == 3 {
		return strconv.Itoa(t.FasterWeeksAgo) + " weeks ago"
	}
	return "a " + t.SlowerThan + " ago" // "a week ago" or "a month ago"
}

// MachineRanking ranks the machines on which runs failed. A machine ranks higher if it fails in runs that succeed on
// the other machines.
type MachineRanking struct {
	Machines []RankedMachine `json:"machines"`
	// Total is the number of machines with a failure, including those beyond the requested limit.
	Total int `json:"total"`
	// CutAt is null if all matching runs were counted. Otherwise there were too many failures, and only runs after this
	// time were counted.
	CutAt Time `json:"cut_at"`
	// Notes reports unknown names in the filters, and a period that begins before the history.
	Notes *FilterNotes `json:"notes,omitempty"`
}

// RankedMachine is one entry in a [MachineRanking]: a machine and the counts of its failed runs.
type RankedMachine struct {
	Rank    int    `json:"rank"` // starts at 1
	Machine string `json:"machine"`
	FailureCount
	// JobCount is the number of jobs that failed on this machine.
	JobCount int `json:"job_count"`
	// FailedAloneJobCount is the number of jobs that failed on this machine while succeeding on nearly all others. See
	// [FailureCount.FailedAlone].
	FailedAloneJobCount int `json:"alone_job_count"`
	// Jobs lists up to 10 of the failed jobs, in descending order of [FailureCount.FailedAlone].
	Jobs []JobFailures `json:"jobs"`
}

// JobFailures counts the runs of one job that failed on a machine.
type JobFailures struct {
	Job string `json:"job"`
	FailureCount
}

// FailureCount counts the runs that failed on one machine. A timeout counts as a failure. So does a command that did
// not start, or a machine that was lost or unreachable.
type FailureCount struct {
	Failed int `json:"failed"`
	// FailedAlone is the number of runs that failed on this machine but succeeded on at least 90% of their other
	// machines.
	FailedAlone int    `json:"alone"`
	LastRun     string `json:"last_run"` // the most recent failed run
	Last        Time   `json:"last"`     // when LastRun was created
}
