package api

// RunDetail is a run with its machines in groups.
type RunDetail struct {
	Run         Run            `json:"run"`
	UsualMillis int64          `json:"usual_ms"`            // that a run of the job takes; 0 = not known
	Job         bool           `json:"job"`                 // the job is still there
	WaitsFor    string         `json:"waits_for,omitempty"` // what keeps machines from starting: another run, or resources
	Command     string         `json:"command"`             // that it runs
	Active      int            `json:"active"`              // other runs of the job that keep a new one from starting now
	Groups      []MachineGroup `json:"groups"`              // failed first, then running, waiting, ok
	Timeout     int64          `json:"timeout_ms"`
	KillGrace   int64          `json:"kill_grace_ms"`
	OutputLimit int64          `json:"output_limit"`
	// Attempts are the runs of the same start, the first one first, where the job was tried again; Together what they came to.
	Attempts []RunSummary `json:"attempts,omitempty"`
	Together *Together    `json:"together,omitempty"`
	// Unread counts machines whose output was not looked at, because that would have taken too long. It is there when asked again.
	Unread int `json:"unread"`
}

// Together counts the machines of all attempts of a start, each as it ended the last time.
type Together struct {
	Machines int `json:"machines"` // that count
	OK       int `json:"ok"`
}

// MachineGroup is machines of a run that came to the same.
type MachineGroup struct {
	State     string   `json:"state"`
	Code      int      `json:"code"`
	Signal    int      `json:"signal,omitempty"`
	Presumed  bool     `json:"presumed"`
	Count     int      `json:"count"`
	Machines  []string `json:"machines"` // the first 200
	Same      bool     `json:"same"`     // they printed the same at the end, their own names aside; unless they are ok, also numbers, ids and times
	Line      string   `json:"line"`     // last line that the first one printed, or else why it ended
	MinMillis int64    `json:"min_ms"`   // that the command took
	MaxMillis int64    `json:"max_ms"`
	Started   Time     `json:"started"` // of those that run: the earliest start
	// SilentMillis is for how long machines that were lost have said nothing: the shortest of them.
	SilentMillis int64 `json:"silent_ms"`
}

// NewLines are the lines of a machine's output that the job's last success did not print. Numbers, ids and times are ignored.
type NewLines struct {
	// Run and Machine name the output that it was compared with. They are empty if no earlier success is kept with its output.
	Run     string   `json:"run"`
	Machine string   `json:"machine"` // the same machine, if the job succeeded there lately
	Started Time     `json:"started"` // of that run
	Lines   []string `json:"lines"`   // the last 20, each message once
	Total   int      `json:"total"`   // new messages, also those that are not listed
	Cut     bool     `json:"cut"`     // an output is long, and only its end was compared
}
