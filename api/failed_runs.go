package api

// FailedRuns groups failed runs by job and message.
type FailedRuns struct {
	// Groups keeps each job's groups together, and begins with the jobs that are still failing. Within a job, the
	// groups with machines that are still failing come first. After that, the order is newest first.
	Groups []FailedRunGroup `json:"groups"`
}

// FailedRunGroup describes one job's failed runs that have a similar error message.
type FailedRunGroup struct {
	Job string `json:"job"`
	// JobState is the job's current state: one of the JobState constants, or else the state of its last finished run.
	// It is empty for one-off commands (spctl exec), which have no job.
	JobState string `json:"job_state"`
	// JobFailsElsewhere names the machines on which the job is still failing, except those that failed in Newest. It is
	// set only in the job's first group.
	JobFailsElsewhere []string `json:"job_fails_elsewhere,omitempty"`
	// JobKnown is the mark of a job whose state is "known". It is set only in the job's first group.
	JobKnown *Known `json:"job_known,omitempty"`

	Count int `json:"count"` // number of runs
	// First and Last are when the first and the last of the runs ended.
	First  Time `json:"first"`
	Last   Time `json:"last"`
	Newest Run  `json:"newest"`

	// Unread is true if the group's messages are unknown, because there were too many to read. The fields below are
	// then empty.
	Unread bool `json:"unread,omitempty"`
	// State and Code are the state and the exit code of the machines that have the message. If the run failed as a
	// whole and not on a machine, State is the run's state.
	State string `json:"state"`
	Code  int    `json:"code"`
	// Machine names the machine that has the message, if there is only one.
	Machine string `json:"machine,omitempty"`
	// MachineRecovered reports whether the job no longer fails on Machine, although it still fails elsewhere.
	MachineRecovered bool `json:"machine_recovered,omitempty"`
	// Line is the message, in the form of [Message.Text]. It may be empty.
	//
	// The machines of one run may fail with different messages. The run is then grouped by its most frequent message.
	// If some of its machines are still failing, only their messages are counted.
	Line string `json:"line"`
	// OtherMessages is how many messages besides Line a single run had, at most.
	OtherMessages int `json:"other_messages,omitempty"`
}

// These are the values of [FailedRunGroup.JobState] that are not run states.
const (
	// JobStateFailing means that the job has an open problem.
	JobStateFailing = "failing"
	// JobStateKnown means that the job is failing, and a user acknowledged that as a known problem.
	JobStateKnown = "known"
	// JobStateRemoved means that the job is no longer in the configuration.
	JobStateRemoved = "removed"
)
