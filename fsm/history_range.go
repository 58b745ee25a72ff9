package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter"
)

// HistoryFrom returns how far back the named job's history of runs and skips goes, as a time in Unix milliseconds. An
// empty name means the history of all jobs. It returns 0 if there are no runs. A job's last success and last failure
// are ignored, because they are kept longer than its other runs.
func (v *View) HistoryFrom(name string) int64 {
	s := v.s
	var oldest, from int64
	visit := func(r *run) bool {
		oldest = cmp.Or(oldest, r.ClaimedMillis)
		// If Len equals LastRun, no run has ever been deleted.
		if uint64(s.runs.Len()) == s.LastRun || (r.State.Final() && !s.hasRetentionPriority(r)) {
			from = r.ClaimedMillis
		}
		return from == 0
	}
	j, ok := s.jobs.Get(name)
	if !ok {
		s.runs.Scan(visit)
		return cmp.Or(from, oldest)
	}
	for _, num := range j.Runs {
		if r, ok := s.runs.Get(num); ok && !visit(r) {
			break
		}
	}
	if from == 0 {
		from = v.HistoryFrom("")
	}
	if s.isSkipListFull(j) {
		from = max(from, j.skips[0].First*1000)
	}
	return from
}

// hasRetentionPriority reports whether r is one of the runs that retention deletes last: an active job's newest success
// or newest failure. Since the Rules3 upgrade, the run that represents the job's health (StatusRun) also qualifies.
func (s *state) hasRetentionPriority(r *run) bool {
	j, ok := s.jobs.Get(r.Job)
	if !ok || !j.Active {
		return false
	}
	isStatusRun := j.StatusRun == r.Num && s.rulesActive(CodeRules3)
	return j.LastOK == r.Num || j.LastFail == r.Num || isStatusRun
}

// isSkipListFull reports whether j's history of skipped ticks has reached its maximum length. The entry that pruneSkips
// keeps free for the next series of skips counts as used.
func (s *state) isSkipListFull(j *job) bool { return len(j.skips)+2 >= s.maxStoredSkipSeries() }

// LastSkips returns the job's recent series of consecutive skipped ticks, oldest first. It includes every series that
// ended at or after sinceTick, and at least the newest minCount series.
func (v *View) LastSkips(name string, sinceTick int64, minCount int) []saltpeter.Skip {
	j, ok := v.s.jobs.Get(name)
	if !ok || j.lastSkip.Count == 0 {
		return nil
	}
	if j.lastSkip.Last < sinceTick && minCount == 0 {
		return nil
	}
	from := max(0, len(j.skips)-max(minCount-1, 0))
	for from > 0 && j.skips[from-1].Last >= sinceTick {
		from--
	}
	return append(slices.Clip(j.skips[from:]), j.lastSkip)
}
