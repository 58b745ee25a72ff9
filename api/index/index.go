// Package index keeps summaries of the replicated state for people: how a job has been doing, how many starts each minute had, how
// the machines are. Every node derives them for itself; they are in no snapshot and nothing is decided on them.
//
// It owns no goroutine. Who applies the log only notes which runs have changed (Touched); who reads brings the summaries up to date
// first, at a cost that grows with what has changed since the last reader and not with jobs, history or machines.
package index

import (
	"context"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

// View is what the index reads of the replicated state.
type View interface {
	Index() uint64
	Run(num uint64) (*saltpeter.Run, bool)
	Runs(before uint64, yield func(*saltpeter.Run) bool)
	RunsOfJob(job string, before uint64, yield func(*saltpeter.Run) bool)
	Outcomes(run uint64, yield func(target uint32, machine string, state saltpeter.TargetState) bool)
	TargetsOf(run uint64, from uint32, yield func(saltpeter.Target) bool)
}

// Index holds the summaries of one node.
type Index struct {
	touched *Touched
	view    func(context.Context) (View, error) // the present state

	mu      sync.Mutex // guards what follows; held while summaries are made
	jobs    map[string]*Job
	minutes minutes
	seen    uint64  // index of the view of the last sync, where nobody notes changes
	moved   changed // since the fleet was brought up to date

	fleetMu sync.Mutex // guards what follows; taken before mu
	fleet   map[string]*Machine
	unread  uint64 // the runs below this number are not in fleet yet; 0 = all are
}

// changed is what has changed: runs, or everything.
type changed struct {
	runs map[uint64]struct{}
	all  bool
}

// New gives an index over the state that view reads. Without touched, every new state counts as changed everywhere.
func New(touched *Touched, view func(context.Context) (View, error)) *Index {
	return &Index{touched: touched, view: view, jobs: map[string]*Job{}, moved: changed{all: true}}
}

// sync forgets the summaries that are out of date, and gives the state of which new ones are to be made: at least as new as the entry
// with the given index. x.mu must be held.
func (x *Index) sync(ctx context.Context, index uint64) (View, error) {
	if x.touched == nil {
		v, err := x.view(ctx)
		if err == nil && v.Index() != x.seen {
			x.seen = v.Index()
			x.forget()
		}
		return v, err
	}
	runs, all := x.touched.take(index)
	v, err := x.view(ctx) // after the changes were taken: what comes in between is only looked at twice
	if all || err != nil {
		x.forget()
	}
	if err != nil {
		return nil, err
	}
	for num := range runs {
		r, ok := v.Run(num)
		if !ok {
			continue
		}
		delete(x.jobs, r.Job)
		x.minutes.change(r)
		x.moved.add(num)
	}
	return v, nil
}

// forget forgets all summaries.
func (x *Index) forget() {
	clear(x.jobs)
	x.minutes = minutes{}
	x.moved = changed{all: true}
}

func (c *changed) add(num uint64) {
	if c.all {
		return
	}
	if c.runs == nil {
		c.runs = map[uint64]struct{}{}
	}
	if c.runs[num] = struct{}{}; len(c.runs) > maxTouched {
		*c = changed{all: true}
	}
}

// keepRecent is how many runs of a job, or on a machine, its summary looks back.
const keepRecent = 20

// Job is how a job has been doing lately.
type Job struct {
	Recent []Start // the last runs, oldest first
	// InARow counts the finished runs that ended like the last one, which is ok or not. It stops at MaxInARow.
	InARow int
	Usual  time.Duration // that it takes when it is ok; 0 = not known
}

// Start is the part of a run that a job's summary keeps.
type Start struct {
	ID    string
	At    int64 // ms: when it was due, or else claimed
	Took  int64 // ms; 0 until it is finished
	State saltpeter.RunState
}

// MaxInARow is how far back the runs in a row are counted.
const MaxInARow = 100

// Job gives the summary of a job, as of the entry with the given index or newer.
func (x *Index) Job(ctx context.Context, name string, index uint64) (*Job, error) {
	jobs, err := x.Jobs(ctx, []string{name}, index)
	if err != nil {
		return nil, err
	}
	return jobs[0], nil
}

// Jobs is Job for many.
func (x *Index) Jobs(ctx context.Context, names []string, index uint64) ([]*Job, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	v, err := x.sync(ctx, index)
	if err != nil {
		return nil, err
	}
	out := make([]*Job, len(names))
	for i, name := range names {
		j := x.jobs[name]
		if j == nil {
			j = summarize(v, name)
			x.jobs[name] = j
		}
		out[i] = j
	}
	return out, nil
}
