package cluster

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// recoveryTermIncrement is how much Recover increases the Raft term. The lost nodes may have held further elections.
// The large jump ensures that the recovery's log entry can't have the same term as one of theirs.
const recoveryTermIncrement = 1 << 20

// ErrNothingToRecover means that a data directory contains no Raft state.
var ErrNothingToRecover = errors.New("there is no raft state")

// Lost describes a cluster that has lost its majority, as recorded in one stopped node's data directory. It holds the
// members and the position of the last Raft log entry. InspectDataDir and Recover return it.
type Lost struct {
	Members   []Member // from the latest configuration in the log, committed or not
	LastIndex uint64
	LastTerm  uint64
	Alone     bool // whether this node is already the only member
}

// InspectDataDir reads the data directory of a stopped node. The error wraps ErrStore if a node is running on the
// directory, and ErrNothingToRecover if the directory has no Raft state.
func InspectDataDir(dir, id string) (Lost, error) {
	r, err := openStoppedNodeStores(dir)
	if err != nil {
		return Lost{}, err
	}
	info, _, err := r.inspect(id)
	return info, errors.Join(err, r.disk.Close())
}

// Recover makes a stopped node the only member of its cluster. When the node starts, it commits all entries in its log.
// Entries that only the other nodes had are lost.
//
// The change is a single entry appended to the log, so a crash leaves either the old state or the new one. Calling
// Recover again has no effect.
func Recover(dir, id string) (Lost, error) {
	r, err := openStoppedNodeStores(dir)
	if err != nil {
		return Lost{}, err
	}
	info, self, err := r.inspect(id)
	if err == nil && !info.Alone {
		err = r.makeSoleVoter(info, self)
	}
	return info, errors.Join(err, r.disk.Close())
}

// stoppedNodeStores holds the log and snapshots of a stopped node, opened by InspectDataDir or Recover.
type stoppedNodeStores struct {
	disk      io.Closer
	store     *checksumStore
	snapshots *gaplessSnapshotStore
}

func openStoppedNodeStores(dir string) (*stoppedNodeStores, error) {
	if _, err := os.Stat(filepath.Join(dir, raftLogFileName)); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w in %s", ErrNothingToRecover, dir)
	}
	disk, err := openBoltStore(dir)
	if err != nil {
		return nil, err
	}
	onFailure := func(error) {} // there is no running node to stop
	r := &stoppedNodeStores{disk: disk, store: newChecksumStore(disk, disk, onFailure)}
	if err := r.openVerifiedSnapshots(dir); err != nil {
		return nil, errors.Join(err, disk.Close())
	}
	return r, nil
}

// openVerifiedSnapshots opens the snapshots, and checks them and the log for consistency as a node does at startup.
func (r *stoppedNodeStores) openVerifiedSnapshots(dir string) (err error) {
	discardLog := newRaftLogger(slog.New(slog.DiscardHandler))
	if r.snapshots, err = openSnapshots(dir, discardLog); err != nil {
		return err
	}
	if err := r.snapshots.loadLogRange(r.store); err != nil {
		return err
	}
	if r.snapshots.isEmpty() {
		return fmt.Errorf("%w in %s", ErrNothingToRecover, dir)
	}
	return r.snapshots.verify()
}

// inspect finds the end of the log and the latest Raft configuration. It also returns the configuration's entry for the
// node with the given ID.
func (r *stoppedNodeStores) inspect(id string) (info Lost, self raft.Server, err error) {
	usable, err := r.snapshots.List()
	if err != nil {
		return info, self, fmt.Errorf("%w: list snapshots: %w", ErrStore, err)
	}
	var conf raft.Configuration
	if len(usable) > 0 {
		info.LastIndex = usable[0].Index
		info.LastTerm = usable[0].Term
		conf = usable[0].Configuration
	}

	// Read the log entries that follow the snapshot. They may contain a newer configuration.
	firstIndex := max(r.snapshots.first, info.LastIndex+1)
	for index := firstIndex; index <= r.snapshots.last; index++ {
		var log raft.Log
		if err := r.store.readLog(index, &log); err != nil {
			return info, self, err
		}
		info.LastIndex = log.Index
		info.LastTerm = log.Term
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
	info.Alone = len(info.Members) == 1 && info.Members[0].Voter
	return info, self, nil
}

// makeSoleVoter increases the term, and then appends a Raft configuration in which this node is the only member.
func (r *stoppedNodeStores) makeSoleVoter(info Lost, self raft.Server) error {
	term, err := r.store.GetUint64([]byte(currentTermKey))
	if err != nil && !isNotFound(err) {
		return err
	}
	term = max(term, info.LastTerm) + recoveryTermIncrement
	self.Suffrage = raft.Voter
	conf := raft.Configuration{Servers: []raft.Server{self}}
	return r.store.runInOwnGoroutine(func() error {
		if err := r.store.SetUint64([]byte(currentTermKey), term); err != nil {
			return err
		}
		return r.store.StoreLog(&raft.Log{
			Index: info.LastIndex + 1, Term: term, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(conf),
		})
	})
}
