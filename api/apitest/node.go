// Package apitest provides [Node], an in-memory fake node for testing the API server, its client and spctl. The fake
// holds enough of the replicated state to be read and changed, and needs no Raft, files or real clock. Tests set up its
// state with the methods that are not part of server.Node.
//
// The package starts no goroutines. All methods are safe for concurrent use.
package apitest

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// fixedNow is the time that every Node's clock returns.
var fixedNow = time.Date(2026, 11, 23, 7, 5, 0, 0, time.UTC)

// Node is a fake cluster node for tests. It implements server.Node, and keeps its state in memory.
type Node struct {
	mu          sync.Mutex
	state       fakeState
	changed     chan struct{} // closed and replaced at each change of state
	status      summary.NodeStatus
	injectedErr error             // returned by consistent reads and by all writes
	runIDByKey  map[string]string // IDs of manual runs, keyed by idempotency key
	actors      []model.Actor     // who made each write
}

// fakeState is the fake node's replicated state.
type fakeState struct {
	isNewCluster bool
	index        uint64
	settings     model.Settings
	revision     model.Revision
	history      []model.RevisionSummary
	jobs         map[string]model.JobStatus
	runs         []*model.Run // indexed by run number minus 1
	targets      map[uint64][]model.Target
	outputs      map[model.TargetRef]*storedOutput
	skips        map[string][]model.Skip
	windows      []model.Window
	markedRuns   map[string]uint64 // each job's newest failed run at the time of its last mark

	planned    map[string]model.PlannedStart // keyed by ID
	plansByKey map[string]model.PlannedStart // planned starts as first requested, keyed by idempotency key
	awaited    map[string]pendingCatchUp     // machines that may still run late, keyed by job

	resources   []model.ResourceUse
	waitReasons map[uint64]string // keyed by run number

	readers      []model.FeedReader
	alerts       []model.JobAlert
	alertEvents  []model.Event
	droppedEarly uint64        // number of runs deleted to meet the size limits
	events       []model.Event // indexed by event number minus 1
	firstEvent   uint64        // events with lower numbers count as dropped
	epoch        uint64
	tokens       []model.Token
}

// New returns the leader of a single-node cluster that has no jobs and requires no authentication. It follows the
// newest rules.
func New() *Node {
	return &Node{
		state:      initialState(),
		status:     initialStatus(),
		changed:    make(chan struct{}),
		runIDByKey: map[string]string{},
	}
}

func initialState() fakeState {
	settings := model.DefaultSettings()
	settings.Auth = "none"
	settings.Launcher = model.LauncherLocal
	return fakeState{
		index:    1,
		epoch:    1,
		settings: settings,
		revision: model.Revision{
			Number:      7,
			Millis:      fromNow(-2 * time.Hour).UnixMilli(),
			Actor:       "sp-1",
			FilesDigest: "9f2c",
		},
		jobs:       map[string]model.JobStatus{},
		targets:    map[uint64][]model.Target{},
		outputs:    map[model.TargetRef]*storedOutput{},
		skips:      map[string][]model.Skip{},
		markedRuns: map[string]uint64{},
		planned:    map[string]model.PlannedStart{},
		plansByKey: map[string]model.PlannedStart{},
		awaited:    map[string]pendingCatchUp{},
	}
}

func initialStatus() summary.NodeStatus {
	self := api.Member{
		Name:    "sp-1",
		ID:      "11111111-2222-3333-4444-555555555555",
		Address: "127.0.0.1:8890",
		Voter:   true,
		Leader:  true,
		Version: "0.1.0",
	}
	return summary.NodeStatus{
		Name:    self.Name,
		ID:      self.ID,
		Version: self.Version,
		Role:    "leader",
		Leader:  self.Name,
		Term:    3,
		Commit:  1,
		Applied: 1,
		Started: fromNow(-26 * time.Hour),
		Members: []api.Member{self},
	}
}

// Now returns the node's fixed time.
func (n *Node) Now() time.Time { return fixedNow }

// fromNow returns the fixed current time plus d.
func fromNow(d time.Duration) time.Time { return fixedNow.Add(d) }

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
func (n *Node) Configure(f func(*model.Settings)) {
	n.updateState(func(state *fakeState) { f(&state.settings) })
}

// ClearConfig removes the configuration, so that the node looks as if it had just started.
func (n *Node) ClearConfig() {
	n.updateState(func(state *fakeState) {
		state.settings = model.DefaultSettings()
		state.revision = model.Revision{}
	})
}

// SetStatus applies f to the status that the node reports.
func (n *Node) SetStatus(f func(*summary.NodeStatus)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f(&n.status)
}

// InjectError makes writes and reads fail with err. Reads that accept stale data still succeed. A nil err restores
// normal operation.
func (n *Node) InjectError(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.injectedErr = err
}

// Actors returns who made each write request so far, in order.
func (n *Node) Actors() []model.Actor {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.actors)
}

// AddJob adds an hourly job. If f is not nil, it can modify the job before it is added. The job's failures
// follow from its runs, unless f sets Problems.
func (n *Node) AddJob(name string, f func(*model.JobStatus)) {
	job := &model.Job{
		Name:         name,
		Group:        "main",
		Command:      "true",
		Targets:      []string{"*"},
		TargetType:   "glob",
		UseWrapper:   true,
		Schedule:     model.Schedule{Sec: "0", Min: "0", Hour: "*", Dom: "*", Mon: "*", Dow: "*", Year: "*"},
		KillGrace:    10 * time.Second,
		MisfireGrace: time.Minute,
		OutputLimit:  1 << 20,
		StartMode:    model.StartClaim,
		Source:       "main.yaml:1",
	}
	status := model.JobStatus{Job: job, Digest: model.DigestOf([]byte(name)), Revision: 7}
	if f != nil {
		f(&status)
	}
	n.updateState(func(state *fakeState) { state.jobs[name] = status })
}

// RemoveJob removes a job from the configuration. Its runs and planned starts stay.
func (n *Node) RemoveJob(name string) {
	n.updateState(func(state *fakeState) { delete(state.jobs, name) })
}

// AddSkips adds records of skipped starts to the job's history.
func (n *Node) AddSkips(job string, skips ...model.Skip) {
	n.updateState(func(state *fakeState) { state.skips[job] = append(state.skips[job], skips...) })
}

// SetReaders sets the destinations of the cluster's events, such as notification channels, with their delivery
// progress.
func (n *Node) SetReaders(readers ...model.FeedReader) {
	n.updateState(func(state *fakeState) { state.readers = readers })
}

// SetAlerts sets the open alerts, and the recent events that caused notifications.
func (n *Node) SetAlerts(alerts []model.JobAlert, events ...model.Event) {
	n.updateState(func(state *fakeState) {
		state.alerts = alerts
		state.alertEvents = events
	})
}

// LastLeaderContact implements server.Node. It always reports that the last contact with the leader was 40 ms ago.
func (n *Node) LastLeaderContact() summary.LeaderContact {
	n.mu.Lock()
	defer n.mu.Unlock()
	return summary.LeaderContact{
		NodeName:   n.status.Name,
		Leader:     n.status.Leader,
		Age:        40 * time.Millisecond,
		HadContact: true,
		IsMember:   n.status.NotMemberReason == "",
	}
}

// Changed implements server.Node. It returns a channel that is closed at the next change of the state.
func (n *Node) Changed() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.changed
}

// Status implements server.Node. It returns the status that tests can change with SetStatus.
func (n *Node) Status(context.Context) summary.NodeStatus {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.status
}

// JobSource implements server.Node. It returns where the job is defined, such as "main.yaml:1".
func (n *Node) JobSource(job string, _ model.Digest) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state.jobs[job].Job.Source
}

// SetNewCluster makes the node report that no run has ever left its history.
func (n *Node) SetNewCluster() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.state.isNewCluster = true
}
