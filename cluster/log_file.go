package cluster

import (
	"fmt"
	"sync"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// checkedLogFile confirms a write only if the next start would find it. Writes to an open file keep succeeding after
// someone has deleted or replaced it.
type checkedLogFile struct {
	*raftboltdb.BoltStore
	path string

	mu   sync.Mutex // held during a write and its check
	txID uint64     // of the last write
}

// StoreLogs implements raft.LogStore.
func (f *checkedLogFile) StoreLogs(logs []*raft.Log) error {
	return f.writeAndCheck(func() error { return f.BoltStore.StoreLogs(logs) })
}

// DeleteRange implements raft.LogStore.
func (f *checkedLogFile) DeleteRange(first, last uint64) error {
	return f.writeAndCheck(func() error { return f.BoltStore.DeleteRange(first, last) })
}

// Set implements raft.StableStore.
func (f *checkedLogFile) Set(key, value []byte) error {
	return f.writeAndCheck(func() error { return f.BoltStore.Set(key, value) })
}

func (f *checkedLogFile) writeAndCheck(write func() error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := write(); err != nil {
		return err
	}

	switch txID, err := checkBoltFile(f.path); {
	case isAccessFailure(err): // too many open files, for example; the next write checks again
	case err != nil:
		return fmt.Errorf("%s: %w", f.path, err)
	case txID <= f.txID:
		return fmt.Errorf("%s was deleted or replaced while the node was running", f.path)
	default:
		f.txID = txID
	}
	return nil
}
