package api

// JobList is a list of job summaries, sorted by group and name.
type JobList struct {
	Jobs  []JobSummary `json:"jobs"`
	Total int          `json:"total"` // number of all jobs, ignoring the filters
	// Counts maps each state to the number of jobs in it, among the jobs that match the query and group filters. The
	// key "all" holds the number of matching jobs.
	Counts map[string]int `json:"counts"`
	// NextCursor requests the next page, and is empty on the last one. The web pages always get the whole list.
	NextCursor string `json:"next_cursor"`
}

// JobDetail is a job's definition together with its recent history and upcoming starts.
type JobDetail struct {
	JobSummary
	Job Job `json:"job"`
	// Starts lists the last 50 starts, newest first, including skipped ones.
	Starts []JobStart `json:"starts"`
	// Upcoming lists the next 5 scheduled times that won't be skipped.
	Upcoming []Time `json:"upcoming"`
	// DaysOff lists the next 5 days, up to a year ahead, on which an exception such as a calendar keeps the job from
	// running.
	DaysOff []DayOff `json:"off,omitempty"`
	// FailingMachines lists up to 10 machines on which the job has failed and not succeeded since. The longest failure
	// streak comes first.
	FailingMachines []FailingMachine `json:"failing_machines"`
	// FailingCount is the total number of failing machines. If it is above 200, the real number may be higher.
	FailingCount int `json:"failing_count"`
	// Definition is the job as written in the configuration files, converted to JSON.
	Definition string `json:"definition"`
	Trend      *Trend `json:"trend"`
}

// JobStart is an entry in a job's history: either one run, or several consecutive scheduled starts that were skipped.
type JobStart struct {
	RunSummary
	Skip *Skip `json:"skip"` // null for a run
}

// FailingMachine is a machine on which a job's most recent run failed.
type FailingMachine struct {
	Machine string `json:"machine"`
	State   string `json:"state"`
	// Line is the last line of the machine's output in the failed run, or else the reason for the failure.
	Line   string `json:"line"`
	InARow int    `json:"in_a_row"` // number of consecutive runs that failed on this machine
	// RunsExamined is the number of recent runs that InARow is based on. It exceeds InARow if that is exact.
	RunsExamined int `json:"of"`
}
