package saltpeter

// JobStatus is an active job's definition together with its status in the replicated state.
type JobStatus struct {
	Job    *Job
	Digest Digest
	// Revision is the configuration revision that introduced this definition.
	Revision uint64
	// Mark is the job's high-water mark: all ticks up to and including this time have been run or skipped.
	Mark int64
	// Active is the number of runs that a new run would overlap with. It counts the unfinished runs, and also finished
	// runs in which a wrapper reconnected after the leader had assumed its result.
	Active int
	// LastRun is the most recently claimed run, or nil if no run is in the history.
	LastRun *Run
	// LastEnd is the finished run that represents the job's status. It is the newest failed run while the job is
	// failing, and otherwise the last run. It is nil if no such run is in the history.
	LastEnd *Run
	// FailsOn lists the first few machines on which the job has failed and not succeeded since. An empty name means
	// that the job failed as a whole.
	FailsOn []string
	// Failures is the number of consecutive failed runs and missed starts.
	Failures int
	// LastSuccessMillis is when the job last succeeded as a whole, or 0 if it never did. It is the end of a successful
	// run on all of the job's machines, or of the run that cleared the job's last open failure. It stays when that run
	// is deleted.
	LastSuccessMillis int64
	// LastDurationMillis is how long the last run on all of the job's machines took from its first launch, or 0 if
	// there was none. Runs that were killed, or in which no command ended, don't count.
	LastDurationMillis int64
	// LastFail is the number of the newest run that did not succeed, or 0 if no such run is in the history.
	LastFail uint64
	Paused   *Window
	// Known is set if a user marked the job's failure as known.
	Known *KnownFailure
	// Skipped is the total number of ticks that were skipped for any reason since the job was added.
	Skipped uint64
	// Trimmed reports whether the job has reached the per-job limit on stored runs or skips. If so, its history may be
	// shorter than that of other jobs.
	Trimmed bool
	// AfterMissing lists the jobs in [Job.AfterAll] that must still succeed before this job starts.
	AfterMissing []string
}

// KnownFailure records that a user marked a failing job as a known failure. The mark lasts until the job's next
// success.
type KnownFailure struct {
	Remark string `cbor:"1,keyasint,omitempty"`
	Actor  string `cbor:"2,keyasint,omitempty"`
	Millis int64  `cbor:"3,keyasint,omitempty"`
}
