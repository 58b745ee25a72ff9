package api

// ResourceUse lists the runs that use a shared resource, and those that wait for it. A resource has a number of slots,
// which limits how many commands may use it at the same time.
type ResourceUse struct {
	Name string `json:"name"` // "*" is the resource that all jobs use
	// Slots is the number of slots. If PerMachine is set, each machine has that many.
	Slots      int  `json:"most"`
	PerMachine bool `json:"per_machine"`
	// Used is the number of slots in use.
	Used    int        `json:"used"`
	Holders []PlacesOf `json:"holders"`
	Waiting []PlacesOf `json:"waiting"` // in the order in which free slots are assigned
}

// PlacesOf says how many slots of a shared resource one run is using or waiting for. The run needs one slot per
// machine.
type PlacesOf struct {
	Run      string `json:"run"`
	Job      string `json:"job"`
	Machines int    `json:"machines"`
	// Lost is how many of those machines are lost, and keep their slots because the command may still be running.
	Lost int `json:"lost,omitempty"`
}
