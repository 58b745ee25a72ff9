package rig

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/app"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// claimRecorder records the claim commands that this node proposed, with their times. It keeps the commands encoded
// until drain is called, so that recording does not slow down the measurement.
type claimRecorder struct {
	mu      sync.Mutex
	records []claimRecord
}

type claimRecord struct {
	cmd                     []byte
	proposedAt, committedAt time.Time
	results                 []model.ClaimResult
}

// recordingProposer records the timing of claim commands. When Propose returns a result, the command has been committed
// and applied.
type recordingProposer struct {
	app.Proposer
	recorder    *claimRecorder
	assumedLost *atomic.Int64
}

func (p *recordingProposer) countAssumedLost(encoded []byte) {
	_, cmd, _ := fsm.Decode(encoded) // this process has encoded it
	for _, end := range cmd.(*fsm.EndTargets).Ends {
		if end.State == model.Lost {
			p.assumedLost.Add(1)
		}
	}
}

func (p *recordingProposer) Propose(
	ctx context.Context, priority cluster.Priority, cmd []byte,
) (cluster.ProposalResult, error) {
	if len(cmd) > 0 && fsm.Code(cmd[0]) == fsm.CodeEndTargets {
		p.countAssumedLost(cmd)
	}
	if len(cmd) == 0 || fsm.Code(cmd[0]) != fsm.CodeClaimRuns {
		return p.Proposer.Propose(ctx, priority, cmd)
	}
	start := time.Now()
	res, err := p.Proposer.Propose(ctx, priority, cmd)
	if got, ok := res.Value.(fsm.ClaimRunsResult); err == nil && ok {
		p.recorder.mu.Lock()
		p.recorder.records = append(p.recorder.records, claimRecord{cmd, start, time.Now(), got.Results})
		p.recorder.mu.Unlock()
	}
	return res, err
}

// ClaimStats describes the claims (requests to create the run for a scheduled time) that a node has committed. It
// covers the period since the parent process last fetched these statistics.
type ClaimStats struct {
	Runs, Skips, Others int
	// For each claimed run, these are the times from its tick until its claim was committed, and until its claim was
	// proposed.
	CommitDelays   []time.Duration `json:"Late"`
	ProposalDelays []time.Duration `json:"Early"`
	Commands       []ClaimCommand
}

// ClaimCommand describes one replicated command that claims runs. Size is in bytes. Proposed and Committed are measured
// from the scheduled time of the command's first claim.
type ClaimCommand struct {
	Size      int
	Proposed  time.Duration `json:"Began"`
	Committed time.Duration `json:"Done"`
}

// drain returns statistics for the recorded claims and resets the recorder.
func (r *claimRecorder) drain() (any, error) {
	r.mu.Lock()
	records := r.records
	r.records = nil
	r.mu.Unlock()
	var stats ClaimStats
	for _, record := range records {
		_, cmd, err := fsm.Decode(record.cmd)
		if err != nil {
			return nil, err
		}
		claims := cmd.(*fsm.ClaimRuns).Claims
		if len(claims) != len(record.results) {
			return nil, fmt.Errorf("%d claims have %d results", len(claims), len(record.results))
		}
		if len(claims) == 0 {
			continue
		}
		tick := time.Unix(claims[0].Tick, 0)
		stats.Commands = append(stats.Commands, ClaimCommand{
			len(record.cmd), record.proposedAt.Sub(tick), record.committedAt.Sub(tick),
		})
		for i, result := range record.results {
			stats.countOutcome(result.Outcome)
			if result.Outcome == model.ClaimRun {
				stats.CommitDelays = append(stats.CommitDelays, record.committedAt.Sub(time.Unix(claims[i].Tick, 0)))
				stats.ProposalDelays = append(stats.ProposalDelays, record.proposedAt.Sub(time.Unix(claims[i].Tick, 0)))
			}
		}
	}
	return stats, nil
}

func (c *ClaimStats) countOutcome(o model.ClaimOutcome) {
	switch o {
	case model.ClaimRun:
		c.Runs++
	case model.ClaimSkipped:
		c.Skips++
	default:
		c.Others++
	}
}

// logCounter counts the bytes and entries that are stored in the Raft log.
type logCounter struct{ bytes, entries atomic.Int64 }

type countingLogStore struct {
	raft.LogStore
	counter *logCounter
}

func (l *countingLogStore) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

func (l *countingLogStore) StoreLogs(entries []*raft.Log) error {
	for _, e := range entries {
		l.counter.bytes.Add(int64(len(e.Data)))
	}
	l.counter.entries.Add(int64(len(entries)))
	return l.LogStore.StoreLogs(entries)
}

// SnapshotStats describes one Raft snapshot: how long it blocked applying entries, and how long it took to write.
type SnapshotStats struct {
	Pause, Write time.Duration
	Bytes        int64
	Targets      int // targets in the replicated state at that time
}

type snapshotRecorder struct {
	mu        sync.Mutex
	snapshots []SnapshotStats
}

func (r *snapshotRecorder) list() []SnapshotStats {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]SnapshotStats(nil), r.snapshots...)
}

// recordingFSM wraps the state machine and records statistics for its snapshots.
type recordingFSM struct {
	*fsm.Store
	recorder *snapshotRecorder
}

func (m *recordingFSM) Snapshot() (raft.FSMSnapshot, error) {
	start := time.Now()
	s, err := m.Store.Snapshot()
	pause := time.Since(start)
	if err != nil {
		return nil, err
	}
	return &recordingSnapshot{s, SnapshotStats{Pause: pause, Targets: m.View().TargetCount()}, m.recorder}, nil
}

type recordingSnapshot struct {
	raft.FSMSnapshot
	stats    SnapshotStats
	recorder *snapshotRecorder
}

func (s *recordingSnapshot) Persist(sink raft.SnapshotSink) error {
	start := time.Now()
	counting := &countingSink{SnapshotSink: sink}
	err := s.FSMSnapshot.Persist(counting)
	s.stats.Write = time.Since(start)
	s.stats.Bytes = counting.written
	s.recorder.mu.Lock()
	s.recorder.snapshots = append(s.recorder.snapshots, s.stats)
	s.recorder.mu.Unlock()
	return err
}

type countingSink struct {
	raft.SnapshotSink
	written int64
}

func (s *countingSink) Write(p []byte) (int, error) {
	n, err := s.SnapshotSink.Write(p)
	s.written += int64(n)
	return n, err
}
