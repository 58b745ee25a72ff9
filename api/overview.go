package api

// Minutes counts starts by minute: an hour back, the present minute, an hour ahead. All lists have the same length.
type Minutes struct {
	From    Time  `json:"from"`    // the first minute
	OK      []int `json:"ok"`      // runs that began then and did not fail, those that go on included
	Failed  []int `json:"failed"`  // runs that began then and failed
	Skipped []int `json:"skipped"` // starts that were due then and did not happen
	Planned []int `json:"planned"` // starts that will happen
}

// Overview says whether all is well: what fails, what did not start, what runs and what comes next.
type Overview struct {
	Jobs            int           `json:"jobs"`
	Failing         []JobSummary  `json:"failing"`   // whose last run failed, the newest failure first; at most 100
	Failures        int           `json:"failures"`  // how many there are
	Recovered       []JobSummary  `json:"recovered"` // that failed in the last 24 hours and are ok again, the newest first; at most 20
	Skipped         []SkipSummary `json:"skipped"`   // what did not start in the last 24 hours, the newest first
	Running         []RunSummary  `json:"running"`   // the oldest first; at most 50
	RunningCount    int           `json:"running_count"`
	Next            []Planned     `json:"next"`              // the next starts of jobs that are not due every few minutes; at most 10
	FrequentLeftOut int           `json:"frequent_left_out"` // jobs that are
	Minutes         Minutes       `json:"minutes"`           // an hour back, and an hour ahead
	Maintenance     []Window      `json:"maintenance"`       // active, without pauses
	Triage          Triage        `json:"triage"`
}

// Planned is a start that will happen.
type Planned struct {
	Job      string `json:"job"`
	Group    string `json:"group"`
	At       Time   `json:"at"`
	Machines int    `json:"machines"` // of the last run
}
