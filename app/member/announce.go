package member

import (
	"context"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

const (
	// announceInterval is how often a node checks that its record in the replicated state is up to date.
	announceInterval = 2 * time.Second
	// announceTimeout limits one attempt to update the node's record.
	announceTimeout = 10 * time.Second
)

// NodeInfo is what a node publishes about itself in the replicated state, in addition to its name and version.
type NodeInfo struct {
	GatewayURL     string // URL at which wrappers reach the node; empty if it has no gateway
	FilesDigest    string // digest of the node's configuration files
	BaseDigest     string // digest of the configuration that was active when the node's own files last changed
	HasLocalMaster bool   // the node runs on a Salt master's host
}

// Announcer keeps this node's record in the replicated state up to date. All exported fields are required.
type Announcer struct {
	Roster   commit.NodeDirectory
	Peers    *peer.Client
	NodeInfo func() NodeInfo
	Log      *slog.Logger

	agedLogIndex atomic.Uint64 // an index that this node's log reached at least minAnnouncedIndexAge ago
}

// OwnRecord returns the record that the replicated state should have for this node.
func (a *Announcer) OwnRecord() fsm.NodeRecord {
	self := commit.LocalVersionInfo().ToNodeRecord(a.Roster.ID, a.Roster.Name)
	facts := a.NodeInfo()
	self.Gateway = facts.GatewayURL
	self.FilesDigest = facts.FilesDigest
	self.OnSaltMaster = facts.HasLocalMaster

	// A leader of the previous release refuses these fields until it knows every member's version, which this record
	// announces.
	if a.Roster.State.View().HasMinimumRules() {
		self.FilesBaseDigest = facts.BaseDigest
		self.Host, _ = os.Hostname() // without it, only the node's name identifies its host
	}

	// self.Log is the announced Raft log index. It never decreases, not even after a restart.
	self.MinLogIndex = max(a.agedLogIndex.Load(), a.Roster.Lookup(self.ID).MinLogIndex)
	return self
}

// Run keeps this node's record in the replicated state equal to [Announcer.OwnRecord], until ctx ends.
func (a *Announcer) Run(ctx context.Context) error {
	var tracker trailingAppliedIndex
	for {
		agedIndex := tracker.update(time.Now(), a.Roster.State.AppliedIndex())
		a.agedLogIndex.Store(agedIndex)

		self := a.OwnRecord()
		if a.Roster.Lookup(self.ID) != self {
			a.commitRecord(ctx, self)
		}

		if !sleep.UntilNextPoll(ctx, announceInterval) {
			return nil
		}
	}
}

// commitRecord asks the leader to store this node's record. It only logs a failure, because Run tries again.
func (a *Announcer) commitRecord(ctx context.Context, self fsm.NodeRecord) {
	callCtx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()

	by := model.Actor{Name: self.Name, Origin: "node " + self.Name}
	_, err := commit.ProposeViaLeader[fsm.Done](callCtx, a.Peers, by, &fsm.SetNode{Node: self})
	if err != nil && ctx.Err() == nil {
		a.Log.Debug("failed to update this node's record, will retry", "err", err)
	}
}

// minAnnouncedIndexAge is how old a Raft log index must be before a node announces it to the cluster.
//
// The cluster rejects a node that restarts with a log that ends before its announced index. Announcing only old indexes
// makes it possible to restore all nodes from disk backups that were taken at slightly different times.
const minAnnouncedIndexAge = time.Hour

// trailingAppliedIndex tracks a delayed copy of this node's applied Raft index. The copy is always at least
// minAnnouncedIndexAge old.
type trailingAppliedIndex struct {
	aged        uint64    // an index that is old enough to announce
	candidate   uint64    // the index that replaces aged once it is old enough too
	candidateAt time.Time // when candidate was recorded
}

// update takes the node's current applied Raft index, and returns an older index that is safe to announce. The returned
// index is at least minAnnouncedIndexAge old. The result is 0 if no index is that old yet.
func (t *trailingAppliedIndex) update(now time.Time, applied uint64) (aged uint64) {
	if now.Sub(t.candidateAt) >= minAnnouncedIndexAge {
		t.aged = t.candidate
		t.candidate = applied
		t.candidateAt = now
	}
	return t.aged
}
