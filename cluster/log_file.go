package cluster

import (
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// lostLogSuffix ends the name of an empty file that records errLostInUse until a recovery. An older copy of the log
// would otherwise look intact.
const lostLogSuffix = ".lost"

var errLostInUse = errors.New("was deleted or replaced while the node was running")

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
	if err := f.checkHasTransaction(f.txID); err != nil {
		return err
	}
	if err := write(); err != nil {
		return err
	}
	return f.checkHasTransaction(f.txID + 1)
}

func (f *checkedLogFile) checkHasTransaction(want uint64) error {
	switch txID, err := checkBoltFile(f.path); {
	case isAccessFailure(err): // too many open files, for example; the next write checks again
	case err != nil:
		return fmt.Errorf("%s: %w", f.path, err)
	case txID < want:
		_ = os.WriteFile(f.path+lostLogSuffix, nil, 0o600) // the whole directory may be gone
		return fmt.Errorf("%s %w", f.path, errLostInUse)
	default:
		f.txID = txID
	}
	return nil
}

// VerifyFiles reads the log and the newest snapshot, and returns an error if it can't. The node replaces a damaged
// snapshot. With a damaged log it could never start again, so it saves its state in a snapshot, and stops.
func (n *Node) VerifyFiles() error {
	if n.snapshotFiles == nil {
		return nil
	}
	uncached := newChecksumStore(n.store.log, n.store.stable, func(error) {})
	if _, _, err := uncached.verifyLog(); IsDamage(err) {
		n.stopWithError(errors.Join(err, n.raft.Snapshot().Error()))
		return err
	}

	all, err := n.snapshotFiles.List()
	if err == nil && len(all) > 0 {
		_, err = firstIntactSnapshot(n.snapshotFiles, all[:1])
	}
	return err
}
