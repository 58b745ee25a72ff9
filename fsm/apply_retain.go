package fsm

// Retention deletes old history. The leader proposes a Retain command whenever RetentionDue says so. Each command is
// one round, and deletes a limited amount so that it applies quickly. If work remains, the leader proposes another
// round.
//
// Ages are measured with the retention clock, which follows the wall clock in small steps. This protects the history
// from a wall clock that jumps.

const (
	// idempotencyKeyTTLMillis is how long the idempotency key of a manual run is remembered.
	idempotencyKeyTTLMillis = 24 * 3600 * 1000
	// restoreDraftTTLMillis is how long an unfinished upload of a backup is kept after its latest part has arrived.
	restoreDraftTTLMillis = 3600 * 1000
	// removedJobTTLSeconds is how long a removed job's last scheduled time is remembered. If the job is added again
	// within this period, it can't run twice for one scheduled time, even if the clock goes back.
	removedJobTTLSeconds = 25 * 3600
)

// These constants limit how many items one Retain deletes and examines, so that applying it takes only a few
// milliseconds (see BenchmarkRetain).
const (
	maxDropsPerRound = 2000
	maxScansPerRound = 50_000
)

// apply runs one round of retention, and returns what it has deleted.
func (c *Retain) apply(a *applier) any {
	s := a.s
	now := a.env.Millis

	// A numbered round is applied only once, and in order. A round without a number is always applied, and bypasses the
	// retention clock.
	isNumbered := c.Round != 0
	if isNumbered {
		if c.Round == s.LastRetain.Round {
			return s.LastRetain.Retained // the command is a repeat
		}
		if c.Round != s.LastRetain.Round+1 {
			return Retained{} // another round was applied since this one was planned
		}
		clockSuspect := c.ClockUntrusted // the leader's wall clock may be wrong
		now = s.advanceRetentionClock(now, clockSuspect)
	}

	if s.rulesActive(recordsDiskLimit) {
		s.DiskLimit = c.Disk // how the leader derived the output limit from the size of the disks
	}
	s.endDeletionDelayIfDue(now) // a lowered history limit takes effect after a delay
	a.pruneExpiredRecords(now)
	if !c.ClockUntrusted {
		for _, ref := range s.findExpiredLostHolders(a.env.Millis) {
			a.updateLostHolder(s.mutableRun(ref.Run), ref.Target)
		}
	}
	feedLimit := c.MaxFeedBytes // how many bytes of events fit on the disks, or 0 to leave the limit unchanged
	if feedLimit > 0 && s.rulesActive(fitsHistoryToDisks) {
		a.effects.trimFeed(feedLimit)
	}

	// Delete runs and output. Each step returns true if it has used up the round, which skips the later steps.
	round := retentionRound{a: a, s: s, now: now, outputLimit: s.outputLimitFor(c)}
	round.result.More = round.enforceClusterWideLimits() || round.enforceRunsPerJob() || round.enforceMaxRunAge()
	if isNumbered {
		s.LastRetain = lastRetentionResult{Round: c.Round, Retained: round.result}
	}
	return round.result
}

// pruneExpiredRecords deletes the expired records other than runs, such as ended maintenance windows.
func (a *applier) pruneExpiredRecords(nowMillis int64) {
	s := a.s
	s.pruneWindows(nowMillis)
	s.pruneIdempotencyKeys(nowMillis)
	s.planned.pruneEnded(nowMillis)
	s.pruneRemovedJobs(nowMillis / 1000)
	if s.restoreDraft != nil && s.restoreDraft.lastPartMillis < nowMillis-restoreDraftTTLMillis {
		// The client has abandoned the restore, and its parts may be as large as the rest of the state.
		a.discardPartialRestore()
	}
}

// pruneIdempotencyKeys deletes the idempotency keys of manual runs once they are older than a day.
func (s *state) pruneIdempotencyKeys(nowMillis int64) {
	for range maxDropsPerRound {
		oldest, ok := s.startKeysByTime.Min()
		if !ok || oldest.millis >= nowMillis-idempotencyKeyTTLMillis {
			return
		}
		s.startKeysByTime.Delete(oldest)
		s.startKeys.Delete(oldest.id)
	}
}

// pruneRemovedJobs deletes the jobs that are no longer in the configuration and have no runs left.
func (s *state) pruneRemovedJobs(nowSeconds int64) {
	var names []string
	s.removedJobs.Scan(func(name string, _ struct{}) bool {
		j, ok := s.jobs.Get(name)
		// Keep a job for a while after its last scheduled time (HighWaterMark), and while it has planned starts.
		expired := !ok || j.HighWaterMark < nowSeconds-removedJobTTLSeconds
		if expired && ok && s.usesStarts() { // reports must still find a planned start that was skipped
			expired = j.lastSkip.Last < nowSeconds-removedJobTTLSeconds
		}
		if expired && len(s.planned.pendingOfJob(name)) == 0 {
			names = append(names, name)
		}
		return true
	})

	for _, name := range names {
		s.deleteOpenFailures(name)
		s.jobs.Delete(name)
		s.unreportedJobs.Delete(name)
		s.removedJobs.Delete(name)
	}
}

// maxRetentionClockStepMillis is how far one Retain command can move the retention clock.
//
// Without this limit, a wall clock that jumps ahead by a month would delete a month of history at once. Small steps
// leave time to notice the jump. The leader can take a step every few seconds, so the clock still catches up quickly
// after a long shutdown.
const maxRetentionClockStepMillis = 10 * 60 * 1000

// overfullIntervalMillis is how often old runs are deleted while any job has more runs than the history_runs setting
// allows.
const overfullIntervalMillis = 60 * 1000

// outputLimitFor returns the limit on stored output, in bytes, that the given Retain command should enforce.
func (s *state) outputLimitFor(c *Retain) int64 {
	limit := s.activeLimits.Output
	fitsOnDisks := c.MaxOutputBytes // 0 leaves the limit unchanged
	if fitsOnDisks <= 0 || !s.rulesActive(fitsHistoryToDisks) {
		return limit
	}

	// The size of the disks can always lower the limit, but raises it only if no configuration file sets output_total.
	mayRaiseLimit := s.activeLimits.ByDisk
	if fitsOnDisks < limit || mayRaiseLimit {
		return fitsOnDisks
	}
	return limit
}

// OutputLimitFollowsDiskSize reports whether the limit on stored output may grow to fit large disks. That is the case
// if no configuration file sets output_total.
func (v *View) OutputLimitFollowsDiskSize() bool { return v.s.activeLimits.ByDisk }

// OutputBytes returns the size of the stored output of all runs, as counted against the output_total limit.
func (v *View) OutputBytes() int64 { return int64(v.s.outputBytes) }

// RetentionDue reports whether it is time for the leader to propose the given Retain command, which deletes old
// history.
//
// Normally a command is due only every ten minutes (maxRetentionClockStepMillis), to avoid needless log entries. It is
// due at once if the history exceeds a cluster-wide size limit, or if a lost machine must free its resource slots.
func (v *View) RetentionDue(nowMillis int64, proposal *Retain) bool {
	s := v.s
	hasWorkLeft := s.LastRetain.Retained.More
	isOverLimit := s.exceedsRunOrTargetLimit() || int64(s.outputBytes) > s.outputLimitFor(proposal)
	if hasWorkLeft || isOverLimit || proposal.Disk.differsSignificantlyFrom(s.DiskLimit) {
		return true
	}

	// While the leader's wall clock may be wrong, the retention clock stands still and nothing expires.
	hasOverfullJobs := s.overfullJobs.Len() > 0
	if clockSuspect := proposal.ClockUntrusted; clockSuspect {
		return hasOverfullJobs
	}

	if len(s.findExpiredLostHolders(nowMillis)) > 0 {
		return true
	}

	// A lowered history limit takes effect after a delay.
	delayEnd := s.deletionDelayEndMillis()
	if delayEnd != 0 && nowMillis >= delayEnd {
		return true
	}

	elapsed := nowMillis - s.RetentionClock
	if hasOverfullJobs && elapsed >= overfullIntervalMillis {
		return true
	}
	clockWentBack := elapsed < 0
	return clockWentBack || elapsed >= maxRetentionClockStepMillis
}

// advanceRetentionClock moves s.RetentionClock a limited step toward nowMillis. It returns the earlier of the two
// times. The caller uses the returned time to calculate how old each run is.
func (s *state) advanceRetentionClock(nowMillis int64, clockSuspect bool) int64 {
	// The clock stands still if the wall clock may be wrong, or if the previous round left work unfinished.
	if clockSuspect || s.LastRetain.Retained.More {
		return min(nowMillis, s.RetentionClock)
	}

	if s.RetentionClock == 0 { // the clock has never been set
		s.RetentionClock = nowMillis
	} else {
		// The clock can also move backward, because the previous proposer's clock may have been ahead.
		earliest := s.RetentionClock - maxRetentionClockStepMillis
		latest := s.RetentionClock + maxRetentionClockStepMillis
		s.RetentionClock = min(max(nowMillis, earliest), latest)
	}
	return min(nowMillis, s.RetentionClock)
}
