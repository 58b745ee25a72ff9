package cluster

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"
)

// A snapshot is a directory with the files state.bin and meta.json. Raft verifies only the first, and keeps offering a
// snapshot that it can't read. snapshotFiles verifies both, hides damaged snapshots, and sets them aside once a new one
// has replaced them.

// metaChecksumPrefix begins the name of an empty file in a snapshot's directory. The rest is the checksum of meta.json.
// The file is absent if an older version wrote the snapshot, or if the node crashed right afterward.
const metaChecksumPrefix = "meta.crc-"

// snapshotFiles is the store of a node's snapshots on disk.
type snapshotFiles struct {
	raft.SnapshotStore
	dir string // holds a directory for each snapshot

	mu       sync.Mutex // guards the fields below
	newestID string     // may be damaged; empty if there is no snapshot
	damaged  map[string]error
}

// snapshotKey returns the term, the index and the time in a snapshot's ID, such as "3-1200-1767225600000". Snapshots
// are ordered by these numbers. It returns nil for any other name.
func snapshotKey(id string) []uint64 {
	key := make([]uint64, 3)
	if _, err := fmt.Sscanf(id, "%d-%d-%d", &key[0], &key[1], &key[2]); err != nil || strings.HasSuffix(id, ".tmp") {
		return nil
	}
	return key
}

func isNewerSnapshot(id, than string) bool {
	return slices.Compare(snapshotKey(id), snapshotKey(than)) > 0
}

// newest returns s.newestID. s may be nil.
func (s *snapshotFiles) newest() string {
	if s == nil {
		return ""
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newestID
}

// List implements raft.SnapshotStore. It omits the snapshots that are known to be damaged, or whose meta.json is.
func (s *snapshotFiles) List() ([]*raft.SnapshotMeta, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all, err := s.SnapshotStore.List()
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(meta *raft.SnapshotMeta) bool {
		return s.damaged[meta.ID] != nil || !s.isMetaIntact(meta)
	})

	isNewest := func(meta *raft.SnapshotMeta) bool { return meta.ID == s.newestID }
	if s.newestID != "" && s.damaged[s.newestID] == nil && !slices.ContainsFunc(all, isNewest) {
		if _, err := s.metaChecksumPath(s.newestID); isAccessFailure(err) {
			return nil, err
		}
		if _, err := os.Stat(filepath.Join(s.dir, s.newestID, "state.bin")); isAccessFailure(err) {
			return nil, err
		}
		s.damaged[s.newestID] = errors.New("its meta.json is damaged, or doesn't match its state.bin")
	}
	return all, nil
}

func (s *snapshotFiles) isMetaIntact(meta *raft.SnapshotMeta) bool {
	state, err := os.Stat(filepath.Join(s.dir, meta.ID, "state.bin"))
	matchesID := strings.HasPrefix(meta.ID, fmt.Sprintf("%d-%d-", meta.Term, meta.Index))
	if err != nil || state.Size() != meta.Size || !matchesID {
		return false
	}
	stored, _ := fs.Glob(os.DirFS(filepath.Join(s.dir, meta.ID)), metaChecksumPrefix+"*") // the pattern is valid
	actual, err := s.metaChecksumPath(meta.ID)
	return err == nil && (len(stored) == 0 || stored[0] == filepath.Base(actual))
}

// metaChecksumPath reads a snapshot's meta.json, and returns the path of the checksum file that matches it.
func (s *snapshotFiles) metaChecksumPath(id string) (string, error) {
	text, err := os.ReadFile(filepath.Join(s.dir, id, "meta.json"))
	return filepath.Join(s.dir, id, fmt.Sprintf("%s%08x", metaChecksumPrefix, crc32.Checksum(text, castagnoli))), err
}

// Open implements raft.SnapshotStore. It verifies state.bin, and remembers any damage.
func (s *snapshotFiles) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.SnapshotStore.Open(id)
	// Raft may have removed an old snapshot since it was listed. The next List notices if the newest one is gone.
	if err != nil && !isAccessFailure(err) && !errors.Is(err, fs.ErrNotExist) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.damaged[id] = err
	}
	return meta, r, err
}

// Create implements raft.SnapshotStore.
func (s *snapshotFiles) Create(
	version raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, conf, confIndex, trans)
	if err != nil {
		return nil, err
	}
	return snapshotFileSink{sink, s}, nil
}

type snapshotFileSink struct {
	raft.SnapshotSink
	files *snapshotFiles
}

// Close completes the snapshot. Raft may call it twice.
func (sink snapshotFileSink) Close() error {
	if err := sink.SnapshotSink.Close(); err != nil {
		return err
	}
	s, id := sink.files, sink.ID()
	if path, err := s.metaChecksumPath(id); err == nil {
		_ = os.WriteFile(path, nil, 0o600) // the snapshot works without it
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if isNewerSnapshot(id, s.newestID) {
		s.newestID = id
	}
	for damagedID := range s.damaged {
		if isNewerSnapshot(id, damagedID) {
			// Raft may already have removed it.
			_ = os.Rename(filepath.Join(s.dir, damagedID), filepath.Join(s.dir, "..", "snapshot-"+damagedID+".damaged"))
			delete(s.damaged, damagedID)
		}
	}
	return nil
}

// damage returns the paths of the damaged snapshots that have not been replaced yet, and an error that describes them.
// s may be nil.
func (s *snapshotFiles) damage() (paths []string, err error) {
	if s == nil {
		return nil, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(s.damaged)) {
		path := filepath.Join(s.dir, id)
		paths, err = append(paths, path), errors.Join(err, fmt.Errorf("snapshot %s: %w", path, s.damaged[id]))
	}
	return paths, err
}

// DamagedSnapshots returns the paths of the damaged snapshots that the node has yet to replace.
func (n *Node) DamagedSnapshots() []string {
	paths, _ := n.snapshotFiles.damage()
	return paths
}
