package runfiles

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/fileutil"
)

// StartedRuns is the path of a file that remembers about the last 100,000 commands that a machine has started. Nodes
// that were all rolled back would grant them again.
//
// The file has 256 pages for keys, and then 256 for slots. Each holds entries, newest first. It isn't synced, and
// errors are ignored, because it must never prevent a start by mistake.
type StartedRuns string

const (
	startedPages      = 256
	startedPageBytes  = 4096
	startedEntryBytes = 8 // a hash; for a slot, the last two bytes hold the epoch instead
	startedLockWait   = time.Second
)

// Add remembers the key of a start, and reports whether it is new. The empty key is always new.
func (path StartedRuns) Add(key string) (isNew bool) {
	_, isKnown := path.findOrAdd(0, key, nil)
	return !isKnown
}

// OfOrigin returns the path that the wrappers of the cluster origin use, given that of cluster's wrappers. A state
// directory whose path lacks the cluster's ID is the same for both.
func (path StartedRuns) OfOrigin(cluster, origin string) StartedRuns {
	dirOf := func(id string) string { return "/" + fileutil.SafeName(id) + "/" }
	return StartedRuns(strings.Replace(string(path), dirOf(cluster), dirOf(cmp.Or(origin, cluster)), 1))
}

// ClaimSlot reports whether a slot belongs to the epoch. The first epoch to ask gets it. The empty slot belongs to all.
func (path StartedRuns) ClaimSlot(slot string, epoch uint64) bool {
	claimant := binary.BigEndian.AppendUint16(nil, uint16(epoch))
	owner, isKnown := path.findOrAdd(startedPages, slot, claimant)
	return !isKnown || bytes.Equal(owner, claimant)
}

// findOrAdd returns the value that is stored with a key. If there is none, it stores the given one.
func (path StartedRuns) findOrAdd(firstPage int64, key string, value []byte) (stored []byte, isKnown bool) {
	if path == "" || key == "" {
		return nil, false
	}
	_ = os.MkdirAll(filepath.Dir(string(path)), 0o700) // another cluster's directory may not exist yet
	f, err := os.OpenFile(string(path), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, false
	}
	defer f.Close()

	// Two clusters start their wrappers in the same instant. A wrapper that hangs with the lock only delays the others.
	lock := func(how int) error { return syscall.Flock(int(f.Fd()), how) }
	deadline := time.Now().Add(startedLockWait)
	for errors.Is(lock(syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK) && time.Now().Before(deadline) {
		time.Sleep(time.Millisecond)
	}
	defer func() { _ = lock(syscall.LOCK_UN) }() // a child that is being forked would keep the lock beyond Close

	sum := sha256.Sum256([]byte(key))
	offset, hash := (firstPage+int64(sum[0]))*startedPageBytes, sum[1:1+startedEntryBytes-len(value)]
	page := make([]byte, startedPageBytes)
	_, _ = f.ReadAt(page, offset)
	for entry := range slices.Chunk(page, startedEntryBytes) {
		if stored, isKnown = bytes.CutPrefix(entry, hash); isKnown {
			return stored, true
		}
	}
	_, _ = f.WriteAt(slices.Concat(hash, value, page[:startedPageBytes-startedEntryBytes]), offset)
	return nil, false
}
