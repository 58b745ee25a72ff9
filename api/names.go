package api

// Names are the jobs, machines and runs that match what somebody has typed. The best matches come first, and each list is short.
type Names struct {
	Jobs     []NamedJob   `json:"jobs"`
	Machines []string     `json:"machines"`
	Runs     []RunSummary `json:"runs"` // the run with that id, unfinished runs of matching jobs, and the last run of the first job
}

// NamedJob is a job that was found by its name or command.
type NamedJob struct {
	Name    string `json:"name"`
	Group   string `json:"group"`
	Command string `json:"command"` // its beginning
	Paused  bool   `json:"paused"`
}
