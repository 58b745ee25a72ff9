package runfiles

import (
	"bytes"
	"crypto/sha256"
	"os"
	"slices"
)

// StartedRuns is the path of a file that remembers about the last 100,000 commands that a machine has started. Nodes
// that were all rolled back would grant them again.
//
// The file has 256 pages. Each holds hashes of keys, newest first. It is neither locked nor synced, and errors are
// ignored, because it must never delay or prevent a start.
type StartedRuns string

const (
	startedPageBytes = 4096
	startedHashBytes = 8
)

// Add remembers the key of a start, and reports whether it is new. The empty key is always new.
func (path StartedRuns) Add(key string) (isNew bool) {
	if path == "" || key == "" {
		return true
	}
	f, err := os.OpenFile(string(path), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return true
	}
	defer f.Close()

	sum := sha256.Sum256([]byte(key))
	offset, hash := int64(sum[0])*startedPageBytes, sum[1:1+startedHashBytes]
	page := make([]byte, startedPageBytes)
	_, _ = f.ReadAt(page, offset)
	for known := range slices.Chunk(page, startedHashBytes) {
		if bytes.Equal(known, hash) {
			return false
		}
	}
	_, _ = f.WriteAt(slices.Concat(hash, page[:startedPageBytes-startedHashBytes]), offset)
	return true
}
