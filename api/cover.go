package api

// Impact says what a maintenance or pause would keep from starting.
type Impact struct {
	Jobs     int    `json:"jobs"`   // whose next starts fall into it
	Starts   int    `json:"starts"` // that would be skipped, or leave the machines out; of one without end, those of a day
	First    Time   `json:"first"`  // of them
	FirstJob string `json:"first_job"`
	Running  int    `json:"running"` // runs that go on; they will finish

	Next         []Next   `json:"next"`               // each job's first start in it, the earliest first; at most 200
	Machines     []string `json:"machines,omitempty"` // the known machines that it covers; at most 200
	MachineCount int      `json:"machine_count"`
	Warnings     []string `json:"warnings"` // about names and patterns that match nothing
}

// WindowDetail is a maintenance or pause with what it covers.
type WindowDetail struct {
	Window
	Jobs        int  `json:"jobs"`
	Machines    int  `json:"machines"`     // that it names, or the known ones that its pattern matches
	Skipped     int  `json:"skipped"`      // starts, so far
	Running     int  `json:"running"`      // runs that go on all the same
	NextSkipped Time `json:"next_skipped"` // start
}

// Covers is what a maintenance covers, as far as it is known when it is set. A pattern covers what comes later, too.
type Covers struct {
	Machines int      `json:"machines"` // known ones
	Jobs     int      `json:"jobs"`     // whose next starts fall into it
	Next     []Next   `json:"next"`     // the first of these starts, in order: they will be skipped, or leave the machines out
	Runs     int      `json:"runs"`     // in progress: they go on
	RunIDs   []string `json:"run_ids"`  // the first of them
	// Waiting counts the runs that still wait for a resource or a previous run. They are dropped if their turn comes
	// during the maintenance, and are not in Runs.
	Waiting int `json:"waiting,omitempty"`
}

// Next is a start that is to come.
type Next struct {
	Job string `json:"job"`
	At  Time   `json:"at"`
}
