package api

import (
	"encoding/json"

	"github.com/syscollective/saltpeter/internal/model"
)

// Job is the definition and current status of a job in the active configuration. All durations are in seconds.
type Job struct {
	Name  string `json:"name"`
	Group string `json:"group"`
	// Description is plain text, and may have several lines.
	Description string `json:"description,omitempty"`

	Schedule Schedule `json:"schedule"`
	// Next is the next scheduled start that won't be skipped because of a pause or maintenance window. It is null if
	// none is known.
	Next     Time `json:"next"`
	NeverDue bool `json:"never"` // true if the schedule has no future times
	// NextPlanned is like Next, but for planned starts: manual starts that users requested for a later time.
	NextPlanned Time `json:"next_planned,omitempty"`
	// PlannedStarts lists the pending planned starts, earliest first. It is set only when a single job is requested.
	PlannedStarts []PlannedManualStart `json:"planned_starts,omitempty"`
	// StartsInMaintenance lists the scheduled starts, among the next five, at which some of the job's machines will be
	// in maintenance. If NeverDue is true, an entry without a time describes what a start right now would find. The
	// list is set only when a single job is requested. Despite its name, [Planned] describes any upcoming start.
	StartsInMaintenance []Planned `json:"starts_in_maintenance,omitempty"`
	// CatchUp is how long after a scheduled time a machine that was unreachable may still run the job late.
	CatchUp float64 `json:"catch_up,omitempty"`
	// CatchUpStatus is set while the job waits for unreachable machines, and only when a single job is requested.
	CatchUpStatus *CatchUpStatus `json:"catch_up_status,omitempty"`
	// Paused is the job's pause, or null if the job is not paused.
	Paused *Window `json:"paused"`
	// Maintenance is the active maintenance window that covers the job. It is omitted if there is none.
	Maintenance *Window `json:"maintenance,omitempty"`

	Command string `json:"command"`
	// Function is set if the job calls a Salt function, and holds its name and arguments. Command then shows the
	// equivalent salt-call command line.
	Function string `json:"function,omitempty"`
	// RunsWith says in words which program runs the command, and why. It is set only when a single job is requested.
	RunsWith string            `json:"runs_with,omitempty"`
	User     string            `json:"user"`
	Cwd      string            `json:"cwd"`
	Env      map[string]string `json:"env,omitempty"`

	Targets    []string `json:"targets"`
	TargetType string   `json:"target_type"`
	// NumberOfTargets is how many of the matching machines each run uses. Zero means all of them.
	NumberOfTargets int `json:"number_of_targets"`
	// Batch is the batch size, such as "10" or "25%". Empty means all machines at once.
	Batch string `json:"batch_size"`
	// Unreachable specifies how many unreachable machines are ignored: "ignore" for all of them, or a maximum share
	// such as "2%". If it is empty, every unreachable machine is a failure.
	Unreachable string `json:"unreachable,omitempty"`
	// Success is the share of machines that must succeed for the run to succeed. Empty means all of them.
	Success string `json:"success,omitempty"`

	// After names the job whose success starts this job.
	After string `json:"after,omitempty"`
	// AfterAll names several jobs. This job starts once each of them has succeeded since this job last started.
	AfterAll []string `json:"after_all,omitempty"`
	// AfterFailure names the job whose failure starts this job.
	AfterFailure string `json:"after_failure,omitempty"`
	// Chain is set only when a single job is requested.
	Chain Chain `json:"chain,omitzero"`

	// Parameters has the environment variables that a manual run may set. It maps each name to the pattern that the
	// value must match.
	Parameters map[string]string `json:"parameters,omitempty"`
	// ParameterDescriptions maps some of the parameters to a line of text that explains them.
	ParameterDescriptions map[string]string `json:"parameter_descriptions,omitempty"`
	// Secrets maps variable names to the source from which each machine reads the value.
	Secrets map[string]model.Secret `json:"secrets,omitempty"`
	// Limits holds the command's resource limits, as bytes, seconds or counts. The "cpus" limit is in thousandths of a
	// CPU, and -1 means unlimited.
	Limits model.Limits `json:"limits,omitempty"`

	// Uses names the shared resources that the job needs. A resource limits how many commands run at the same time.
	Uses []string `json:"uses,omitempty"`
	// StartWithin is how long a run or a machine may wait for its turn to start. Zero means no limit.
	StartWithin float64 `json:"start_within,omitempty"`
	// Retry is the retry policy. It is omitted if failed runs are never retried.
	Retry *JobRetry `json:"retry,omitempty"`

	// Timeout is how long the command may run. Zero means no limit.
	Timeout float64 `json:"timeout"`
	// SoftTimeout is how long the command may run before a warning is logged. Zero means no warning.
	SoftTimeout float64 `json:"soft_timeout"`
	// KillGrace is the time between SIGTERM and SIGKILL.
	KillGrace float64 `json:"kill_grace"`
	// MisfireGrace is how late a missed start may still be made, for example after the cluster was down.
	MisfireGrace float64 `json:"misfire_grace"`

	// AllowOverlap reports whether runs of the job may be in progress at the same time.
	AllowOverlap bool `json:"allow_overlap"`
	// Overlap specifies what happens if the job is due while its previous run is still in progress. With "machine",
	// only the machines that are still busy are skipped. With "wait" or "replace", the new run is queued.
	Overlap string `json:"overlap,omitempty"`
	// Splay is the length of the period over which the machines' starts are spread.
	Splay float64 `json:"splay,omitempty"`
	// StopAfter is the number or share of failed machines after which no further batches are started.
	StopAfter string `json:"stop_after_failures,omitempty"`
	// Reboot is set if each machine's turn lasts until it has rebooted.
	Reboot *Reboot `json:"reboot,omitempty"`

	// OutputLimit is the maximum stored output for each machine, in bytes.
	OutputLimit int64 `json:"output_limit"`
	// UseWrapper is true if Saltpeter's wrapper program runs the command, and false if Salt runs it directly.
	UseWrapper bool `json:"use_wrapper"`
	// StartMode says how the wrapper gets the command. The default is [model.StartClaim]: it asks the cluster.
	StartMode string `json:"start"`
	// Shell is "cmd", "powershell" or "pwsh". Empty means /bin/sh.
	Shell string `json:"shell,omitempty"`

	// Notify names the channels that receive notifications about the job.
	Notify []string `json:"notify,omitempty"`
	// NotifyOutput names the channels that receive the output of the job's successful machines.
	NotifyOutput []string `json:"notify_output,omitempty"`
	// NotifyAfter is the number of consecutive failures that triggers a notification. Zero means the first failure.
	NotifyAfter int `json:"notify_after,omitempty"`
	// FinishWithin is how long after its scheduled time the job may be unfinished before users are notified.
	FinishWithin float64 `json:"finish_within,omitempty"`
	// HeartbeatURL is called after each success of the job.
	HeartbeatURL string `json:"heartbeat_url,omitempty"`

	// AfterMissing names the jobs in AfterAll that must still succeed before this job starts.
	AfterMissing []string `json:"after_missing,omitempty"`

	// Active is the number of runs in progress that a new run would overlap with.
	Active int `json:"active"`
	// LastRun is the newest run, or null if the history has none.
	LastRun *Run `json:"last_run"`
	// DecidingRun is the finished run that determines the job's status. While the job is failing, that is the newest
	// failed run. But if the newest run was killed or had no machines, DecidingRun is that run.
	DecidingRun *Run `json:"last_end"`
	// Failing is true if the job has an open problem of any kind. Every list and count of failing jobs agrees with it.
	Failing bool `json:"failing"`
	// AwaitsRetry is true if one of the job's starts waits for a retry. Newer runs may have finished.
	AwaitsRetry bool `json:"awaits_retry,omitempty"`
	// HoldsBack names the jobs that have not started because this job has failed. HeldBackBy is the reverse: it names
	// the failing job that this job follows, directly or through others.
	HoldsBack  []string `json:"holds_back,omitempty"`
	HeldBackBy string   `json:"held_back_by,omitempty"`
	// FailsOn names up to 200 machines on which the job has failed and not succeeded since.
	FailsOn []string `json:"fails_on,omitempty"`
	// FailsElsewhere names the machines in FailsOn that did not fail in DecidingRun. This happens when DecidingRun was
	// a rerun on only some of the failing machines.
	FailsElsewhere []string `json:"fails_elsewhere,omitempty"`
	// Problems lists what is wrong with the job, the worst first.
	Problems []JobProblem `json:"problems,omitempty"`
	// FailuresEnded is true if the job has no open problem, although its last finished run failed.
	FailuresEnded bool `json:"failures_ended,omitempty"`
	// Known is set if a user has marked all of the job's problems as known.
	Known *Known `json:"known,omitempty"`
	// Skipped is the total number of skipped starts that never became a run. SkippedRuns counts the others, which were
	// skipped on each of their machines.
	Skipped     uint64 `json:"skipped"`
	SkippedRuns uint64 `json:"skipped_runs,omitempty"`

	// Digest identifies this version of the definition, and Revision is the configuration revision that introduced it.
	Digest   string `json:"digest"`
	Revision uint64 `json:"revision"`
	// LastChange says who made that revision, and which keys it changed. It is omitted if older nodes recorded it.
	LastChange *JobChange `json:"last_change,omitempty"`
	// Source is the job's location in the responding node's files, such as "file.yaml:12". It is set only when a single
	// job is requested, and only if those files contain the active definition.
	Source string `json:"source,omitempty"`
	// Written is the job as written in the files, converted to JSON. It is set only when a single job is requested.
	Written json.RawMessage `json:"written,omitempty"`
}

// StartInMaintenance returns the job's upcoming start at the given time, if some of the job's machines will be in
// maintenance then. Otherwise it returns nil. It searches only j.StartsInMaintenance.
func (j *Job) StartInMaintenance(at Time) *Planned {
	for i := range j.StartsInMaintenance {
		if j.StartsInMaintenance[i].At == at {
			return &j.StartsInMaintenance[i]
		}
	}
	return nil
}

// JobRetry is a job's policy for retrying on the machines where a run failed.
type JobRetry struct {
	// Times is the maximum number of retries.
	Times int `json:"times"`
	// Delay is the time between the end of the failed run and the retry, in seconds.
	Delay float64 `json:"delay"`
	// Lost reports whether to retry also on machines that went silent. The command may still be running there.
	Lost bool `json:"lost"`
}

// Schedule specifies when a job is due to run.
type Schedule struct {
	// Expr has seven fields: second, minute, hour, day of month, month, day of week and year.
	Expr string `json:"expr"`
	// Entries lists all expressions if the job has several. Expr and Written are then the first.
	Entries []string `json:"entries,omitempty"`
	// Written is the schedule as the user wrote it, if the job's definition uses a short form.
	Written  string `json:"written,omitempty"`
	Timezone string `json:"timezone"`
	// DayMatch specifies how the day of the month and the day of the week combine: "and" or "or".
	DayMatch string `json:"day_match"`
	// Words describes the schedule in English.
	Words string `json:"words"`

	// Every limits the schedule to every nth day, week or month, such as "2 weeks from 2026-01-10".
	Every string `json:"every,omitempty"`
	// Except lists the calendar names and dates on which the job is not due.
	Except []string `json:"except,omitempty"`
}

// NextStarts lists a job's next scheduled times.
type NextStarts struct {
	NeverDue bool     `json:"never"` // true if the schedule has no future times
	Next     []Time   `json:"next"`
	DaysOff  []DayOff `json:"off,omitempty"`
}

// DayOff is a day on which a scheduled job does not run, because an exception such as a calendar excludes the day.
type DayOff struct {
	Day string `json:"day"` // the date, in the job's time zone
	// Reason is the reason for the exclusion: a calendar name, the date itself, or a recurrence such as "every 2 weeks
	// from 2026-01-10".
	Reason string `json:"for"`
}
