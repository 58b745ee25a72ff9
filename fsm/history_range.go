package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter"
)

// HistoryFrom returns the time, in Unix milliseconds, since which the named job's runs and skips are kept. For an empty
// name it returns the start of the whole history. It returns 0 if there are no runs. A job's last success and last
// failure are ignored, because they are kept longer than its other runs.
func (v *View) HistoryFrom(name string) int64 {
	s := v.s
	var oldest, from int64
	visit := func(r *run) bool {
		oldest = cmp.Or(oldest, r.ClaimedMillis)
		// If Len equals LastRun, no run has ever been deleted.
		if uint64(s.runs.Len()) == s.LastRun || (r.State.Final() && !s.isDeletedLast(r)) {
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

// isDeletedLast reports whether r is the newest success, the newest failure or (since Rules3) the StatusRun of an
// active job. Retention deletes these runs last.
func (s *state) isDeletedLast(r *run) bool {
	j, ok := s.jobs.Get(r.Job)
	if !ok || !j.Active {
		return false
	}
	isStatusRun := j.StatusRun == r.Num && s.follows(CodeRules3)
	return j.LastOK == r.Num || j.LastFail == r.Num || isStatusRun
}

// isSkipListFull reports whether j has reached its limit of skip series. It allows for the spare entry that each claim
// frees for the next series.
func (s *state) isSkipListFull(j *job) bool { return len(j.skips)+2 >= s.skipSeriesLimit() }

// LastSkips returns the job's series of skipped ticks that ended at or after the tick since, oldest first. It always
// includes the last minCount series, however old they are.
func (v *View) LastSkips(name string, since int64, minCount int) []saltpeter.Skip {
	j, ok := v.s.jobs.Get(name)
	if !ok || j.lastSkip.Count == 0 {
		return nil
	}
	if j.lastSkip.Last < since && minCount == 0 {
		return nil
	}
	from := max(0, len(j.skips)-max(minCount-1, 0))
	for from > 0 && j.skips[from-1].Last >= since {
		from--
	}
	return append(slices.Clip(j.skips[from:]), j.lastSkip)
}
