package api

import "github.com/syscollective/saltpeter/internal/text/units"

// Overview summarizes the state of the jobs: failures, skipped starts, unfinished runs and upcoming starts.
type Overview struct {
	Jobs int `json:"jobs"`
	// Failing lists up to 100 failing jobs, newest failure first.
	Failing []JobSummary `json:"failing"`
	// Failures is the total number of failing jobs.
	Failures int `json:"failures"`
	// Recovered lists up to 20 jobs that failed in the last 24 hours and have since succeeded, newest first.
	Recovered []JobSummary `json:"recovered"`
	// Skipped summarizes the starts that were skipped in the last 24 hours, newest first.
	Skipped []SkipSummary `json:"skipped"`
	// Running lists up to 50 unfinished runs, oldest first. RunningCount is their total number.
	Running      []RunSummary `json:"running"`
	RunningCount int          `json:"running_count"`
	// Retrying lists up to 10 failed runs that wait for a retry, earliest retry first. RetryingCount is their total
	// number. A failure doesn't count in Failures until its last attempt has failed.
	Retrying      []RunSummary `json:"retrying,omitempty"`
	RetryingCount int          `json:"retrying_count,omitempty"`
	// Next lists up to 10 upcoming starts. It omits jobs that are due every few minutes.
	Next []Planned `json:"next"`
	// FrequentLeftOut is the number of jobs that Next omits because they are due every few minutes.
	FrequentLeftOut int `json:"frequent_left_out"`
	// Minutes counts the starts in the past hour and the next hour.
	Minutes Minutes `json:"minutes"`
	// Maintenance lists the active maintenance windows, excluding pauses.
	Maintenance []Window `json:"maintenance"`
	Triage      Triage   `json:"triage"`
}

// Minutes holds per-minute counts of job starts, from one hour ago to one hour ahead. Each slice has one element for
// each minute, including the current one.
type Minutes struct {
	From    Time  `json:"from"`    // start of the first minute
	OK      []int `json:"ok"`      // runs that were created in each minute and did not fail, including unfinished ones
	Failed  []int `json:"failed"`  // runs that were created in each minute and failed
	Skipped []int `json:"skipped"` // skipped starts in each minute, as in [Timeline.Skipped]
	Planned []int `json:"planned"` // upcoming starts in each minute
	// Killed counts the runs of each minute that were killed before they had failed. OK includes them too.
	Killed []int `json:"killed,omitempty"`
}

// Planned is an upcoming start of a job.
type Planned struct {
	Job   string `json:"job"`
	Group string `json:"group"`
	At    Time   `json:"at"`
	// Machines is how many machines the start is expected to use. If the start names no machines, the number comes from
	// the job's last run on all of its machines. It is 0 if the job's targets were edited since that run.
	Machines int `json:"machines"`
	// InMaintenance is how many of Machines will be in maintenance. It is set in a [Plan], in an [Overview] and in
	// [Job.StartsInMaintenance].
	InMaintenance int `json:"in_maintenance,omitempty"`
	// PlannedStart is set if a user requested this start.
	PlannedStart *PlannedManualStart `json:"planned_start,omitempty"`
}

// MaintenanceText returns a note such as "skips 2 machines in maintenance". It returns "" if none of the planned run's
// machines are in maintenance.
func (p *Planned) MaintenanceText() string {
	switch p.InMaintenance {
	case 0:
		return ""
	case p.Machines:
		return "runs nowhere: " + units.FormatCount(p.InMaintenance, "machine") + " in maintenance"
	default:
		return "skips " + units.FormatCount(p.InMaintenance, "machine") + " in maintenance"
	}
}
