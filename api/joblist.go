package api

// JobList is jobs with how they have been doing, by group and name.
type JobList struct {
	Jobs  []JobSummary `json:"jobs"`
	Total int          `json:"total"` // jobs that there are
	// Counts has how many jobs are in each state, of those that query and group let pass; under "all" how many that are.
	Counts map[string]int `json:"counts"`
	// NextCursor is empty at the list's end. Pages get the whole list.
	NextCursor string `json:"next_cursor"`
}

// JobDetail is all that is known of a job.
type JobDetail struct {
	JobSummary
	Job             Job              `json:"job"`
	Starts          []JobStart       `json:"starts"`           // the last 50 starts, newest first, also those that did not happen
	Upcoming        []Time           `json:"upcoming"`         // the next 5 that will happen
	Off             []DayOff         `json:"off,omitempty"`    // the next 5 days of its schedule that are excepted, within a year
	FailingMachines []FailingMachine `json:"failing_machines"` // on which it has failed and not succeeded since, the worst first; at most 10
	FailingCount    int              `json:"failing_count"`    // how many there are; above 200 it is a lower limit
	Definition      string           `json:"definition"`       // as it is written in the files, in JSON
	Trend           *Trend           `json:"trend"`
}

// JobStart is a run, or starts in a row that did not happen.
type JobStart struct {
	RunSummary
	Skip *Skip `json:"skip"` // null for a run
}

// FailingMachine is a machine on which a job failed the last time.
type FailingMachine struct {
	Machine string `json:"machine"`
	State   string `json:"state"`
	Line    string `json:"line"`
	InARow  int    `json:"in_a_row"` // runs in a row that failed there
	Of      int    `json:"of"`       // runs that were looked at
}
