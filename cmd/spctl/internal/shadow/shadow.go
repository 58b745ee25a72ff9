// Package shadow checks that a cluster would start jobs at the same times as the Python Saltpeter, this program's
// predecessor. In shadow mode, the cluster only records each job's ticks (scheduled start times), while the Python
// Saltpeter still runs the job. This package compares those ticks with the runs that the Python Saltpeter logged.
//
// [ReadLogs] and [ReadFromSearchServer] load the Python Saltpeter's [RunLog] from its job logs or from a search server,
// and [Compare] returns a [Result] for one job. The package starts no goroutines.
package shadow

import (
	"slices"
	"sort"
	"time"
)

// ResponsibleScheduler identifies the scheduler that was responsible for starting a job at a scheduled time.
type ResponsibleScheduler uint8

// The schedulers that can be responsible for a tick.
const (
	// OwnerPython means that the old Python scheduler was responsible for starting the job.
	OwnerPython ResponsibleScheduler = iota + 1
	// OwnerCluster means that this cluster started the job.
	OwnerCluster
	// OwnerNone means that no start was expected: the job was paused or under maintenance, or this cluster was down.
	OwnerNone
)

// ScheduledStart is one scheduled start of a job: its time, and the scheduler that was responsible for it.
type ScheduledStart struct {
	At    int64 // Unix seconds
	Owner ResponsibleScheduler
}

// Options sets the time range and the tolerance of a comparison.
type Options struct {
	// LastTick is the time of the last tick to compare. Later ticks are ignored, because their runs may not be logged
	// yet.
	LastTick time.Time
	// LogStart and LogEnd are the period that the logs cover. Nothing is known about ticks outside it.
	LogStart, LogEnd time.Time
	// LateAfter is how long after its tick a run may start without being reported as late.
	LateAfter time.Duration
}

// The problems that a Finding can report.
const (
	// Missed means that no run started at a scheduled time.
	Missed = "missed"
	// Late means that a run's command started long after the scheduled time.
	Late = "late"
	// Duplicate means that a second run started for the same scheduled time.
	Duplicate = "twice"
	// StartedByBoth means that both this cluster and the Python Saltpeter started the job.
	StartedByBoth = "by both"
	// Manual means that a run started when none was due, probably by hand.
	Manual = "by hand"
	// NoMachine means that a run started, but reached no machine.
	NoMachine = "no machine"
)

// Finding is a problem with one scheduled start of a job, or the same problem with several consecutive starts.
type Finding struct {
	Job   string `json:"job"`
	Kind  string `json:"what"`  // the problem, such as Missed
	Count int    `json:"times"` // how often the problem occurred
	// First and Last are the times of the first and last affected tick.
	First time.Time `json:"first"`
	Last  time.Time `json:"last"`
	// MaxDelaySeconds is the longest delay in seconds.
	MaxDelaySeconds float64 `json:"late,omitempty"`

	lastTickIndex int // index of the last affected tick
}

// Result summarizes how the Python Saltpeter handled the scheduled starts (ticks) of one job.
type Result struct {
	Due        int       // ticks at which the Python Saltpeter had to start the job
	Started    int       // due ticks at which the job started
	Overlapped int       // due ticks that were skipped because the previous run was still running
	Unknown    int       // due ticks after the end of the logs
	Findings   []Finding // sorted by time
}

const (
	// maxStartDelay is how late a run can start and still belong to its scheduled time. It can be short, because the
	// Python Saltpeter never makes up for a missed start later.
	maxStartDelay = 10 * time.Minute
	// duplicateWindow separates duplicate runs from manual ones. If either scheduler has started a job, another run
	// within this time is reported as a duplicate. A later run is reported as manual.
	duplicateWindow = time.Minute
	// maxClockSkew is the tolerated difference between the clocks of the two schedulers.
	maxClockSkew = time.Second
)

// pythonRun is a run that the Python Saltpeter started.
type pythonRun struct {
	id                       string
	startedAt, firstLaunchAt time.Time // firstLaunchAt is zero if no launch on a machine was logged
	noTargets                bool
}

// commandStartTime returns the time when the run was launched on its first machine, or the run's start time if no
// launch was logged.
func (r *pythonRun) commandStartTime() time.Time {
	if r.firstLaunchAt.IsZero() {
		return r.startedAt
	}
	return r.firstLaunchAt
}

// tickWithRuns is a scheduled time of a job, together with the runs that the Python Saltpeter started for it.
type tickWithRuns struct {
	ScheduledStart
	runs       []*pythonRun
	overlapped bool // true if the start was skipped, because the previous run was still running
}

func (t *tickWithRuns) dueTime() time.Time { return time.Unix(t.At, 0) }

func (t *tickWithRuns) startDelay(run *pythonRun) time.Duration {
	return run.startedAt.Sub(t.dueTime())
}

// Compare reports how the Python Saltpeter handled the scheduled starts of one job. dueTicks and entries must be sorted
// by time.
func Compare(job string, dueTicks []ScheduledStart, entries []LogEntry, opts Options) Result {
	ticks := make([]tickWithRuns, len(dueTicks))
	for i := range dueTicks {
		ticks[i].ScheduledStart = dueTicks[i]
	}
	assignEntriesToTicks(ticks, entries)
	reassignLateRuns(ticks)

	var result Result
	earliest := opts.LogStart.Add(-maxClockSkew)
	for i := range ticks {
		dueAt := ticks[i].dueTime()
		if dueAt.Before(earliest) || dueAt.After(opts.LastTick) {
			continue
		}
		result.evaluateTick(job, i, &ticks[i], &opts)
	}
	return result
}

// assignEntriesToTicks matches the log entries to the job's scheduled times (ticks). Each run is assigned to the last
// tick at or before its start time. A tick is marked as overlapped if the log says that the previous run was still in
// progress.
func assignEntriesToTicks(ticks []tickWithRuns, entries []LogEntry) {
	var lastRun *pythonRun
	for _, e := range entries {
		tick := lastTickAtOrBefore(ticks, e.At.Add(maxClockSkew))
		belongsToLastRun := lastRun != nil && lastRun.id == e.Run
		switch {
		case e.Kind == NoTargets && belongsToLastRun:
			lastRun.noTargets = true
		case e.Kind == Launched && belongsToLastRun:
			if lastRun.firstLaunchAt.IsZero() {
				lastRun.firstLaunchAt = e.At
			}
		case e.Kind == Started:
			lastRun = &pythonRun{id: e.Run, startedAt: e.At}
			if tick != nil {
				tick.runs = append(tick.runs, lastRun)
			}
		case e.Kind == Overlapped && tick != nil:
			tick.overlapped = true
		}
	}
}

// lastTickAtOrBefore returns the latest of the sorted ticks that is due at or before t, or nil if there is none.
func lastTickAtOrBefore(ticks []tickWithRuns, t time.Time) *tickWithRuns {
	next := sort.Search(len(ticks), func(i int) bool { return ticks[i].dueTime().After(t) })
	if next == 0 {
		return nil
	}
	return &ticks[next-1]
}

// reassignLateRuns assigns each very late run to the scheduled time that it was meant for. For example, if 10:00 has no
// run and 10:01 has two, the earlier run moves to 10:00.
func reassignLateRuns(ticks []tickWithRuns) {
	for i := 1; i < len(ticks); i++ {
		tick, previous := &ticks[i], &ticks[i-1]
		previousMissed := previous.Owner == OwnerPython && len(previous.runs) == 0 && !previous.overlapped
		hasExtraRun := len(tick.runs) > 1
		if previousMissed && hasExtraRun && previous.startDelay(tick.runs[0]) <= maxStartDelay {
			previous.runs = slices.Clip(tick.runs[:1])
			tick.runs = tick.runs[1:]
		}
	}
}

// evaluateTick classifies one scheduled start as on time, missed, late or duplicated, and updates the counters and
// findings.
func (r *Result) evaluateTick(job string, tickIndex int, tick *tickWithRuns, opts *Options) {
	const noDelay = 0
	report := func(what string, late time.Duration) {
		dueAt := tick.dueTime().UTC()
		r.addFinding(Finding{
			Job: job, Kind: what, Count: 1, First: dueAt, Last: dueAt, MaxDelaySeconds: late.Seconds(),
			lastTickIndex: tickIndex,
		})
	}

	// Report the runs that the schedule doesn't call for.
	for i, run := range tick.runs {
		delay := tick.startDelay(run)
		longAfterFirstRun := i > 0 && run.startedAt.Sub(tick.runs[0].startedAt) > duplicateWindow
		switch {
		case tick.Owner == OwnerCluster && delay <= duplicateWindow:
			report(StartedByBoth, noDelay)
		case tick.Owner != OwnerPython || delay > maxStartDelay || longAfterFirstRun:
			report(Manual, delay)
		case i > 0:
			report(Duplicate, noDelay)
		}
	}

	// If the Python Saltpeter had to start the job, check that it did.
	if tick.Owner != OwnerPython {
		return
	}
	r.Due++
	started := len(tick.runs) > 0 && tick.startDelay(tick.runs[0]) <= maxStartDelay
	switch {
	case started:
		r.Started++
		run := tick.runs[0]
		if late := run.commandStartTime().Sub(tick.dueTime()); late > opts.LateAfter {
			report(Late, late)
		}
		if run.noTargets {
			report(NoMachine, noDelay)
		}
	case tick.overlapped:
		r.Overlapped++
	case tick.dueTime().After(opts.LogEnd):
		r.Unknown++
	default:
		report(Missed, noDelay)
	}
}

// addFinding adds f to r.Findings. If f repeats an existing finding, the two are merged instead. A repeat is the same
// problem at the same scheduled time or at the next one.
func (r *Result) addFinding(f Finding) {
	for i := len(r.Findings) - 1; i >= 0; i-- {
		previous := &r.Findings[i]
		if previous.lastTickIndex < f.lastTickIndex-1 {
			break // this finding ended before the previous tick
		}
		if previous.Kind == f.Kind {
			previous.Count++
			previous.Last = f.Last
			previous.MaxDelaySeconds = max(previous.MaxDelaySeconds, f.MaxDelaySeconds)
			previous.lastTickIndex = f.lastTickIndex
			return
		}
	}
	r.Findings = append(r.Findings, f)
}

// CountKind returns how many times the given problem occurred.
func (r *Result) CountKind(what string) (n int) {
	for i := range r.Findings {
		if r.Findings[i].Kind == what {
			n += r.Findings[i].Count
		}
	}
	return n
}

// MaxDelay returns the longest delay of any late run, or 0 if no run was late.
func (r *Result) MaxDelay() (longest time.Duration) {
	for i := range r.Findings {
		if f := &r.Findings[i]; f.Kind == Late {
			longest = max(longest, time.Duration(f.MaxDelaySeconds*float64(time.Second)))
		}
	}
	return longest
}
