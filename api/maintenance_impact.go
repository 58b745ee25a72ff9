package api

// Impact is a preview of the starts that a maintenance window or pause would prevent.
type Impact struct {
	// Jobs is the number of jobs that are due during the window.
	Jobs int `json:"jobs"`
	// Starts is the number of starts that would be skipped, entirely or on the covered machines. If the window has no
	// end, only its first day is counted.
	Starts int `json:"starts"`
	// First is the time of the earliest affected start, and FirstJob is its job. They are null and empty if there is
	// none.
	First    Time   `json:"first"`
	FirstJob string `json:"first_job"`
	// Running is the number of runs in progress that the window covers. They are allowed to finish.
	Running int `json:"running"`
	// Stopping lists the runs that reboot machines, and would begin nothing further. Running includes them.
	Stopping []string `json:"stopping,omitempty"`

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
	// Machines is the number of machines that the window covers. For a pattern, only known machines are counted.
	Machines    int  `json:"machines"`
	Skipped     int  `json:"skipped"`      // number of starts skipped so far
	Running     int  `json:"running"`      // number of covered runs that are still in progress
	NextSkipped Time `json:"next_skipped"` // time of the next start that will be skipped, or null
}

// Covers describes the machines, jobs and runs that a maintenance window affects at the moment when it is set. A window
// with a wildcard pattern may affect more later, when matching jobs or machines are added.
type Covers struct {
	Machines int `json:"machines"` // number of known machines that are covered
	Jobs     int `json:"jobs"`     // number of jobs that are due during the window
	// Next lists the earliest affected starts, in order. They will be skipped, entirely or on the covered machines.
	Next []Next `json:"next"`
	// Runs is the number of covered runs that are in progress. They keep running.
	Runs int `json:"runs"`
	// RunIDs lists the first few of the runs that Runs counts.
	RunIDs []string `json:"run_ids"`
	// Stopping lists those of the runs that reboot machines, and begin nothing further during the window.
	Stopping []string `json:"stopping,omitempty"`
	// Waiting is the number of covered runs that still wait for a resource or a previous run. They are dropped if their
	// turn comes during the maintenance window. Runs does not include them.
	Waiting int `json:"waiting,omitempty"`
}

// Next is an upcoming start of a job.
type Next struct {
	Job string `json:"job"`
	At  Time   `json:"at"`
}
