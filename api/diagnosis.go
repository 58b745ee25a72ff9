package api

// Diagnosis is the result of checking whether a node can reach machines through Salt.
type Diagnosis struct {
	Health

	// A check of all machines may take several requests. The following fields are set only for such a check.

	Machines int `json:"machines,omitempty"` // number of machines checked for this response
	Total    int `json:"total,omitempty"`    // total number of machines
	// Next is the value to pass as [DoctorBody.After] in the next request. It is omitted in the last response.
	Next string `json:"next,omitempty"`
}

// Matched lists the machines that a Salt target expression, such as "web-*", matches.
type Matched struct {
	TargetType string   `json:"target_type"`
	Targets    []string `json:"targets"`
	Launcher   string   `json:"launcher"` // "salt" or "local"
	// Pinged reports whether the machines were pinged. Only then is [MatchedMachine.Up] set.
	Pinged bool `json:"pinged"`
	// MasterErrors lists the errors of Salt masters that could not evaluate the expression.
	MasterErrors []string         `json:"failed,omitempty"`
	Machines     []MatchedMachine `json:"machines"` // sorted by name
	// Unknown is the number of listed machines for which [MatchedMachine.Known] is false.
	Unknown int `json:"unknown,omitempty"`
	// Unchecked lists the machines that are left out although they might match. Their pillar has errors, or they are
	// silent and no master has their data.
	Unchecked []string `json:"unchecked,omitempty"`
	// Disputed lists the machines that have a [MatchedMachine.Conflict].
	Disputed []string `json:"disputed,omitempty"`
}

// MatchedMachine is a machine that matches a target expression.
type MatchedMachine struct {
	Machine string `json:"machine"`
	// Known reports whether a Salt master has accepted the machine's key, or the machine is simulated on this host.
	Known bool `json:"known"`
	// Masters names the Salt masters on which the machine matches.
	Masters []string `json:"masters,omitempty"`
	// Up reports whether the machine responded to a ping. It is null if the machine was not pinged.
	Up *bool `json:"up"`
	// Maintenance describes the active maintenance window that covers the machine, including its reason if it has one.
	// It is empty if there is no such window.
	Maintenance string `json:"maintenance,omitempty"`
	// Conflict is set if Salt's copies of the machine's data disagreed at its last check. It says what to do.
	Conflict string `json:"conflict,omitempty"`
	// LacksData reports that it is kept from the last run, because the masters' data is missing or in doubt.
	LacksData bool `json:"lacks_data,omitempty"`
}

// Departures lists the machines that have left jobs during a period.
type Departures struct {
	// Jobs maps each such machine to the jobs that it has left, in order of name. It may have returned since.
	Jobs map[string][]string `json:"jobs"`
}

// JobTargets lists the machines that a job would run on if it started now.
type JobTargets struct {
	Job string `json:"job"`
	// NumberOfTargets is how many machines a run picks from those that are up and available. Zero means all of them.
	NumberOfTargets int `json:"number_of_targets"`
	// Batch is the batch size, such as "10" or "25%". Empty means all machines at once.
	Batch string `json:"batch_size"`
	// Maintenance describes the maintenance window or pause that prevents the whole job from starting. It is empty if
	// there is none.
	Maintenance string `json:"maintenance,omitempty"`
	Matched
}
