package api

// Triage sorts the failing jobs into new problems and old ones.
type Triage struct {
	Since    Time         `json:"since"`    // failures that began after this time are new
	Problems []Trouble    `json:"problems"` // the new failures by common cause, the largest first; at most 300 jobs in all
	NewJobs  int          `json:"new_jobs"` // jobs with a new failure
	Old      []FailingJob `json:"old"`      // jobs that already failed before, and after them the known failures; at most 100
	OldJobs  int          `json:"old_jobs"`
	Known    int          `json:"known"` // old jobs whose failure somebody marked as known
}

// Trouble is one or more failing jobs with a common cause.
type Trouble struct {
	// Kind is "machine" if several jobs fail on one machine, "message" if several jobs fail with one message, otherwise "job".
	Kind    string       `json:"kind"`
	Machine string       `json:"machine,omitempty"`
	Only    bool         `json:"only,omitempty"` // the jobs fail on no other machine
	Line    string       `json:"line"`           // the most frequent message
	Saying  int          `json:"saying"`         // jobs that fail with that message
	Since   Time         `json:"since"`          // the first of the failures
	Jobs    []FailingJob `json:"jobs"`
}

// FailingJob is a job that has failed and not succeeded since.
type FailingJob struct {
	Name     string        `json:"name"`
	Group    string        `json:"group"`
	Since    Time          `json:"since"` // when the failure began; null for an old one
	InARow   int           `json:"in_a_row"`
	Last     *RunSummary   `json:"last"`     // the last failed run
	Machines int           `json:"machines"` // on which it still fails
	Recent   []Start       `json:"recent"`
	Known    *Known        `json:"known"`
	Messages []MachineLine `json:"messages"` // of a new failure, the most frequent first; at most 3
	Read     int           `json:"read"`     // machines whose message was read; at most 1,000
}

// MachineLine is a message with which machines of one run failed.
type MachineLine struct {
	Line    string `json:"line"` // as the first of them printed it; empty if they printed nothing
	State   string `json:"state"`
	Machine string `json:"machine"` // the first of them
	Count   int    `json:"count"`
}
