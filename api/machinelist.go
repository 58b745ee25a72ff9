package api

// MachineList summarizes all machines that appear in the run history.
type MachineList struct {
	Total int `json:"total"` // number of machines that match the query
	// Counts maps each [MachineSummary.State] to the number of machines in it. It has two more keys: "failed" counts
	// the machines with a recent failure, and "old" counts those for which [MachineSummary.VersionDiffers] is true.
	Counts map[string]int `json:"counts"`
	// Notable lists up to 200 machines that need attention or match the state filter. Machines that fail in runs that
	// succeed elsewhere come first.
	Notable []MachineSummary `json:"notable"`
	// NotableCount is the total number of notable machines, including those that are not listed.
	NotableCount int `json:"notable_count"`
	// Fine names up to 200 machines that need no attention.
	Fine []string `json:"fine"`
	// FineCount is the total number of machines that need no attention, including those that are not listed.
	FineCount int `json:"fine_count"`
	// Down names the first 5 machines that are unreachable or silent.
	Down []string `json:"down"`
	// CutAt is null if all failures of the last 7 days were counted. Otherwise there were too many, and failures before
	// this time may be missing.
	CutAt Time `json:"cut_at"`
}

// MachineSummary describes a machine's state and recent results.
type MachineSummary struct {
	Name string `json:"name"`
	// State is "answers", "unreachable", "silent" (lost during a run), "rebooting" or "maintenance".
	State string `json:"state"`
	// Rebooting is set while a job reboots the machine.
	Rebooting *Rebooting `json:"rebooting,omitempty"`
	// Recent lists the machine's latest results, oldest first.
	Recent []Start `json:"recent"`
	// Failed7d is the number of runs that failed on this machine in the last 7 days. It includes runs that were stopped
	// before they reached the machine.
	Failed7d int `json:"failed_7d"`
	// Failures has the details of the runs that Failed7d counts. It is null if there are none.
	Failures *RankedMachine `json:"failures"`
	// LastContact is the time of the last report from the machine's wrapper, the program that runs commands there. It
	// is null if the wrapper never reported.
	LastContact Time   `json:"heard"`
	Version     string `json:"version"` // the wrapper's version
	// VersionDiffers reports whether the wrapper's version differs from the responding node's version.
	VersionDiffers bool `json:"old"`
	// Window is the active maintenance window that covers the machine, or null.
	Window *Window `json:"window"`
	// Last lists the machine's latest runs, newest first. It is filled only when a single machine is requested.
	Last []MachineRun `json:"last"`
}

// MachineRun is the result of one run on one machine.
type MachineRun struct {
	Run   string `json:"run"`
	Job   string `json:"job"`
	State string `json:"state"`
	At    Time   `json:"at"`
	// Line is the last line of the machine's output, or else the reason why the run ended there.
	Line string `json:"line"`
}
