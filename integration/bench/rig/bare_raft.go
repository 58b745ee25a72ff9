package rig

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// BareVoter is a minimal Raft voter that serves as a baseline. It has a log on disk and a state machine that does
// nothing.
type BareVoter struct {
	raft  *raft.Raft
	store *raftboltdb.BoltStore
}

// noopFSM is a Raft state machine that does nothing. It also serves as its own snapshot.
type noopFSM struct{}

func (noopFSM) Apply(*raft.Log) any                 { return nil }
func (noopFSM) Snapshot() (raft.FSMSnapshot, error) { return noopFSM{}, nil }
func (noopFSM) Restore(rc io.ReadCloser) error      { return rc.Close() }
func (noopFSM) Persist(s raft.SnapshotSink) error   { return s.Close() }
func (noopFSM) Release()                            {}

// OpenBareVoter starts a single Raft voter in an empty directory, and waits until it is the leader.
func OpenBareVoter(dir string) (*BareVoter, error) {
	store, err := raftboltdb.New(raftboltdb.Options{Path: filepath.Join(dir, "bare.db"),
		BoltOptions: &bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType}})
	if err != nil {
		return nil, err
	}
	r := &BareVoter{store: store}
	addr, transport := raft.NewInmemTransport("bare")
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(addr)
	conf.Logger = hclog.NewNullLogger()
	snapshots := raft.NewInmemSnapshotStore()
	members := raft.Configuration{Servers: []raft.Server{{ID: conf.LocalID, Address: addr}}}
	if err := raft.BootstrapCluster(conf, store, store, snapshots, transport, members); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	if r.raft, err = raft.NewRaft(conf, noopFSM{}, store, store, snapshots, transport); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	select {
	case <-r.raft.LeaderCh():
		return r, nil
	case <-time.After(time.Minute):
		return nil, errors.Join(fmt.Errorf("no leader: %w", errStuck), r.Close())
	}
}

// Commit appends one entry to the log and waits until it is committed.
func (r *BareVoter) Commit(entry []byte) error { return r.raft.Apply(entry, 0).Error() }

// Close shuts the voter down and closes its log.
func (r *BareVoter) Close() error {
	var errs []error
	if r.raft != nil {
		errs = append(errs, r.raft.Shutdown().Error())
	}
	return errors.Join(append(errs, r.store.Close())...)
}
