package api

// RunDetail is a run with its machines grouped by result.
type RunDetail struct {
	Run Run `json:"run"`
	// UsualMillis is the job's usual duration, or 0 if unknown.
	UsualMillis int64 `json:"usual_ms"`
	// JobExists reports whether the run's job still exists.
	JobExists bool `json:"job"`
	// WaitsFor describes what the run's machines are waiting for: another run, or shared resources. It is empty if
	// nothing blocks them.
	WaitsFor string `json:"waits_for,omitempty"`
	// BlockingRun is the ID of the other run, if WaitsFor describes a run.
	BlockingRun string `json:"blocking_run,omitempty"`
	// Command, Function and User are those of [JobExists], as they were when the run was created. They outlast a change
	// or the removal of the job.
	Command  string `json:"command"`
	Function string `json:"function,omitempty"`
	User     string `json:"user,omitempty"`
	// DefaultUser reports that the job named no user, so the command ran as the wrapper's or the minion's user.
	DefaultUser bool `json:"default_user,omitempty"`
	// Active is the number of other runs of the job that would block a new run now.
	Active int `json:"active"`
	// Groups lists the failed machines first, then the running, waiting and successful ones.
	Groups []MachineGroup `json:"groups"`
	// Left and Joined name the machines that have left or joined the job since its previous run on all machines. They
	// are omitted for a run on named machines, or with number_of_targets.
	Left   []string `json:"left,omitempty"`
	Joined []string `json:"joined,omitempty"`
	// Timeout is how long the command may run, or 0 for no limit. KillGrace is the time between SIGTERM and SIGKILL.
	// Both are in milliseconds.
	Timeout   int64 `json:"timeout_ms"`
	KillGrace int64 `json:"kill_grace_ms"`
	// OutputLimit is the maximum stored output for each machine, in bytes.
	OutputLimit int64 `json:"output_limit"`
	// Attempts lists the first run and its retries, oldest first. The CombinedResult field holds their combined result.
	// Both fields are omitted if there was no retry.
	Attempts       []RunSummary `json:"attempts,omitempty"`
	CombinedResult *Together    `json:"together,omitempty"`
	// Rerun helps a user decide whether to repeat the run. It is set only if the run has ended, its job still exists,
	// and it failed or was killed on some machine.
	Rerun *RerunCheck `json:"rerun,omitempty"`
	// Unread is the number of machines whose output was not read, because that would have taken too long. Repeat the
	// request to get the rest.
	Unread int `json:"unread"`
}

// Together is the combined result of a run and its retries. Each machine counts once, with the result of its last
// attempt.
type Together struct {
	Machines int `json:"machines"` // number of machines that count toward the result
	OK       int `json:"ok"`       // how many of them succeeded
}

// MachineGroup is a set of machines in a run that have the same result.
type MachineGroup struct {
	State  string `json:"state"`
	Code   int    `json:"code"`
	Signal int    `json:"signal,omitempty"`
	// Assumed reports whether the result is only assumed, because the machines went silent.
	Assumed  bool     `json:"presumed"`
	Count    int      `json:"count"`
	Machines []string `json:"machines"` // names of the first 200 machines

	// SimilarOutput reports whether the output of all the machines ends with the same text. The comparison ignores each
	// machine's own name. For machines that did not succeed, it also ignores numbers, IDs and times.
	SimilarOutput bool `json:"same"`
	// IdenticalOutput is like SimilarOutput, but ignores only each machine's own name.
	IdenticalOutput bool `json:"identical,omitempty"`
	// Line is the message that the machines have in common, in the form of [Message.Text], or empty if there is none.
	// It is the output line that explains a failure, the reason that the cluster recorded, or the last line of output.
	Line string `json:"line"`
	// MoreLines is set for machines that failed while applying Salt states. It counts the output lines before Line,
	// which describe other states. If MoreLinesAtLeast is true, some of the machines may have more lines.
	MoreLines        int  `json:"more_lines,omitempty"`
	MoreLinesAtLeast bool `json:"more_lines_at_least,omitempty"`

	// EndReason is "canceled", "too-late", "restored", "not-matched", "declined", "repeated", "rebooted",
	// "reboot-failed", "not-rebooted", "rollout-killed" or "rollout-stopped". It is omitted if the state needs no
	// explanation.
	EndReason string `json:"end_reason,omitempty"`
	// Rebooting is set if the machines are rebooting, and says what the run waits for. Started is then the earliest
	// [Rebooting.Since].
	Rebooting string `json:"rebooting,omitempty"`
	// MinMillis and MaxMillis are the shortest and the longest duration of the command. They are 0 for unfinished
	// machines, and for those that were never launched.
	MinMillis int64 `json:"min_ms"`
	MaxMillis int64 `json:"max_ms"`
	// Started is the earliest start time in a group of unfinished machines. It is null for finished ones.
	Started Time `json:"started"`
	// SilentMillis is set for lost machines. It is the shortest time for which any of them has been silent.
	SilentMillis int64 `json:"silent_ms"`
}

// NewLines lists the lines of a machine's output that are new since the job's last successful run. The comparison
// ignores numbers, IDs and times.
type NewLines struct {
	// Run and Machine identify the successful output that was used for the comparison. They are empty if the history
	// has no earlier success with stored output.
	Run     string   `json:"run"`
	Machine string   `json:"machine"` // the requested machine, if the job succeeded there recently
	Started Time     `json:"started"` // when Run started
	Lines   []string `json:"lines"`   // the last 20 new lines, without repeated messages
	Total   int      `json:"total"`   // number of distinct new messages, including those that Lines omits
	Cut     bool     `json:"cut"`     // true if an output was so long that only its end was compared
}
