package api

// FailedRuns groups failed runs by job and message.
type FailedRuns struct {
	// Groups has the jobs that are still failing first. A job's groups are adjacent: first those with failures on
	// machines where the job still fails, then the others, each with the most recent one first.
	Groups []FailedRunGroup `json:"groups"`
}

// FailedRunGroup describes one job's failed runs that have a similar error message.
//
// The machines of one run may fail with different messages. The most frequent message then decides the run's group. If
// some of the machines are still failing, only their messages are counted.
type FailedRunGroup struct {
	Job string `json:"job"`
	// JobState is the job's current state: "failing", "known" (failing, and marked as known), "removed", or else the
	// state of its last finished run. It is empty for runs of spctl exec.
	JobState string `json:"job_state"`
	// JobFailsElsewhere names the machines on which the job is still failing, except those that failed in Newest. It is
	// set only in the job's first group.
	JobFailsElsewhere []string `json:"job_fails_elsewhere,omitempty"`
	Count             int      `json:"count"` // number of runs
	// First and Last are when the first and the last of the runs ended.
	First  Time `json:"first"`
	Last   Time `json:"last"`
	Newest Run  `json:"newest"`
	// Unread reports whether the messages of these runs are unknown, because there were too many to read. The fields
	// below are then empty.
	Unread bool `json:"unread,omitempty"`
	// State and Code are the result of the machines that have the message. If no machine failed, State is the run's.
	State string `json:"state"`
	Code  int    `json:"code"`
	// Machine is set if only one machine has the message.
	Machine string `json:"machine,omitempty"`
	// MachineRecovered reports whether the job no longer fails on Machine, although it still fails elsewhere.
	MachineRecovered bool `json:"machine_recovered,omitempty"`
	// Line is the message, in the form of [Message.Text]. It may be empty.
	Line string `json:"line"`
	// OtherMessages is the largest number of further messages in one of the runs.
	OtherMessages int `json:"other_messages,omitempty"`
}

// These are the values of [FailedRunGroup.JobState] that are not run states.
const (
	JobStateFailing = "failing"
	JobStateKnown   = "known"
	JobStateRemoved = "removed"
)
