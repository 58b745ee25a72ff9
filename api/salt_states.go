package api

// These are the values of [SaltState.Result], from most to least severe.
const (
	// SaltStateError means that Salt gave no answer, or applied no states because they didn't compile.
	SaltStateError = "error"
	// SaltStateFailed means that Salt could not apply the state.
	SaltStateFailed = "failed"
	// SaltStateWouldChange means that a test run found that applying the state would change the machine.
	SaltStateWouldChange = "would-change"
	// SaltStateChanged means that applying the state changed the machine.
	SaltStateChanged = "changed"
)

// SaltStateResults returns the values of [SaltState.Result], from most to least severe.
func SaltStateResults() []string {
	return []string{SaltStateError, SaltStateFailed, SaltStateWouldChange, SaltStateChanged}
}

// SaltStates lists the Salt states that changed, would change or failed in a set of runs. A Salt state is one step of
// configuring a machine, such as managing a file.
type SaltStates struct {
	// Items is sorted by result, most severe first, and then by number of machines.
	Items []SaltState `json:"items"`
	// Total is the number of all items, including those beyond the requested limit.
	Total int `json:"total"`
	// Uncounted is the number of output lines that were ignored because there were too many different states.
	Uncounted int `json:"uncounted"`
	// Truncated is true if a machine's output exceeded output_limit. Some of that machine's states may then be missing.
	Truncated bool `json:"truncated"`
	// The states are found by searching the runs' output. SearchEnd says how far back that search got.
	SearchEnd
}

// SaltState groups the machines on which one Salt state had the same result, such as "changed" or "failed".
type SaltState struct {
	Result string `json:"result"`
	// Function and ID identify the state, such as "file.managed" and "nginx-conf". They are empty for an error.
	Function string `json:"function"`
	ID       string `json:"id"`
	// Cause explains a failure or an error. It is taken from one machine of the newest run.
	Cause string `json:"cause,omitempty"`
	// CauseMachine names the machine that Cause is from. It is set only if the state also failed with other causes.
	CauseMachine string   `json:"cause_machine,omitempty"`
	Machines     []string `json:"machines"` // the first 200 names, sorted
	MachineCount int      `json:"machine_count"`
	Jobs         []string `json:"jobs"`
	Runs         int      `json:"runs"` // number of runs in which the state had this result
	// First and Last are the start times of the oldest and the newest run. LastRun is the ID of the newest.
	First   Time   `json:"first"`
	Last    Time   `json:"last"`
	LastRun string `json:"last_run"`
}

// CauseText returns s.Cause for display. If the cause differs between machines or runs, it appends a note such as "(on
// web-1; the cause varies)".
func (s SaltState) CauseText() string {
	if s.CauseMachine == "" {
		return s.Cause
	}
	return s.Cause + " (on " + s.CauseMachine + "; the cause varies)"
}
