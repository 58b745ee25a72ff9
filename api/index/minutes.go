package index

import (
	"cmp"
	"context"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// The index counts the runs of the last hour by minute, for a chart. Recounting them on each read would be slow, so the
// counts are updated in place. A new run is added, a changed run is moved to the count for its new outcome, and a run
// that is over an hour old is subtracted.

// MinutesBack is how many minutes into the past the run counts reach, not counting the current minute.
const MinutesBack = 60

// maxCountedRuns is the maximum number of runs in the per-minute statistics. If there are more runs, the oldest are
// left out.
const maxCountedRuns = 500_000

// MinuteRunCounts counts the runs that were created in one minute, by outcome. OK includes unfinished and killed runs.
// Skipped counts the runs that were skipped on all machines, for example because of maintenance.
type MinuteRunCounts struct{ OK, Failed, Killed, Skipped int }

// runsPerMinuteCounter counts the runs of the last hour, by job group and by minute of creation.
type runsPerMinuteCounter struct {
	runs   []countedRun // sorted by run number
	counts map[minuteAndJobGroup]*MinuteRunCounts
}

type minuteAndJobGroup struct {
	minute int64 // minutes since the Unix epoch
	group  string
}

// countedRun records where a run was counted in the per-minute totals. This lets the counter subtract the run when the
// run changes or becomes too old.
type countedRun struct {
	num   uint64
	key   minuteAndJobGroup
	class model.RunClass
}

// RunCountsPerMinute returns the run counts for each minute of the last hour, oldest first. nowUnix is the current time
// in seconds. A run is counted only if includeGroup accepts its job's group. The counts are at least as recent as the
// Raft log index minIndex.
func (x *Index) RunCountsPerMinute(
	ctx context.Context, nowUnix int64, minIndex uint64, includeGroup func(group string) bool,
) ([MinutesBack + 1]MinuteRunCounts, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	var out [MinutesBack + 1]MinuteRunCounts
	view, err := x.discardStaleSummaries(ctx, minIndex) // also calls updateRun for each changed run
	if err != nil {
		return out, err
	}

	firstMinute := nowUnix/60 - MinutesBack
	x.minutes.countNewRuns(view, firstMinute)
	for key, count := range x.minutes.counts {
		i := key.minute - firstMinute
		inLastHour := i >= 0 && i <= MinutesBack
		if inLastHour && includeGroup(key.group) {
			out[i].OK += count.OK
			out[i].Failed += count.Failed
			out[i].Killed += count.Killed
			out[i].Skipped += count.Skipped
		}
	}
	return out, nil
}

// countNewRuns updates the per-minute counts. It adds all runs that are new since the last call, and subtracts the runs
// that are older than firstMinute.
func (m *runsPerMinuteCounter) countNewRuns(view View, firstMinute int64) {
	if m.counts == nil {
		m.counts = map[minuteAndJobGroup]*MinuteRunCounts{}
	}
	oldLen := len(m.runs)
	var newestCounted uint64
	if oldLen > 0 {
		newestCounted = m.runs[oldLen-1].num
	}

	view.Runs(fromNewestRun, func(r *model.Run) bool {
		minute := r.ClaimedMillis / 60_000 // when the run was created
		added := len(m.runs) - oldLen
		if r.Num <= newestCounted || minute < firstMinute || added == maxCountedRuns {
			return false
		}
		entry := countedRun{num: r.Num, key: minuteAndJobGroup{minute, r.Group}, class: r.Class()}
		m.runs = append(m.runs, entry)
		m.adjustMinuteCount(&entry, +1)
		return true
	})
	slices.Reverse(m.runs[oldLen:]) // the new runs were appended newest first

	m.dropOldRuns(firstMinute)
}

// dropOldRuns stops counting the runs that were created before firstMinute. It also drops the oldest runs until at most
// maxCountedRuns remain.
func (m *runsPerMinuteCounter) dropOldRuns(firstMinute int64) {
	dropped := 0
	for dropped < len(m.runs) {
		oldest := &m.runs[dropped]
		remaining := len(m.runs) - dropped
		if oldest.key.minute >= firstMinute && remaining <= maxCountedRuns {
			break
		}
		m.adjustMinuteCount(oldest, -1)
		dropped++
	}

	if dropped > len(m.runs)/2 {
		m.runs = slices.Clone(m.runs[dropped:]) // releases the old array
	} else {
		m.runs = m.runs[dropped:]
	}

	for key := range m.counts {
		if key.minute < firstMinute {
			delete(m.counts, key)
		}
	}
}

// adjustMinuteCount adds delta to the count for the entry's minute, job group and outcome.
func (m *runsPerMinuteCounter) adjustMinuteCount(entry *countedRun, delta int) {
	count := m.counts[entry.key]
	if count == nil {
		count = new(MinuteRunCounts)
		m.counts[entry.key] = count
	}
	switch entry.class {
	case model.ClassUnfinished, model.ClassOK:
		count.OK += delta
	case model.ClassKilled:
		count.OK += delta
		count.Killed += delta
	case model.ClassFailed:
		count.Failed += delta
	case model.ClassSkipped:
		count.Skipped += delta
	case model.ClassEmptyCatchUp:
		// A late run whose machines were still unavailable is not counted.
	}
}

// updateRun updates the counts for a changed run, if that run is already counted.
func (m *runsPerMinuteCounter) updateRun(r *model.Run) {
	i, found := slices.BinarySearchFunc(m.runs, r.Num, func(entry countedRun, num uint64) int {
		return cmp.Compare(entry.num, num)
	})
	if !found {
		return
	}

	entry := &m.runs[i]
	if class := r.Class(); class != entry.class {
		m.adjustMinuteCount(entry, -1)
		entry.class = class
		m.adjustMinuteCount(entry, +1)
	}
}
