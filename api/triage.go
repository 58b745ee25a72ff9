package api

// Triage divides the failing jobs into new failures and old ones.
type Triage struct {
	Since Time `json:"since"` // failures that began after this time are new
	// Problems groups the new failures by common cause, largest group first. It covers at most 300 jobs.
	Problems []Trouble `json:"problems"`
	NewJobs  int       `json:"new_jobs"` // number of jobs with a new failure
	// Old lists up to 100 of the other failing jobs. Jobs whose failure a user marked as known come last. OldJobs is
	// the total number, including the jobs that are not listed.
	Old     []FailingJob `json:"old"`
	OldJobs int          `json:"old_jobs"`
	// Known is the number of jobs in OldJobs whose failure a user marked as known.
	Known int `json:"known"`
}

// Trouble is a group of one or more failing jobs with a common cause.
type Trouble struct {
	// Kind says what the jobs have in common:
	//   - "machine": their failures point to the same machine
	//   - "message": they fail with the same message
	//   - "job": nothing, because the group is a single job
	Kind          string       `json:"kind"`
	Machine       string       `json:"machine,omitempty"`
	OnlyOnMachine bool         `json:"only,omitempty"`    // true if the jobs fail on no machine other than Machine
	Line          string       `json:"line"`              // the most frequent message, in the form of [Message.Text]
	Similar       bool         `json:"similar,omitempty"` // true if the jobs' messages differ in numbers, IDs or times
	JobsWithLine  int          `json:"saying"`            // number of jobs that fail with the message in Line
	Since         Time         `json:"since"`             // when the earliest of the failures began
	Jobs          []FailingJob `json:"jobs"`
}

// FailingJob is a job that has an open problem.
type FailingJob struct {
	Name  string `json:"name"`
	Group string `json:"group"`
	// Since is when the failure began. It is null for an old failure.
	Since Time `json:"since"`
	// InARow is the number of consecutive failed runs.
	InARow   int         `json:"in_a_row"`
	Last     *RunSummary `json:"last"`     // the last failed run; null if the history has none
	Machines int         `json:"machines"` // number of machines on which the job still fails
	Recent   []Start     `json:"recent"`   // the job's latest starts, oldest first
	Known    *Known      `json:"known"`    // null unless a user marked the failure as known
	// Problems lists what is wrong with the job, the worst first.
	Problems []JobProblem `json:"problems,omitempty"`
	// HoldsBack names the jobs that have not started because this job has failed.
	HoldsBack []string `json:"holds_back,omitempty"`
	// NotStarted is how many of the failing machines never started the command, for example because stop_after_failures
	// ended the run early.
	NotStarted int `json:"not_started,omitempty"`
	// FailsElsewhere reports whether the job still fails on machines that did not fail in Last.
	FailsElsewhere bool `json:"fails_elsewhere,omitempty"`
	// Messages lists up to 3 failure messages, most frequent first. It is filled only for a new failure.
	Messages []MachineLine `json:"messages"`
	// MachinesRead is the number of machines whose failure message was read. It is at most 1,000.
	MachinesRead int `json:"read"`
}

// MachineLine is a failure message, together with the number of machines that reported it.
type MachineLine struct {
	// Line is the message, in the form of [Message.Text]. It is empty if the machines printed nothing.
	Line    string `json:"line"`
	State   string `json:"state"`
	Machine string `json:"machine"` // the first machine with this message
	Count   int    `json:"count"`
	// Run is the run in which Machine failed. It is omitted if that is the job's last failed run.
	Run string `json:"run,omitempty"`
}
