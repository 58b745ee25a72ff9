package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// A cluster that has lost the majority of its voters for good can't commit anything, not even a membership change. To
// recover, an operator stops one surviving node. Recover then appends a Raft configuration to that node's log, in which
// the node is the only member. On its next start, the node elects itself.

// recoveryTermIncrement is how much Recover increases the Raft term. The jump is large so that the new term is
// certainly higher than any term that the lost nodes have reached.
const recoveryTermIncrement = 1 << 20

// ErrNothingToRecover means that a data directory contains no Raft state.
var ErrNothingToRecover = errors.New("there is no raft state")

// DataDirInfo describes a cluster that has lost its majority: its members and the end of its Raft log. The information
// comes from the data directory of one stopped node.
type DataDirInfo struct {
	Members      []Member // from the latest configuration in the log, committed or not
	LastIndex    uint64
	LastTerm     uint64
	LastTime     time.Time // when the last entry was written; zero if unknown
	IsOnlyMember bool      // whether this node is already the only member
	// DamageErr is the reason why the node can't start, if its files are damaged. The log then ends before the damage.
	DamageErr error

	snapshotIndex uint64 // the last entry that the newest snapshot includes
}

// CheckErasable returns an error unless index is 0, or the commands from that entry on can be erased.
func (l DataDirInfo) CheckErasable(index uint64) error {
	if index != 0 && (index <= l.snapshotIndex || (index > l.LastIndex && l.DamageErr == nil)) {
		return fmt.Errorf("entry %d is not among entries %d to %d, which follow this node's last snapshot",
			index, l.snapshotIndex+1, l.LastIndex)
	}
	return nil
}

// InspectDataDir reads the data directory of a stopped node. The error wraps ErrStore if a node is running on the
// directory, and ErrNothingToRecover if the directory has no Raft state.
func InspectDataDir(dir, id string) (DataDirInfo, error) {
	stores, err := openStoppedNodeStores(dir)
	if err != nil {
		return DataDirInfo{}, err
	}
	info, _, err := stores.readMembersAndLogEnd(id)
	return info, errors.Join(err, stores.close())
}

// FindMemberWithLeader asks the other members of a stopped node, and returns the answer of one that is in contact with
// a leader, or that completes a majority which can elect one. It uses only ID, ClusterID, Dial and TLS of cfg.
func FindMemberWithLeader(ctx context.Context, cfg Config, members []Member) (resp JoinResponse, found bool) {
	port := &peerPortMux{
		selfID: cfg.ID, clusterID: cfg.ClusterID, dial: cfg.Dial, tls: cfg.TLS, timings: Timings{}.withDefaults(),
		conns: map[*trackedConn]bool{},
	}
	// The log's end is given so that no member takes the sender for an outdated copy, or for a second cluster.
	query := JoinRequest{ID: cfg.ID, Addr: cfg.ID, ClusterID: cfg.ClusterID, LastIndex: math.MaxUint64, IsQuery: true}
	voters := len(slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return !m.Voter }))
	var running atomic.Int32
	return firstSuccessfulResponse(ctx, members, func(ctx context.Context, m Member) (resp JoinResponse, ok bool) {
		if m.ID != cfg.ID {
			resp, _ = port.sendJoinRequest(ctx, anyNodeID, m.Addr, query) // a lost member doesn't answer
		}
		completesMajority := m.Voter && resp.ID == m.ID && 2*int(running.Add(1)) > voters
		return resp, resp.Leader != "" || completesMajority
	})
}

// Recover makes a stopped node the only member of its cluster. When the node starts, it commits all entries in its log.
// Entries that only the other nodes had are lost.
//
// Recover appends a single log entry, so a crash leaves either the old state or the new one. Calling Recover again has
// no effect.
func Recover(dir, id string) (DataDirInfo, error) { return RecoverBefore(dir, id, 0) }

// RecoverBefore is like Recover, but also erases the commands from the entry with the given index on, in the same
// write. Use it if the state machine can't apply that entry. The index 0 erases nothing.
func RecoverBefore(dir, id string, index uint64) (DataDirInfo, error) {
	stores, err := openStoppedNodeStores(dir)
	if err != nil {
		return DataDirInfo{}, err
	}
	info, self, err := stores.readMembersAndLogEnd(id)
	if err == nil {
		err = info.CheckErasable(index)
	}
	if err == nil && (!info.IsOnlyMember || index != 0 || info.DamageErr != nil) {
		err = stores.makeSoleVoter(info, self, index)
	}
	if err == nil && info.DamageErr != nil {
		err = stores.replaceDamagedLog(dir)
	}
	if err == nil {
		err = os.RemoveAll(filepath.Join(dir, contradictedFileName))
	}
	return info, errors.Join(err, stores.close())
}

// stoppedNodeStores holds the log and snapshots of a stopped node, opened by InspectDataDir or Recover.
type stoppedNodeStores struct {
	disk      io.Closer
	store     *checksumStore
	snapshots *gaplessSnapshotStore

	// If there is damage, the log is a copy in tempDir (see salvage).
	damage  error
	tempDir string
}

func (stores *stoppedNodeStores) close() error {
	return errors.Join(stores.disk.Close(), os.RemoveAll(stores.tempDir))
}

// newOfflineStore wraps the database of a stopped node, which is both Raft's log store and its stable store.
func newOfflineStore(disk *raftboltdb.BoltStore) *checksumStore {
	onFailure := func(error) {} // there is no running node to stop
	return newChecksumStore(disk, disk, onFailure)
}

func openStoppedNodeStores(dir string) (*stoppedNodeStores, error) {
	// Every node that has started has this directory.
	if _, err := os.Stat(filepath.Join(dir, "snapshots")); errors.Is(err, fs.ErrNotExist) && !HasLog(dir) {
		return nil, fmt.Errorf("%w in %s", ErrNothingToRecover, dir)
	}
	stores, err := openIntactStores(dir)
	if IsDamage(err) {
		return salvage(dir, err)
	}
	return stores, err
}

// HasLog reports whether a node has ever opened dir as its Config.Dir, and its log file still exists.
func HasLog(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, raftLogFileName))
	return !errors.Is(err, fs.ErrNotExist)
}

func openIntactStores(dir string) (*stoppedNodeStores, error) {
	if !HasLog(dir) {
		return nil, fmt.Errorf("%w: %s is gone", ErrStore, filepath.Join(dir, raftLogFileName))
	}
	disk, err := openBoltStore(dir)
	if err != nil {
		return nil, err
	}
	stores := &stoppedNodeStores{disk: disk, store: newOfflineStore(disk)}
	if err := stores.openVerifiedSnapshots(dir); err != nil {
		return nil, errors.Join(err, disk.Close())
	}
	return stores, nil
}

// openVerifiedSnapshots opens the snapshot store, and runs the same checks as a node does at startup. The snapshots and
// the Raft log must be intact, and together they must cover all entries.
func (stores *stoppedNodeStores) openVerifiedSnapshots(dir string) (err error) {
	discardLog := newRaftLogger(slog.New(slog.DiscardHandler))
	if stores.snapshots, err = openSnapshots(dir, discardLog); err != nil {
		return err
	}
	// This also sets the snapshot store's firstLogIndex and lastLogIndex.
	if err := stores.snapshots.verifyLogAndLoadRange(stores.store); err != nil {
		return err
	}
	if stores.snapshots.isEmpty() {
		return fmt.Errorf("%w: %s is empty", ErrStore, filepath.Join(dir, raftLogFileName))
	}
	return stores.snapshots.verify()
}

// readMembersAndLogEnd reads a stopped node's stores. It returns the cluster's members, and the index and term of the
// last log entry. The id argument is the node's own ID, and self is that node's entry in the latest Raft configuration.
func (stores *stoppedNodeStores) readMembersAndLogEnd(id string) (info DataDirInfo, self raft.Server, err error) {
	// Start from the newest usable snapshot, if there is one.
	usable, err := stores.snapshots.List()
	if err != nil {
		return info, self, fmt.Errorf("%w: list snapshots: %w", ErrStore, err)
	}
	info.DamageErr = stores.damage
	// If nothing is left, the node continues alone with an empty state. Its ID serves as a placeholder for its address.
	conf := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(id), Address: raft.ServerAddress(id)}}}
	if len(usable) > 0 {
		info.LastIndex = usable[0].Index
		info.LastTerm = usable[0].Term
		info.snapshotIndex = usable[0].Index
		if key := snapshotKey(usable[0].ID); key != nil {
			info.LastTime = time.UnixMilli(int64(key[2]))
		}
		conf = usable[0].Configuration
	}

	// Read the log entries that follow the snapshot. They may contain a newer configuration.
	firstIndex := max(stores.snapshots.firstLogIndex, info.LastIndex+1)
	for index := firstIndex; index <= stores.snapshots.lastLogIndex; index++ {
		var log raft.Log
		if err := stores.store.readLog(index, &log); err != nil {
			return info, self, err
		}
		info.LastIndex = log.Index
		info.LastTerm = log.Term
		info.LastTime = log.AppendedAt
		if log.Type == raft.LogConfiguration {
			conf = raft.DecodeConfiguration(log.Data)
		}
	}

	for _, s := range conf.Servers {
		m := Member{
			ID:    string(s.ID),
			Addr:  string(s.Address),
			Voter: s.Suffrage == raft.Voter,
			Self:  string(s.ID) == id,
		}
		info.Members = append(info.Members, m)
		if m.Self {
			self = s
		}
	}
	if self.ID == "" {
		return info, self, fmt.Errorf("%w: node %s is not in the configuration of its own log", ErrStore, id)
	}
	info.IsOnlyMember = len(info.Members) == 1 && info.Members[0].Voter
	return info, self, nil
}

// makeSoleVoter increases the term, and then appends a Raft configuration in which this node is the only member.
// Unless eraseFrom is 0, it also replaces the commands from that entry on with entries that do nothing.
func (stores *stoppedNodeStores) makeSoleVoter(info DataDirInfo, self raft.Server, eraseFrom uint64) error {
	var entries []*raft.Log
	for index := eraseFrom; eraseFrom != 0 && index <= info.LastIndex; index++ {
		var log raft.Log
		if err := stores.store.readLog(index, &log); err != nil {
			return err
		}
		if log.Type == raft.LogCommand {
			entries = append(entries, &raft.Log{Index: index, Term: log.Term, Type: raft.LogNoop})
		}
	}

	term, err := stores.store.GetUint64([]byte(currentTermKey))
	if err != nil && !isNotFound(err) {
		return err
	}
	term = max(term, info.LastTerm) + recoveryTermIncrement
	self.Suffrage = raft.Voter
	conf := raft.Configuration{Servers: []raft.Server{self}}

	// The store may call runtime.Goexit when it fails, which must not end the caller's goroutine.
	return stores.store.runInOwnGoroutine(func() error {
		if err := stores.store.SetUint64([]byte(currentTermKey), term); err != nil {
			return err
		}
		return stores.store.StoreLogs(append(entries, &raft.Log{
			Index: info.LastIndex + 1, Term: term, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(conf),
		}))
	})
}
