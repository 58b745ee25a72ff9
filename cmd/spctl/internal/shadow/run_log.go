package shadow

import (
	"slices"
	"time"
)

// LogEntryKind is the type of an event that the Python Saltpeter, this program's predecessor, logged.
type LogEntryKind uint8

// The kinds of entries.
const (
	// Started means that a run started.
	Started LogEntryKind = iota + 1
	// Launched means that a run's command was started on one of its machines.
	Launched
	// Overlapped means that a scheduled start was skipped, because the previous run was still running.
	Overlapped
	// NoTargets means that a run reached no machine.
	NoTargets
)

// LogEntry is one event that the Python Saltpeter, this program's predecessor, logged for a job.
type LogEntry struct {
	Kind LogEntryKind
	Run  string // run ID, "<job>_<unix seconds>"; runs that start in the same second share it
	At   time.Time
}

// RunLog holds the log entries of the Python Saltpeter, this program's predecessor, by job name. Each job's entries
// are sorted by time.
type RunLog struct {
	Jobs        map[string][]LogEntry
	First, Last time.Time // times of the earliest and latest entry of any job
}

func (r *RunLog) add(job string, e LogEntry) {
	if r.Jobs == nil {
		r.Jobs = map[string][]LogEntry{}
	}
	r.Jobs[job] = append(r.Jobs[job], e)
}

func (r *RunLog) sort() {
	for _, entries := range r.Jobs {
		slices.SortStableFunc(entries, func(a, b LogEntry) int { return a.At.Compare(b.At) })
	}
	r.updateTimeRange()
}

// DeleteFunc removes the log entries for which shouldDrop returns true. One use is to drop this cluster's own entries
// from a log that it shares with the Python version of Saltpeter.
func (r *RunLog) DeleteFunc(shouldDrop func(job string, e *LogEntry) bool) {
	for job, entries := range r.Jobs {
		r.Jobs[job] = slices.DeleteFunc(entries, func(e LogEntry) bool { return shouldDrop(job, &e) })
	}
	r.updateTimeRange()
}

// updateTimeRange sets r.First and r.Last from the entries, which must be sorted.
func (r *RunLog) updateTimeRange() {
	r.First, r.Last = time.Time{}, time.Time{}
	for _, entries := range r.Jobs {
		if len(entries) == 0 {
			continue
		}
		if first := entries[0].At; r.First.IsZero() || first.Before(r.First) {
			r.First = first
		}
		if last := entries[len(entries)-1].At; last.After(r.Last) {
			r.Last = last
		}
	}
}
