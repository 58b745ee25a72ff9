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
	"time"

	"github.com/syscollective/saltpeter"
)

// View is the part of the replicated state that the index reads.
type View interface {
	Index() uint64
	Run(num uint64) (*saltpeter.Run, bool)
	Runs(before uint64, yield func(*saltpeter.Run) bool)
	RunsOfJob(job string, before uint64, yield func(*saltpeter.Run) bool)
	Outcomes(run uint64, yield func(target uint32, machine string, state saltpeter.TargetState) bool)
	TargetsOf(run uint64, from uint32, yield func(saltpeter.Target) bool)
}

// Index caches summaries of the run history on one node: per job, per machine and per minute.
type Index struct {
	tracker  *ChangeTracker
	readView func(context.Context) (View, error) // returns the current replicated state

	mu           sync.Mutex // guards the following fields; held while summaries are built
	jobs         map[string]*Job
	minutes      runsPerMinuteCounter
	lastIndex    uint64        // index of the view at the last discardStaleSummaries; used only without a tracker
	fleetChanges changedRunSet // changes that are not yet applied to fleet

	fleetMu       sync.Mutex // guards the following fields; must be locked before mu
	fleet         map[string]*Machine
	unloadedBelow uint64 // runs below this number are not in fleet yet; 0 if all are loaded
}

// changedRunSet is a set of changed runs. It can also represent that every run has changed.
type changedRunSet struct {
	runs map[uint64]struct{}
	all  bool
}

// New returns an Index that gets the replicated state by calling readView. The tracker tells it which runs have
// changed. If the tracker is nil, every state change invalidates all cached summaries.
func New(tracker *ChangeTracker, readView func(context.Context) (View, error)) *Index {
	return &Index{tracker: tracker, readView: readView, jobs: map[string]*Job{}, fleetChanges: changedRunSet{all: true}}
}

// discardStaleSummaries drops the cached summaries of jobs whose runs have changed. It returns a view of the state to
// rebuild them from, which is at least as recent as the given Raft index. x.mu must be held.
func (x *Index) discardStaleSummaries(ctx context.Context, index uint64) (View, error) {
	if x.tracker == nil {
		view, err := x.readView(ctx)
		if err == nil && view.Index() != x.lastIndex {
			x.lastIndex = view.Index()
			x.reset()
		}
		return view, err
	}
	runs, all := x.tracker.takeChanges(index)
	// Read the view after taking the changes. A change in between is then processed twice instead of being missed.
	view, err := x.readView(ctx)
	if all || err != nil {
		x.reset()
	}
	if err != nil {
		return nil, err
	}
	for num := range runs {
		r, ok := view.Run(num)
		if !ok {
			continue
		}
		delete(x.jobs, r.Job)
		x.minutes.updateRun(r)
		x.fleetChanges.add(num)
	}
	return view, nil
}

// reset discards all summaries.
func (x *Index) reset() {
	clear(x.jobs)
	x.minutes = runsPerMinuteCounter{}
	x.fleetChanges = changedRunSet{all: true}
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

// maxRecent is the number of recent runs in the summary of a job or machine.
const maxRecent = 20

// Job summarizes a job's recent runs.
type Job struct {
	Recent []RecentRun // most recent runs, oldest first
	// InARow is the length of the current streak: the number of consecutive finished runs that all failed, or all did
	// not fail. Counting stops at MaxInARow.
	InARow int
	Usual  time.Duration // median duration of recent successful runs; 0 if unknown
	// Expected is the duration that forecasts assume for the next run. It is Usual unless the latest runs deviate.
	Expected time.Duration
}

// RecentRun is the part of a run that a job's summary stores.
type RecentRun struct {
	ID    string
	At    int64 // scheduled time, or else claim time, in Unix ms
	Took  int64 // duration in ms; 0 until the run is finished
	State saltpeter.RunState
	// Failed reports whether the run counts as a failure of its job; see [IsJobFailure].
	Failed bool
	Class  saltpeter.RunClass

	isCatchUp bool
	isPartial bool // the run was limited to some of the job's machines
}

// MaxInARow caps Job.InARow, the length of a job's streak of failures or successes.
const MaxInARow = 100

// Job returns the summary of a job. The summary is at least as recent as the log entry with the given index.
func (x *Index) Job(ctx context.Context, name string, index uint64) (*Job, error) {
	jobs, err := x.Jobs(ctx, []string{name}, index)
	if err != nil {
		return nil, err
	}
	return jobs[0], nil
}

// Jobs is like Job for several jobs. The summaries are in the order of names.
func (x *Index) Jobs(ctx context.Context, names []string, index uint64) ([]*Job, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	view, err := x.discardStaleSummaries(ctx, index)
	if err != nil {
		return nil, err
	}
	out := make([]*Job, len(names))
	for i, name := range names {
		job := x.jobs[name]
		if job == nil {
			job = summarizeJob(view, name)
			x.jobs[name] = job
		}
		out[i] = job
	}
	return out, nil
}
