package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter"
)

// HistoryFrom returns when the named job's history of runs and skips begins, in Unix milliseconds. An empty name means
// all jobs. It returns 0 if there are no runs.
//
// A job's last success and last failure are kept longer than other runs, so a gap may follow them. In that case, the
// history begins after the gap.
func (v *View) HistoryFrom(name string) int64 {
	s := v.s
	var oldest, completeSince, from int64
	var previous uint64
	visit := func(r *run) bool {
		oldest = cmp.Or(oldest, r.ClaimedMillis)
		if previous == 0 || s.mayHaveHistoryGap(previous, r.Num) {
			completeSince = r.ClaimedMillis
		}
		previous = r.Num
		// If Len equals LastRun, no run has ever been deleted.
		if uint64(s.runs.Len()) == s.LastRun || (r.State.Final() && !s.hasRetentionPriority(r)) {
			from = completeSince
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
	if s.isSkipHistoryFull(j) {
		from = max(from, j.skips[0].First*1000)
	}
	return from
}

// mayHaveHistoryGap reports whether the history may have a gap between the run numbers first and last. To bound its
// cost, it gives up after maxLookBackRuns runs and returns true.
func (s *state) mayHaveHistoryGap(first, last uint64) bool {
	num := first
	for range maxLookBackRuns {
		num++
		if !s.runs.has(num) {
			num += epochRunNumberGap // the numbers continue there after a restore
		}
		if num == last {
			return false
		}
		if !s.runs.has(num) {
			return true
		}
	}
	return true
}

// hasRetentionPriority reports whether r is among the runs that retention deletes last: an active job's newest success
// and newest failure. Once the cluster has upgraded to Rules3, the run shown as the job's status also qualifies.
func (s *state) hasRetentionPriority(r *run) bool {
	j, ok := s.jobs.Get(r.Job)
	if !ok || !j.Active {
		return false
	}
	isStatusRun := j.StatusRun == r.Num && s.rulesActive(CodeRules3)
	return j.LastOK == r.Num || j.LastFail == r.Num || isStatusRun
}

// isSkipHistoryFull reports whether j's history of skipped runs has reached its maximum length.
func (s *state) isSkipHistoryFull(j *job) bool {
	// Add one for j.lastSkip, and one for the spare entry that the history always leaves room for.
	return len(j.skips)+2 >= s.maxSkipHistoryEntries()
}

// LastSkips returns the recent entries of the job's history of skipped runs, oldest first. It includes every entry that
// ended at or after sinceTick, and at least the newest minCount entries.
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
