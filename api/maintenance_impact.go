package api

// Impact is a preview of the starts that a maintenance window or pause would prevent.
type Impact struct {
	// Jobs is the number of jobs that are due during the window.
	Jobs int `json:"jobs"`
	// Starts is the number of starts that would be skipped, entirely or on the covered machines. For a window without
	// an end, it counts one day.
	Starts int `json:"starts"`
	// First is the time of the earliest affected start, and FirstJob is its job. They are null and empty if there is
	// none.
	First    Time   `json:"first"`
	FirstJob string `json:"first_job"`
	// Running is the number of covered runs that are in progress. They are allowed to finish.
	Running int `json:"running"`

	// Next lists each job's first start during the window, earliest first. It has at most 200 entries.
	Next []Next `json:"next"`
	// Machines lists up to 200 of the known machines that the window covers. MachineCount is their total number.
	Machines     []string `json:"machines,omitempty"`
	MachineCount int      `json:"machine_count"`
	// Warnings has a message for each name or pattern that matches nothing.
	Warnings []string `json:"warnings"`
}

// WindowDetail is a maintenance window or pause, with counts of what it affects.
type WindowDetail struct {
	Window
	// Jobs is the number of jobs that the window affects.
	Jobs int `json:"jobs"`
	// Machines is the number of machines that the window names, or of known machines that its pattern matches.
	Machines    int  `json:"machines"`
	Skipped     int  `json:"skipped"`      // number of starts skipped so far
	Running     int  `json:"running"`      // number of covered runs that are still in progress
	NextSkipped Time `json:"next_skipped"` // time of the next start that will be skipped, or null
}

// Covers describes the machines, jobs and runs that a new maintenance window affects. It reflects only the moment when
// the window is set: a window with a wildcard pattern also affects matching jobs and machines that are added later.
type Covers struct {
	Machines int `json:"machines"` // number of known machines that are covered
	Jobs     int `json:"jobs"`     // number of jobs that are due during the window
	// Next lists the earliest affected starts, in order. They will be skipped, entirely or on the covered machines.
	Next []Next `json:"next"`
	// Runs is the number of covered runs that are in progress. They keep running.
	Runs int `json:"runs"`
	// RunIDs lists the first few of the runs that Runs counts.
	RunIDs []string `json:"run_ids"`
	// Waiting is the number of covered runs that still wait for a resource or a previous run. They are dropped if their
	// turn comes during the maintenance window. Runs does not include them.
	Waiting int `json:"waiting,omitempty"`
}

// Next is an upcoming start of a job.
type Next struct {
	Job string `json:"job"`
	At  Time   `json:"at"`
}
