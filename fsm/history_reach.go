package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter"
)

// HistoryFrom gives the time from which the runs and skips of a job are kept, in ms. For the empty name it gives when the whole history
// begins. It is 0 if no run is kept. A job's last success and last failure outlive its other runs, so they don't count.
func (v *View) HistoryFrom(name string) int64 {
	s := v.s
	var oldest, from int64
	find := func(r *run) bool {
		oldest = cmp.Or(oldest, r.ClaimedMillis)
		if uint64(s.runs.Len()) == s.LastRun || r.State.Final() && !s.keptLonger(r) { // the first: nothing was ever dropped
			from = r.ClaimedMillis
		}
		return from == 0
	}
	j, ok := s.jobs.Get(name)
	if !ok {
		s.runs.Scan(find)
		return cmp.Or(from, oldest)
	}
	for _, num := range j.Runs {
		if r, ok := s.runs.Get(num); ok && !find(r) {
			break
		}
	}
	if from == 0 {
		from = v.HistoryFrom("")
	}
	if s.skipsFull(j) {
		from = max(from, j.skips[0].First*1000)
	}
	return from
}

// keptLonger reports whether a run is the newest success or failure of an active job, or says how that job is doing. Those are dropped last.
func (s *state) keptLonger(r *run) bool {
	j, ok := s.jobs.Get(r.Job)
	return ok && j.Active && (j.LastOK == r.Num || j.LastFail == r.Num || j.LastEnd == r.Num && s.follows(CodeRules3))
}

// skipsFull reports whether a job has as many series of skips as are kept. Room for the next series is made at each claim.
func (s *state) skipsFull(j *job) bool { return len(j.skips)+2 >= s.skipsKept() }

// LastSkips gives a job's series of skips that ended at a tick or later, oldest first; at least its last few, however old they are.
func (v *View) LastSkips(name string, since int64, few int) []saltpeter.Skip {
	j, ok := v.s.jobs.Get(name)
	if !ok || j.lastSkip.Count == 0 || j.lastSkip.Last < since && few == 0 {
		return nil
	}
	from := max(0, len(j.skips)-max(few-1, 0))
	for from > 0 && j.skips[from-1].Last >= since {
		from--
	}
	return append(slices.Clip(j.skips[from:]), j.lastSkip)
}
