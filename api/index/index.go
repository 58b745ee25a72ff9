// Package index maintains summaries of the replicated state for display: each job's recent runs, the number of runs
// started per minute, and each machine's recent results. Every node derives them locally. They are not part of
// snapshots, and no decision depends on them.
//
// The code that applies the log only records the changed runs in a [ChangeTracker]. An [Index] updates its summaries
// when they are read. The cost depends on what has changed since the last read, not on the number of jobs, runs or
// machines.
//
// The package starts no goroutines.
package index

import (
	"context"
	"sync"

	"github.com/syscollective/saltpeter/internal/model"
)

// maxRecent limits how many recent runs the summary of a job or machine holds.
const maxRecent = 20

// fromNewestRun tells View.Runs and View.RunsOfJob to start at the newest run.
const fromNewestRun = 0

// View is the part of the replicated state that the index reads.
type View interface {
	// Index returns the index of the last Raft log entry that the view includes.
	Index() uint64
	Run(num uint64) (*model.Run, bool)
	// Runs and RunsOfJob yield the runs that are numbered below the given number, newest first.
	Runs(before uint64, yield func(*model.Run) bool)
	RunsOfJob(job string, before uint64, yield func(*model.Run) bool)
	// TargetStates yields the position, name and state of each machine in a run. It is much faster than TargetsOf.
	TargetStates(run uint64, yield func(target uint32, machine string, state model.TargetState) bool)
	// TargetsOf yields the full result of each machine in a run. The from argument is the index of the first machine to
	// yield.
	TargetsOf(run uint64, from uint32, yield func(model.Target) bool)
}

// Index caches summaries of the run history on one node: per job, per machine and per minute.
type Index struct {
	tracker  *ChangeTracker
	readView func(context.Context) (View, error) // returns the current replicated state

	mu           sync.Mutex      // guards the following fields; held while summaries are built
	jobs         map[string]*Job // keyed by job name; a summary is built when it is first read
	minutes      runsPerMinuteCounter
	lastIndex    uint64        // log index that resetIfStateChanged last saw; used only without a tracker
	fleetChanges changedRunSet // changes that are not yet applied to the machines' summaries (fleet)

	fleetMu       sync.Mutex          // guards the following fields; must be locked before mu
	fleet         map[string]*Machine // summaries of all machines, keyed by name
	unloadedBelow uint64              // runs below this number are not in fleet yet; 0 if all are loaded
}

// New returns an Index that gets the replicated state by calling readView. The tracker tells the Index which runs have
// changed. If the tracker is nil, the Index discards all summaries whenever the state changes.
func New(tracker *ChangeTracker, readView func(context.Context) (View, error)) *Index {
	return &Index{
		tracker:      tracker,
		readView:     readView,
		jobs:         map[string]*Job{},
		fleetChanges: changedRunSet{all: true},
	}
}

// discardStaleSummaries invalidates the summaries whose runs have changed. It returns a view of the state, from which
// the caller can rebuild them. The view reflects all Raft log entries through minIndex. The caller must hold x.mu.
func (x *Index) discardStaleSummaries(ctx context.Context, minIndex uint64) (View, error) {
	if x.tracker == nil {
		return x.resetIfStateChanged(ctx)
	}

	// Read the view after taking the changes. A change in between is then processed twice instead of being missed.
	changedRuns, allChanged := x.tracker.takeChanges(minIndex) // blocks until the tracker has reached minIndex
	view, err := x.readView(ctx)
	if err != nil {
		x.reset() // the changes can't be applied, and the tracker has forgotten them
		return nil, err
	}
	if allChanged {
		x.reset()
	}

	for num := range changedRuns {
		r, ok := view.Run(num)
		if !ok {
			continue
		}
		delete(x.jobs, r.Job)   // rebuilt when the job is next read
		x.minutes.updateRun(r)  // corrected right away
		x.fleetChanges.add(num) // applied when a machine is next read
	}
	return view, nil
}

// resetIfStateChanged returns a view of the state, and discards all summaries if the state has changed since the last
// call. x.mu must be held.
func (x *Index) resetIfStateChanged(ctx context.Context) (View, error) {
	view, err := x.readView(ctx)
	if err == nil && view.Index() != x.lastIndex {
		x.lastIndex = view.Index()
		x.reset()
	}
	return view, err
}

// reset discards all summaries.
func (x *Index) reset() {
	clear(x.jobs)
	x.minutes = runsPerMinuteCounter{}
	x.fleetChanges = changedRunSet{all: true}
}

// changedRunSet holds the numbers of changed runs. If all is true, every run counts as changed.
type changedRunSet struct {
	runs map[uint64]struct{}
	all  bool
}

func (c *changedRunSet) add(num uint64) {
	if c.all {
		return
	}
	if c.runs == nil {
		c.runs = map[uint64]struct{}{}
	}
	c.runs[num] = struct{}{}
	if len(c.runs) > maxChangedRuns {
		*c = changedRunSet{all: true}
	}
}
