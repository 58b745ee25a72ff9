package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter"
)

// HistoryFrom returns the time at which the gap-free part of the named job's history begins, in Unix milliseconds. An
// empty name means all jobs. It returns 0 if there are no runs.
func (v *View) HistoryFrom(name string) int64 {
	s := v.s
	nothingDeleted := uint64(s.runs.Len()) == s.LastRun

	// The oldest run is not always the answer. Retention keeps some runs longer than others, such as a job's last
	// success, so a gap may follow them. visit therefore goes through the runs, oldest first, until it finds an
	// ordinary one. The history begins after the last gap before that run.
	var oldestMillis, afterGapMillis, fromMillis int64
	var previousNum uint64
	visit := func(r *run) bool {
		if oldestMillis == 0 {
			oldestMillis = r.ClaimedMillis
		}
		if previousNum == 0 || s.mayHaveHistoryGap(previousNum, r.Num) {
			afterGapMillis = r.ClaimedMillis
		}
		previousNum = r.Num

		isOrdinary := r.State.Final() && !s.hasRetentionPriority(r)
		if nothingDeleted || isOrdinary {
			fromMillis = afterGapMillis
		}
		return fromMillis == 0
	}

	j, ok := s.jobs.Get(name)
	if !ok {
		s.runs.Scan(visit)
		return cmp.Or(fromMillis, oldestMillis)
	}

	for _, num := range j.Runs {
		r, ok := s.runs.Get(num)
		if ok && !visit(r) {
			break
		}
	}
	if fromMillis == 0 { // the job has no ordinary run, so use the history of all jobs
		fromMillis = v.HistoryFrom("")
	}

	// The history also includes skipped starts. If their list is full, older ones may have been deleted.
	if s.isSkipHistoryFull(j) {
		oldestSkipMillis := j.skips[0].First * 1000
		fromMillis = max(fromMillis, oldestSkipMillis)
	}
	return fromMillis
}

// mayHaveHistoryGap reports whether runs may have been deleted between the run numbers first and last. It
// also returns true if there are too many runs in between to check.
func (s *state) mayHaveHistoryGap(first, last uint64) bool {
	num := first
	for range maxLookBackRuns {
		num++
		if !s.runs.has(num) {
			num += epochRunNumberGap // run numbers jump by this much after a restore, which is not a gap
		}
		if num == last {
			return false
		}
		if !s.runs.has(num) {
			return true
		}
	}
	return true // give up, to limit the cost
}

// hasRetentionPriority reports whether r should be kept as long as possible when old history is deleted. Each
// configured job has up to three such runs: its newest success, its newest failure, and the run that determines its
// status.
func (s *state) hasRetentionPriority(r *run) bool {
	j, ok := s.jobs.Get(r.Job)
	if !ok || !j.Active {
		return false
	}
	// Clusters that haven't activated Rules3 give no priority to the status run.
	isStatusRun := j.StatusRun == r.Num && s.rulesActive(CodeRules3)
	return j.LastOK == r.Num || j.LastFail == r.Num || isStatusRun
}

// isSkipHistoryFull reports whether j's history of skipped runs has reached its maximum length.
func (s *state) isSkipHistoryFull(j *job) bool {
	// Add one for j.lastSkip, and one for the spare entry that the history always leaves room for.
	return len(j.skips)+2 >= s.maxSkipHistoryEntries()
}

// LastSkips returns the newest entries in the named job's history of skipped runs, sorted oldest first. It includes
// every entry that ended at or after sinceTick, in Unix seconds. If necessary, it adds older entries to reach minCount.
func (v *View) LastSkips(name string, sinceTick int64, minCount int) []saltpeter.Skip {
	j, ok := v.s.jobs.Get(name)
	if !ok || j.lastSkip.Count == 0 {
		return nil
	}
	if j.lastSkip.Last < sinceTick && minCount == 0 {
		return nil
	}

	// j.lastSkip is the newest entry, and j.skips holds the older ones. Take minCount entries, and then go further back
	// while the entries are recent enough.
	minOlderEntries := max(minCount-1, 0)
	from := max(len(j.skips)-minOlderEntries, 0)
	for from > 0 && j.skips[from-1].Last >= sinceTick {
		from--
	}
	return append(slices.Clip(j.skips[from:]), j.lastSkip)
}
