package api

// KnownJob tells whether a job's failure is known.
type KnownJob struct {
	Job   string `json:"job"`
	Known *Known `json:"known"` // null = it is not
}

// FirstFailure is the first machine on which a run failed.
type FirstFailure struct {
	Machine string `json:"machine"`
	State   string `json:"state"`
	Code    int    `json:"code"`
	Line    string `json:"line"` // the last line of its output, or else why it failed
}

// JobSummary says how a job has been doing.
type JobSummary struct {
	Name        string      `json:"name"`
	Group       string      `json:"group"`
	State       string      `json:"state"`              // of the last finished run, or while the job fails of the last that did; empty = there is none
	Last        *RunSummary `json:"last"`               // that run
	Running     *RunSummary `json:"running"`            // newest run that is not finished
	InARow      int         `json:"in_a_row"`           // finished runs that ended like the last one, failed or not; at most 100
	UsualMillis int64       `json:"usual_ms"`           // that a run takes; 0 = not known
	Recent      []Start     `json:"recent"`             // the last 20 starts, oldest first, also those that did not happen
	Next        Time        `json:"next"`               // start that will happen; null = none that is known
	Words       string      `json:"words"`              // the schedule
	Timezone    string      `json:"timezone"`           // of the schedule
	Expr        string      `json:"expr"`               // the schedule
	Targets     int         `json:"targets"`            // machines of the last finished run that was not partial
	Paused      *Window     `json:"paused"`             // active pause
	Maintenance *Window     `json:"maintenance"`        // active maintenance that covers the job
	Known       *Known      `json:"known"`              // what somebody said of its failure
	FailsOn     []string    `json:"fails_on,omitempty"` // machines on which it has failed and not succeeded since, the first 200
}

// Known is what somebody said of a job that fails, until its next success.
type Known struct {
	By     string `json:"by"`
	Remark string `json:"remark"`
	Since  Time   `json:"since"`
}

// Start is a start of a job that happened, or did not.
type Start struct {
	At     Time   `json:"at"`
	State  string `json:"state"` // of the run, or "skipped"
	Run    string `json:"run,omitempty"`
	Millis int64  `json:"ms,omitempty"` // that the run took
}

// RunSummary says how a run does.
type RunSummary struct {
	ID          string        `json:"id"`
	Job         string        `json:"job"`
	Group       string        `json:"group"`
	State       string        `json:"state"`
	Started     Time          `json:"started"` // the tick, or else the claim
	Ended       Time          `json:"ended"`
	Cause       string        `json:"cause"`
	Actor       string        `json:"actor"`
	Note        string        `json:"note,omitempty"`
	Machines    int           `json:"machines"`
	Finished    int           `json:"finished"` // machines that have their outcome
	Failed      int           `json:"failed"`   // machines whose outcome is not ok
	UsualMillis int64         `json:"usual_ms"`
	First       *FirstFailure `json:"first,omitempty"`
	Retry       *Attempt      `json:"retry,omitempty"`     // the other runs of the same start, where the job is tried again
	WaitsFor    string        `json:"waits_for,omitempty"` // what keeps machines from starting: another run, or resources
	Waiting     int           `json:"waiting,omitempty"`   // so many machines
	Command     string        `json:"command,omitempty"`   // of spctl exec: its beginning
	Partial     bool          `json:"partial,omitempty"`   // it was meant for only some of the job's machines
}
