package api

// Skip is a series of consecutive scheduled starts that were skipped for the same reason. It records the scheduled
// times of the first and the last start.
type Skip struct {
	Reason string `json:"reason"`
	First  Time   `json:"first"`
	Last   Time   `json:"last"`
	Count  uint64 `json:"count"`
	Detail string `json:"detail,omitempty"`
	// BlockingRun is the ID of the earlier run that was still active. It is set only for the reason "overlap".
	BlockingRun string `json:"blocking_run,omitempty"`
	// PlannedStart is the ID of the skipped start if a user planned it. Otherwise it is empty.
	PlannedStart string `json:"planned_start,omitempty"`
}

// JobSkip is a [Skip] together with the job that it belongs to.
type JobSkip struct {
	Job   string `json:"job"`
	Group string `json:"group"`
	Skip
}

// SkipSummary summarizes skipped starts that all have the same reason. They may belong to several jobs.
type SkipSummary struct {
	Reason   string   `json:"reason"`
	Jobs     []string `json:"jobs"` // at most 20 job names
	JobCount int      `json:"job_count"`
	Group    string   `json:"group,omitempty"` // set only if all jobs are in the same group
	// Starts is the number of skipped starts. First and Last are their first and last scheduled times.
	Starts int  `json:"starts"`
	First  Time `json:"first"`
	Last   Time `json:"last"`
	// Window is the maintenance window or pause that caused the skips, if it is still stored.
	Window *Window `json:"window,omitempty"`
	// Run is the earlier run that was still in progress, if the reason is an overlap.
	Run    *RunSummary `json:"run,omitempty"`
	Detail string      `json:"detail,omitempty"`
	// AtLeast is true if there were too many starts to count them all. Older ones may then be missing.
	AtLeast bool `json:"at_least,omitempty"`
}
