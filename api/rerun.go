package api

// FailingMachines lists the machines on which a job is failing, so that a client can rerun the job on them.
type FailingMachines struct {
	// Run is the ID of the job's last failed run. Pass it as the parent of the rerun, which then uses its parameters.
	Run string `json:"run"`
	// Machines lists where the job has failed and not succeeded since, up to the job's number_of_targets. It is omitted
	// if the job failed as a whole.
	Machines []string `json:"machines,omitempty"`
	// ParameterConflict explains why the parameters of Run may be wrong for one of the machines. It is usually empty.
	ParameterConflict string `json:"parameter_conflict,omitempty"`
}

// RerunCheck helps a user decide whether to repeat an unsuccessful run. It covers the machines on which the run failed
// or was killed, and reports what has changed since.
type RerunCheck struct {
	// Machines is the number of machines that a rerun would include.
	Machines int `json:"machines"`
	// Succeeded is the number of those machines on which the job's latest result is ok.
	Succeeded int `json:"succeeded"`
	// InMaintenance is the number of those machines that a rerun would skip now.
	InMaintenance int `json:"in_maintenance"`
	// JobFailing is false if the job has recovered, or if the run's failures don't count because it was killed or
	// awaits its retry.
	JobFailing bool `json:"job_failing"`
	// JobInMaintenance is true if a rerun would be refused now.
	JobInMaintenance bool `json:"job_in_maintenance,omitempty"`
	// TargetsChanged is true if the job may no longer match the machines, because its targets were edited.
	TargetsChanged bool `json:"targets_changed,omitempty"`
	// NewerRun is the ID of a later run that succeeded on one of the machines, or that used other parameters there.
	NewerRun string `json:"newer_run,omitempty"`
	// Warning describes such later runs. It is set whenever NewerRun is.
	Warning string `json:"warning,omitempty"`
}
