package api

// MachineList is the machines that took part in the runs that are kept.
type MachineList struct {
	Total        int              `json:"total"`         // of those that the query lets pass
	Counts       map[string]int   `json:"counts"`        // by state, and "failed": lately, "old": another wrapper than this node's
	Notable      []MachineSummary `json:"notable"`       // those that fail where others succeed first; at most 200
	NotableCount int              `json:"notable_count"` // how many there are
	Fine         []string         `json:"fine"`          // the others; at most 200
	FineCount    int              `json:"fine_count"`    // how many there are
	Down         []string         `json:"down"`          // the first 5 that are unreachable or silent
	// CutAt is null if all failures of the last 7 days were counted. Otherwise there were too many, and those before this time may be missing.
	CutAt Time `json:"cut_at"`
}

// MachineSummary says how a machine has been doing.
type MachineSummary struct {
	Name     string         `json:"name"`
	State    string         `json:"state"` // "answers", "unreachable", "silent", "maintenance"
	Recent   []Start        `json:"recent"`
	Failed7d int            `json:"failed_7d"` // runs that failed there in the last 7 days
	Failures *RankedMachine `json:"failures"`  // more about those; null if there are none
	Heard    Time           `json:"heard"`     // when its wrapper last said something; null = never
	Version  string         `json:"version"`   // of its wrapper
	Old      bool           `json:"old"`       // that is another version than this node's
	Window   *Window        `json:"window"`    // the maintenance under which it is
	Last     []MachineRun   `json:"last"`      // its last runs, newest first; of a single machine alone
}

// MachineRun is a run on a machine.
type MachineRun struct {
	Run   string `json:"run"`
	Job   string `json:"job"`
	State string `json:"state"`
	At    Time   `json:"at"`
	Line  string `json:"line"`
}
