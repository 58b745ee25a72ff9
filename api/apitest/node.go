// Package apitest provides [Node], an in-memory fake node for testing the API server, its client and spctl. The fake
// holds enough of the replicated state to be read and changed, and needs no Raft, files or real clock. Tests set up its
// state with the methods that are not part of server.Node.
//
// The package starts no goroutines. All methods are safe for concurrent use.
package apitest

import (
	"context"
	"io"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// fixedNow is the time that every Node's clock returns.
var fixedNow = time.Date(2026, 11, 23, 7, 5, 0, 0, time.UTC)

// Node is an in-memory fake that implements server.Node.
type Node struct {
	mu          sync.Mutex
	state       fakeState
	changed     chan struct{}
	status      summary.NodeStatus
	injectedErr error // returned by consistent reads and by all writes
	runIDByKey  map[string]string
	actors      []saltpeter.Actor
}

// fakeState is the fake node's replicated state.
type fakeState struct {
	index    uint64
	settings saltpeter.Settings
	revision saltpeter.Revision
	history  []saltpeter.PastRevision
	jobs     map[string]saltpeter.JobStatus
	runs     []*saltpeter.Run // indexed by run number minus 1
	targets  map[uint64][]saltpeter.Target
	outputs  map[saltpeter.TargetRef]*storedOutput
	skips    map[string][]saltpeter.Skip
	windows  []saltpeter.Window

	planned    map[string]saltpeter.PlannedStart // keyed by ID
	plansByKey map[string]saltpeter.PlannedStart // as they were planned, keyed by idempotency key
	awaited    map[string]awaitedMachines        // keyed by job

	resources   []saltpeter.ResourceUse
	waitReasons map[uint64]string // keyed by run number

	readers      []saltpeter.FeedReader
	alerts       []saltpeter.JobAlert
	alertEvents  []saltpeter.Event
	droppedEarly uint64
	events       []saltpeter.Event // indexed by event number minus 1
	firstEvent   uint64            // events with lower numbers count as dropped
	epoch        uint64
	tokens       []saltpeter.Token
}

type storedOutput struct {
	data []byte
	gaps []saltpeter.OutputGap
}

// New returns the leader of a single-node cluster that has no jobs and requires no authentication.
func New() *Node {
	settings := saltpeter.DefaultSettings()
	settings.Auth = "none"
	settings.Launcher = saltpeter.LauncherLocal
	n := &Node{
		changed: make(chan struct{}), runIDByKey: map[string]string{},
		state: fakeState{
			index:    1,
			epoch:    1,
			settings: settings,
			jobs:     map[string]saltpeter.JobStatus{},
			targets:  map[uint64][]saltpeter.Target{},
			outputs:  map[saltpeter.TargetRef]*storedOutput{},
			skips:    map[string][]saltpeter.Skip{},
			revision: saltpeter.Revision{
				Number: 7, Millis: fixedNow.Add(-2 * time.Hour).UnixMilli(), Actor: "sp-1", FilesDigest: "9f2c",
			},
			planned:    map[string]saltpeter.PlannedStart{},
			plansByKey: map[string]saltpeter.PlannedStart{},
			awaited:    map[string]awaitedMachines{},
		},
		status: summary.NodeStatus{
			Name: "sp-1", ID: "11111111-2222-3333-4444-555555555555", Version: "0.1.0", Role: "leader", Leader: "sp-1",
			Term: 3, Commit: 1, Applied: 1, Started: fixedNow.Add(-26 * time.Hour),
			Members: []api.Member{
				{
					Name:    "sp-1",
					ID:      "11111111-2222-3333-4444-555555555555",
					Address: "127.0.0.1:8890",
					Voter:   true,
					Leader:  true,
					Version: "0.1.0",
				},
			},
		},
	}
	return n
}

// Now returns the node's fixed time.
func (n *Node) Now() time.Time { return fixedNow }

// updateState applies f to the replicated state, advances the index, and wakes the goroutines that wait for a change.
func (n *Node) updateState(f func(*fakeState)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f(&n.state)
	n.state.index++
	close(n.changed)
	n.changed = make(chan struct{})
}

// Configure applies f to the active settings.
func (n *Node) Configure(f func(*saltpeter.Settings)) {
	n.updateState(func(state *fakeState) { f(&state.settings) })
}

// ClearConfig removes the configuration, so that the node looks as if it had just started.
func (n *Node) ClearConfig() {
	n.updateState(func(state *fakeState) {
		state.settings = saltpeter.DefaultSettings()
		state.revision = saltpeter.Revision{}
	})
}

// SetStatus applies f to the status that the node reports.
func (n *Node) SetStatus(f func(*summary.NodeStatus)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f(&n.status)
}

// InjectError makes consistent reads and all writes fail with err. A nil err restores normal operation.
func (n *Node) InjectError(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.injectedErr = err
}

// Actors returns the actor of each write so far, in order.
func (n *Node) Actors() []saltpeter.Actor {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.actors)
}

// AddJob adds an hourly job. If f is not nil, it can modify the job before it is added.
func (n *Node) AddJob(name string, f func(*saltpeter.JobStatus)) {
	job := &saltpeter.Job{
		Name:         name,
		Group:        "main",
		Command:      "true",
		Targets:      []string{"*"},
		TargetType:   "glob",
		UseWrapper:   true,
		Schedule:     saltpeter.Schedule{Sec: "0", Min: "0", Hour: "*", Dom: "*", Mon: "*", Dow: "*", Year: "*"},
		KillGrace:    10 * time.Second,
		MisfireGrace: time.Minute,
		OutputLimit:  1 << 20,
		Start:        saltpeter.StartClaim,
		Source:       "main.yaml:1",
	}
	status := saltpeter.JobStatus{Job: job, Digest: saltpeter.DigestOf([]byte(name)), Revision: 7}
	if f != nil {
		f(&status)
	}
	n.updateState(func(state *fakeState) { state.jobs[name] = status })
}

// AddSkips appends skips to the job's history.
func (n *Node) AddSkips(job string, skips ...saltpeter.Skip) {
	n.updateState(func(state *fakeState) { state.skips[job] = append(state.skips[job], skips...) })
}

// AddWindow adds a maintenance window or pause directly, as the configuration files would.
func (n *Node) AddWindow(w saltpeter.Window) {
	n.updateState(func(state *fakeState) { state.windows = append(state.windows, w) })
}

// SetReaders sets the delivery progress that the node reports for each consumer of the change feed.
func (n *Node) SetReaders(readers ...saltpeter.FeedReader) {
	n.updateState(func(state *fakeState) { state.readers = readers })
}

// SetAlerts sets the open alerts, and the recent events that users are notified about.
func (n *Node) SetAlerts(alerts []saltpeter.JobAlert, events ...saltpeter.Event) {
	n.updateState(func(state *fakeState) {
		state.alerts = alerts
		state.alertEvents = events
	})
}

// AddRun adds a run of the job that was scheduled for the given time. Its machines start in the waiting state.
func (n *Node) AddRun(job string, tick time.Time, machines ...string) *saltpeter.Run {
	var run *saltpeter.Run
	n.updateState(func(state *fakeState) {
		run = state.createRun(job, tick.Unix())
		run.Tick = tick.Unix()
		run.Actor = "schedule"
		run.Origin = "node sp-1"
		run.Cause = "tick"
		run.ClaimedMillis = tick.UnixMilli() + 3
		state.addTargets(run, machines)
	})
	return run
}

func (s *fakeState) createRun(job string, unixSeconds int64) *saltpeter.Run {
	run := &saltpeter.Run{
		Num: uint64(len(s.runs) + 1), ID: job + "_" + strconv.FormatInt(unixSeconds, 10), Job: job, Term: 3,
		Digest: s.jobs[job].Digest, Group: "main",
	}
	s.runs = append(s.runs, run)
	return run
}

func (s *fakeState) addTargets(run *saltpeter.Run, machines []string) {
	for i, m := range machines {
		ref := saltpeter.TargetRef{Run: run.Num, Target: uint32(i)}
		s.targets[run.Num] = append(s.targets[run.Num], saltpeter.Target{Ref: ref, Machine: m})
		s.outputs[ref] = &storedOutput{}
	}
	if len(machines) > 0 {
		run.State = saltpeter.RunRunning
		run.Counts[saltpeter.Waiting] = uint32(len(machines))
	}
}

// AddTargets adds machines to the existing run with the given number.
func (n *Node) AddTargets(num uint64, machines ...string) {
	n.updateRun(num, func(state *fakeState, run *saltpeter.Run) { state.addTargets(run, machines) })
}

// updateRun applies f to a copy of the run and its targets, so that existing views don't change.
func (n *Node) updateRun(num uint64, f func(*fakeState, *saltpeter.Run)) {
	n.updateState(func(state *fakeState) {
		run := *state.runs[num-1]
		state.runs = slices.Clone(state.runs)
		state.runs[num-1] = &run
		state.targets[num] = slices.Clone(state.targets[num])
		f(state, &run)
	})
}

// UpdateTarget applies f to one machine's state in a run, and then recomputes the run's counts and state. num is the
// run's number, and index is the machine's position in the run.
func (n *Node) UpdateTarget(num uint64, index int, f func(*saltpeter.Target)) {
	n.updateRun(num, func(state *fakeState, run *saltpeter.Run) {
		f(&state.targets[num][index])
		run.Counts = saltpeter.Counts{}
		for _, t := range state.targets[num] {
			run.Counts[t.State]++
			if t.StartedMillis != 0 && run.StartedMillis == 0 {
				run.StartedMillis = t.StartedMillis
			}
		}
		if run.Counts.Unfinished() > 0 {
			return
		}
		run.State = saltpeter.RunFailed
		for _, t := range state.targets[num] {
			run.EndedMillis = max(run.EndedMillis, t.EndedMillis)
		}
		if int(run.Counts[saltpeter.OK]) == run.Counts.Counted() {
			run.State = saltpeter.RunOK
		}
		if run.KilledBy != "" {
			run.State = saltpeter.RunKilled
		}
	})
}

// UpdateRun applies f to the run with number num.
func (n *Node) UpdateRun(num uint64, f func(*saltpeter.Run)) {
	n.updateRun(num, func(_ *fakeState, run *saltpeter.Run) { f(run) })
}

// EndRun finishes a run that has no machines, with the given state and text.
func (n *Node) EndRun(num uint64, state saltpeter.RunState, text string) {
	n.updateRun(num, func(_ *fakeState, run *saltpeter.Run) {
		run.State = state
		run.Text = text
		run.EndedMillis = fixedNow.UnixMilli()
	})
}

// AppendOutput appends data to the output of one machine in a run. num is the run's number, and index is the machine's
// position in the run.
func (n *Node) AppendOutput(num uint64, index int, data []byte) {
	n.UpdateTarget(num, index, func(t *saltpeter.Target) { t.Stored += uint64(len(data)) })
	n.updateState(func(state *fakeState) {
		out := state.outputs[saltpeter.TargetRef{Run: num, Target: uint32(index)}]
		out.data = append(out.data, data...)
	})
}

// AddOutputGap records that the given number of bytes are missing at the current end of one machine's output. num is
// the run's number, and index is the machine's position in the run.
func (n *Node) AddOutputGap(num uint64, index int, bytes uint64) {
	n.UpdateTarget(num, index, func(t *saltpeter.Target) { t.LeftOut += bytes })
	n.updateState(func(state *fakeState) {
		out := state.outputs[saltpeter.TargetRef{Run: num, Target: uint32(index)}]
		out.gaps = append(out.gaps, saltpeter.OutputGap{Offset: int64(len(out.data)), Bytes: bytes})
	})
}

// DropOutput deletes the output of run number num. By default, the output appears to have been deleted by the retention
// limits. If notRestored is true, it appears to have been missing from a restored backup.
func (n *Node) DropOutput(num uint64, notRestored bool) {
	var machines int
	n.UpdateRun(num, func(r *saltpeter.Run) {
		r.OutputDropped = true
		r.OutputNotRestored = notRestored
		machines = r.Counts.Total()
	})
	for index := range machines {
		gap := saltpeter.OutputGap{Dropped: true, NotRestored: notRestored}
		n.UpdateTarget(num, index, func(t *saltpeter.Target) {
			t.LeftOut += t.Stored
			t.Stored = 0
			gap.Bytes = t.LeftOut
		})
		n.updateState(func(state *fakeState) {
			out := state.outputs[saltpeter.TargetRef{Run: num, Target: uint32(index)}]
			out.data, out.gaps = nil, nil
			if gap.Bytes > 0 {
				out.gaps = []saltpeter.OutputGap{gap}
			}
		})
	}
}

// AddEvents appends events to the change feed and assigns their numbers.
func (n *Node) AddEvents(events ...saltpeter.Event) {
	n.updateState(func(state *fakeState) {
		for _, e := range events {
			e.Seq = uint64(len(state.events)) + 1
			state.events = append(state.events, e)
		}
	})
}

// DropEvents deletes the events with numbers below first.
func (n *Node) DropEvents(first uint64) {
	n.updateState(func(state *fakeState) { state.firstEvent = first })
}

// BeginEpoch starts a new event history (epoch) with an empty change feed, as a restore from backup does.
func (n *Node) BeginEpoch() {
	n.updateState(func(state *fakeState) {
		state.epoch++
		state.events = nil
		state.firstEvent = 0
	})
}

// Events implements server.Node.
func (n *Node) Events() summary.Feed { return fakeFeed{n} }

type fakeFeed struct{ node *Node }

func (f fakeFeed) Bounds() (first, next uint64) {
	f.node.mu.Lock()
	defer f.node.mu.Unlock()
	return max(f.node.state.firstEvent, 1), uint64(len(f.node.state.events)) + 1
}

func (f fakeFeed) Events(from uint64, yield func(saltpeter.Event) bool) error {
	f.node.mu.Lock()
	events := f.node.state.events
	first := max(from, f.node.state.firstEvent, 1)
	f.node.mu.Unlock()
	for _, e := range events {
		if e.Seq >= first && !yield(e) {
			break
		}
	}
	return nil
}

func (f fakeFeed) Moved() <-chan struct{} { return f.node.Changed() }

// Contact implements server.Node.
func (n *Node) Contact() summary.LeaderContact {
	n.mu.Lock()
	defer n.mu.Unlock()
	return summary.LeaderContact{
		Name:    n.status.Name,
		Leader:  n.status.Leader,
		Age:     40 * time.Millisecond,
		Known:   true,
		Working: n.status.Forming == "",
	}
}

// Changed implements server.Node.
func (n *Node) Changed() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.changed
}

// Status implements server.Node.
func (n *Node) Status(context.Context) summary.NodeStatus {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.status
}

// Source implements server.Node.
func (n *Node) Source(job string, _ saltpeter.Digest) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state.jobs[job].Job.Source
}

// Output implements server.Node.
func (n *Node) Output(_ context.Context, ref saltpeter.TargetRef) (summary.Output, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.state.outputs[ref] == nil {
		return nil, saltpeter.Errorf(saltpeter.CodeNotFound, "no output of run %d, target %d", ref.Run, ref.Target)
	}
	return &outputReader{n, ref}, nil
}

type outputReader struct {
	node *Node
	ref  saltpeter.TargetRef
}

func (r *outputReader) ReadAt(p []byte, off int64) (int, error) {
	r.node.mu.Lock()
	defer r.node.mu.Unlock()
	data := r.node.state.outputs[r.ref].data
	if off >= int64(len(data)) {
		return 0, io.EOF
	}
	n := copy(p, data[off:])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (r *outputReader) Size() int64 {
	r.node.mu.Lock()
	defer r.node.mu.Unlock()
	return int64(len(r.node.state.outputs[r.ref].data))
}

func (r *outputReader) Gaps() []saltpeter.OutputGap {
	r.node.mu.Lock()
	defer r.node.mu.Unlock()
	return slices.Clone(r.node.state.outputs[r.ref].gaps)
}

func (r *outputReader) Final() bool {
	r.node.mu.Lock()
	defer r.node.mu.Unlock()
	t := r.node.state.targets[r.ref.Run][r.ref.Target]
	return t.State.Final() && !t.Back
}

func (r *outputReader) More() <-chan struct{} { return r.node.Changed() }
