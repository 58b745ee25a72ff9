package fsm

import (
	"sort"
	"strconv"

	"github.com/syscollective/saltpeter/internal/model"
)

// newRun creates a run of the given job. The run's ID is derived from idSecond, a Unix time. The caller must add the
// run to the state with registerNewRun.
func (a *applier) newRun(j *job, def *model.Job, idSecond int64) *run {
	s := a.s
	s.LastRun++
	settings := &s.revision.Settings
	return &run{gen: s.gen,
		Num:             s.LastRun,
		ID:              s.unusedRunID(j.Name, idSecond),
		Job:             j.Name,
		Group:           def.Group,
		Digest:          j.Digest,
		ClaimedMillis:   a.env.Millis,
		Term:            a.term,
		HeartbeatMillis: settings.Heartbeat.Milliseconds(),
		LostAfterMillis: settings.LostAfter.Milliseconds()}
}

// registerNewRun adds a new run to the replicated state.
func (a *applier) registerNewRun(j *job, r *run) {
	s := a.s
	s.runs.add(r)
	s.unfinished.Set(r.Num, struct{}{})
	s.updateActiveRunIndex(r)
	s.addDefinitionRef(r.Digest, +1)
	a.cancelSupersededRetries(j, r)

	j.Runs = append(j.Runs, r.Num)
	j.ActiveRuns++
	if s.usesStarts() {
		s.recordNewAttempt(j, r)
		if s.mayWaitInQueue(r) {
			j.NewestQueuedRun = r.Num
		}
	}
	j.SkipSeriesOpen = false // the next skipped start gets a new entry in the job's history of skips
	// After a run for all machines, the jobs that j depends on must all succeed again. Retries don't count.
	if s.rulesActive(keepsDependencySuccesses) && s.isRequestedAsFullRun(r) && r.retryNumber() == 0 {
		j.SucceededDeps = nil
	}
	if len(j.Runs) > s.limits.RunsPerJob {
		s.overfullJobs.Set(j.Name, struct{}{})
	}

	a.markRunChanged(r.Num)
	a.emitRunEvent(r, model.Event{Type: model.EventRunClaimed, Actor: r.Actor})
	a.killReplacedRunsAtCreation(r)
}

// unusedRunID returns a free run ID, made of the job's name and a Unix time in seconds. If the ID for the given time is
// taken, it uses a later time. It also avoids IDs that are reserved for future manual runs.
func (s *state) unusedRunID(job string, second int64) string {
	idAt := func(offset int) string { return formatRunID(job, second+int64(offset)) }
	isFree := func(offset int) bool {
		id := idAt(offset)
		_, isPlanned := s.planned.byID.Get(id)
		return !isPlanned && s.runs.findByID(id) == nil
	}

	// A job that starts more than once per second uses up IDs far into the future. Double the offset until an ID is
	// free, and then bisect the range below it. The result is always free, but may not be the earliest free ID.
	span := 0
	for !isFree(span) {
		span = max(2*span, 1)
	}
	return idAt(sort.Search(span, isFree))
}

// formatRunID returns a run ID such as "backup_1700000000".
func formatRunID(job string, second int64) string {
	var buf [96]byte
	id := append(buf[:0], job...)
	id = append(id, '_')
	id = strconv.AppendInt(id, second, 10)
	return string(id)
}
