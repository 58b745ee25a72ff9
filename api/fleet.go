package api

// FleetMachine describes one machine of the fleet. A machine belongs to the fleet if the launcher (such as Salt) knows
// it, or if it appears in the run history.
type FleetMachine struct {
	Machine string `json:"machine"`
	// LastContact is the time of the last recorded report from the machine's wrapper, the program that runs commands
	// there. It is null if there is no report.
	LastContact Time   `json:"heard"`
	Run         string `json:"run,omitempty"`     // the machine's most recent run
	State       string `json:"state,omitempty"`   // the machine's state in Run
	Host        string `json:"host,omitempty"`    // host name, as reported by the wrapper
	Wrapper     string `json:"wrapper,omitempty"` // the wrapper's version
	// Maintenance describes the active maintenance window that covers the machine. It is empty if there is none.
	Maintenance string `json:"maintenance,omitempty"`
	// Rebooting is set while a job reboots the machine.
	Rebooting *Rebooting `json:"rebooting,omitempty"`
}
