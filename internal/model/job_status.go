package model

// JobStatus is an active job's definition together with its status in the replicated state.
type JobStatus struct {
	Job    *Job
	Digest Digest
	// Revision is the configuration revision that introduced this definition.
	Revision uint64
	// DecidedThrough is how far the job's schedule has got, in Unix seconds. Every scheduled time up to and including
	// DecidedThrough has been run or skipped.
	DecidedThrough int64
	// ActiveRuns is the number of runs that a new run would overlap with. These are the unfinished runs, plus any
	// finished run with a machine that was assumed lost but is still running the command.
	ActiveRuns int
	// LastRun is the job's newest run, or nil if no run is in the history.
	LastRun *Run
	// StatusRun is the finished run that represents the job's status. It is the newest failed run while the job is
	// failing, and otherwise the last run. It is nil if no such run is in the history.
	StatusRun *Run
	// FailsOn lists the first few machines on which the job has failed and not succeeded since. An empty name means
	// that the job failed as a whole.
	FailsOn []string
	// FailureStreak is the number of consecutive failed runs and missed starts.
	FailureStreak int
	// LastSuccessMillis is when the job last succeeded as a whole, or 0 if it never did. Either one run succeeded on
	// all of the job's machines, or a run succeeded on the last machines that were still failing. The field holds the
	// end of that run, even after the run is deleted.
	LastSuccessMillis int64
	// LastDurationMillis is the duration of the last run that covered all of the job's machines, or 0 if there was
	// none. It is measured from the run's first launch. Runs that were killed, or in which no command ended, don't
	// count.
	LastDurationMillis int64
	// LastUnsuccessfulRun is the number of the newest run that did not succeed, or 0 if no such run is in the history.
	LastUnsuccessfulRun uint64
	// Paused is the job's pause, or nil if the job is not paused.
	Paused *Window
	// Problems lists what is wrong with the job, the worst first.
	Problems []JobProblem
	// Unsteady is true if the job changes so often that it is reported in summaries.
	Unsteady bool
	// AwaitsRetry is true if one of the job's starts waits for a retry.
	AwaitsRetry bool
	// Known is set if a user has marked all of the job's problems as known.
	Known *KnownFailure
	// Skipped is the total number of scheduled times that were skipped since the job was added.
	Skipped uint64
	// SkippedRuns is the number of runs that were created, but skipped on all machines. It counts from fsm.Rules6.
	SkippedRuns uint64
	// LastChange is the last change to the job's definition. It is nil if there has been none since fsm.Rules6.
	LastChange *JobChange
	// HistoryTrimmed reports whether the job has reached the per-job limit on stored runs or skips. If so, its history
	// may be shorter than that of other jobs.
	HistoryTrimmed bool
	// PendingPredecessors lists the jobs in [Job.AfterAll] that must still succeed before this job starts.
	PendingPredecessors []string
}

// IsFailing reports whether the job has an open problem of any kind.
func (j *JobStatus) IsFailing() bool { return len(j.Problems) > 0 }

// HasFailed reports whether the job has an open failure, on some machines or as a whole.
func (j *JobStatus) HasFailed() bool { return len(j.Problems) > 0 && j.Problems[0].Kind == AlertFailed }

// PausedAt reports whether a pause of the job is in effect at the given time.
func (j *JobStatus) PausedAt(unixMillis int64) bool {
	return j.Paused != nil && j.Paused.ActiveAt(unixMillis)
}

// KnownFailure records that a user marked a job's problems as known. The mark covers each of them until it ends.
type KnownFailure struct {
	Remark string `cbor:"1,keyasint,omitempty"`
	Actor  string `cbor:"2,keyasint,omitempty"`
	Millis int64  `cbor:"3,keyasint,omitempty"`
	// UntilMillis is when the mark expires, or 0 if it doesn't.
	UntilMillis int64 `cbor:"4,keyasint,omitempty"`
}
