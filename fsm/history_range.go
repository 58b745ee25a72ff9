package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// HistoryStartMillis returns the time at which the gap-free part of the named job's history begins, in Unix
// milliseconds. An empty name means all jobs. It returns 0 if there are no runs.
func (v *View) HistoryStartMillis(name string) int64 {
	s := v.s
	search := historyStartSearch{s: s, nothingDeleted: !v.HasDeletedRuns()}

	j, ok := s.jobs.Get(name)
	if !ok { // the name is empty or unknown
		s.runs.Scan(search.visit)
		return cmp.Or(search.resultMillis, search.oldestMillis)
	}

	for _, num := range j.Runs {
		r, ok := s.runs.Get(num)
		if ok && !search.visit(r) {
			break
		}
	}
	fromMillis := search.resultMillis
	if fromMillis == 0 { // the job has no ordinary run, so use the history of all jobs
		fromMillis = v.HistoryStartMillis("")
		if len(j.Runs) >= s.limits.RunsPerJob { // the per-job limit may have deleted all runs but the special ones
			fromMillis = max(fromMillis, search.afterGapMillis)
		}
	}

	// The history also includes skipped starts. If their list is full, older ones may have been deleted.
	if s.isSkipHistoryFull(j) {
		oldestSkipMillis := j.skips[0].First * 1000
		fromMillis = max(fromMillis, oldestSkipMillis)
	}
	return fromMillis
}

// historyStartSearch finds the time since which a history of runs is complete. That may be later than the oldest run,
// because special runs, such as a job's last success, are kept after their neighbors are deleted.
//
// The search goes from the oldest run to the first ordinary run. The complete history begins after the last gap that it
// passes.
type historyStartSearch struct {
	s              *state
	nothingDeleted bool // the history still has every run that was ever created

	previousNum    uint64 // number of the run that was visited last; 0 at first
	oldestMillis   int64  // creation time of the oldest run
	afterGapMillis int64  // creation time of the first run after the latest gap
	resultMillis   int64  // where the history begins; 0 until that is known
}

// visit examines one run, and reports whether the search should continue. The caller must pass the runs in order,
// oldest first.
func (h *historyStartSearch) visit(r *run) bool {
	if h.oldestMillis == 0 {
		h.oldestMillis = r.ClaimedMillis
	}
	if h.previousNum == 0 || h.s.mayHaveHistoryGap(h.previousNum, r.Num) {
		h.afterGapMillis = r.ClaimedMillis
	}
	h.previousNum = r.Num

	isOrdinary := r.State.Final() && !h.s.hasRetentionPriority(r)
	if h.nothingDeleted || isOrdinary {
		h.resultMillis = h.afterGapMillis
	}
	return h.resultMillis == 0
}

// mayHaveHistoryGap reports whether runs may have been deleted between the run numbers first and last. It
// also returns true if there are too many runs in between to check.
func (s *state) mayHaveHistoryGap(first, last uint64) bool {
	num := first
	for range maxLookBackRuns {
		// Step to the next run. Its number is one higher, except after a restore, when numbers also jump by
		// epochRunNumberGap. That jump is not a gap in the history.
		num++
		if !s.runs.has(num) {
			num += epochRunNumberGap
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
	isStatusRun := j.StatusRun == r.Num && s.rulesActive(choosesStatusRun)
	return j.LastOK == r.Num || j.LastFail == r.Num || isStatusRun
}

// isSkipHistoryFull reports whether j's history of skipped runs has reached its maximum length.
func (s *state) isSkipHistoryFull(j *job) bool {
	entries := len(j.skips) + 1 // the newest entry is stored separately, in j.lastSkip
	const spareEntries = 1      // pruneSkips always leaves room for one more
	return entries+spareEntries >= s.maxSkipHistoryEntries()
}

// LastSkips returns the newest entries in the named job's history of skipped runs, sorted oldest first. It includes
// every entry that ended at or after sinceTick, in Unix seconds. If necessary, it adds older entries to reach minCount.
func (v *View) LastSkips(name string, sinceTick int64, minCount int) []model.Skip {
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

// HasDeletedRuns reports whether any run has ever left the history, or may have been lost in a restore.
func (v *View) HasDeletedRuns() bool { return uint64(v.s.runs.Len()) != v.s.LastRun }
