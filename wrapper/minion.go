package wrapper

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/internal/sys/fileutil"
)

// An operator can rename a Salt minion while it has running wrappers. Those wrappers keep the old name, and new
// wrappers get the new one. The cluster then sees two machines, and could run a job twice on the same host.
//
// To detect this, the wrappers of a minion share two files. One lists the names that the minion has used. The other
// records which recent runs were started under which name.

// MinionTracker detects that a Salt minion was renamed, and keeps it from starting the same run under both names. All
// wrappers of the minion share the tracker's state.
type MinionTracker interface {
	// NewName returns the minion's new name, or "" if the minion still has the name that this wrapper uses.
	NewName() string
	// RecordStart records that this wrapper is about to start a run's command, and returns "".
	//
	// A renamed minion can receive the same run twice, once under each of its names. If the run has already started
	// under another minion name, RecordStart records nothing and returns that name.
	RecordStart(run string) (other string)
	// StartedUnderOldName checks whether this minion already started the given run before the minion was renamed. If
	// so, it returns the old name, and otherwise "". Unlike RecordStart, it records nothing.
	StartedUnderOldName(run string) (other string)
}

const (
	// maxRenames helps to detect several machines that share one minion key. Such machines look like a single minion
	// that keeps changing its name. The key counts as shared after maxRenames name changes within renameWindow.
	maxRenames = 6
	// renameWindow is the period over which a minion's name changes are counted.
	renameWindow = 24 * time.Hour

	// maxRememberedRuns is how many recent runs a machine remembers, so that it doesn't start one of them again after
	// being renamed. The number is large enough that a run is remembered for as long as a duplicate request can arrive.
	maxRememberedRuns = 1024
)

// minionRenameTracker implements MinionTracker with files that all wrappers of a minion share. If the files can't be
// read or written, renames go undetected, and each name of the minion counts as a separate machine.
//
// The tracker recognizes a minion by its key file, not by its host. Hosts may share a name or be clones of one image,
// and one host may have several minions.
type minionRenameTracker struct {
	dir     string // the directory of the shared files
	keyPath string // absolute path of the minion's private key
	name    string // the machine name that this wrapper uses
}

// newMinionTracker returns the MinionTracker for a wrapper, or nil if the wrapper has no Salt key.
func newMinionTracker(o *Options) MinionTracker {
	if o.SaltKeyPath == "" {
		return nil
	}
	return o.newMinionRenameTracker()
}

// newMinionRenameTracker returns a tracker that detects renames of this wrapper's Salt minion.
func (o *Options) newMinionRenameTracker() *minionRenameTracker {
	// The default state directory is .../CLUSTER/MACHINE. Prefer its parent, which stays the same after a rename.
	dir := filepath.Dir(defaultStateDir(o.Cluster, o.Machine))
	if fileutil.MakeStateDir(fileutil.WrapperProgram, dir) != nil {
		dir = o.StateDir
	}
	return &minionRenameTracker{dir: dir, keyPath: o.SaltKeyPath, name: o.Machine}
}

// pathWithSuffix returns the path of a file that all wrappers of this minion share. The suffix is "names" or "runs".
func (m *minionRenameTracker) pathWithSuffix(suffix string) (string, error) {
	// The file is named after the inode of the minion's key. Look that up on every call, because the minion may have
	// been reinstalled with a new key.
	info, err := os.Stat(m.keyPath)
	if err != nil {
		return "", err
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return "", errors.New("no inode")
	}
	return filepath.Join(m.dir, fmt.Sprintf(".minion-%x-%x.%s", st.Dev, st.Ino, suffix)), nil
}

// minionNameHistory lists the names under which a minion has started wrappers, oldest first.
type minionNameHistory struct {
	Records []minionNameRecord `json:"turns"`
	Shared  bool               `json:"shared,omitempty"` // several minions share this key
}

// minionNameRecord records when a minion began to use a name.
type minionNameRecord struct {
	Name string    `json:"name"`
	At   time.Time `json:"at"`
}

// readNameHistory returns the minion's name history and the path of its file. The history is empty if the file can't be
// read. The path is empty if the key file can't be found.
func (m *minionRenameTracker) readNameHistory() (history minionNameHistory, path string) {
	path, err := m.pathWithSuffix("names")
	if err != nil {
		return history, ""
	}
	text, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(text, &history) != nil {
		return minionNameHistory{}, path
	}
	return history, path
}

func (h *minionNameHistory) currentName() string {
	if len(h.Records) == 0 {
		return ""
	}
	return h.Records[len(h.Records)-1].Name
}

// recordMinionName adds this wrapper's machine name to the history of the minion's names. startedByMinion is true if
// the minion itself started this wrapper, and false if an older wrapper did.
func (m *minionRenameTracker) recordMinionName(startedByMinion bool) {
	history, path := m.readNameHistory()
	if path == "" || history.Shared || history.currentName() == m.name {
		return
	}

	record := minionNameRecord{Name: m.name, At: time.Now()}
	if startedByMinion {
		// The minion uses this name now.
		history.Records = append(history.Records, record)
	} else {
		// A name from an older wrapper may be outdated. Add it only if it is missing, and as the oldest entry.
		if slices.ContainsFunc(history.Records, func(r minionNameRecord) bool { return r.Name == m.name }) {
			return
		}
		history.Records = slices.Insert(history.Records, 0, record)
	}

	// Keep only the last maxRenames changes. If they are all recent, several minions are sharing the key.
	const maxRecords = maxRenames + 1 // the first name, and one more per change
	if len(history.Records) >= maxRecords {
		history.Records = history.Records[len(history.Records)-maxRecords:]
		history.Shared = time.Since(history.Records[0].At) < renameWindow
	}

	if encoded, err := json.Marshal(history); err == nil {
		_ = fileutil.WriteAtomic(path, encoded)
	}
}

// NewName implements MinionTracker.
func (m *minionRenameTracker) NewName() string {
	history, _ := m.readNameHistory()
	current := history.currentName()
	if history.Shared || current == m.name {
		return ""
	}
	return current
}

// RecordStart implements MinionTracker. If the run has already started under another minion name, RecordStart returns
// that name. Otherwise it records that the run is starting, and returns "".
func (m *minionRenameTracker) RecordStart(run string) string {
	const recordStart = true
	return m.findStartUnderOtherName(run, recordStart)
}

// StartedUnderOldName implements MinionTracker. If the minion already started the run under an old name, it returns
// that name. Unlike Begin, it records nothing.
func (m *minionRenameTracker) StartedUnderOldName(run string) string {
	const recordStart = false
	return m.findStartUnderOtherName(run, recordStart)
}

// findStartUnderOtherName keeps a renamed minion from starting the same run twice. It returns the old name under which
// the minion already started the given run, or "" if there is none.
//
// If there is none and recordStart is true, it also records the run as started under the current name.
func (m *minionRenameTracker) findStartUnderOtherName(run string, recordStart bool) (other string) {
	history, _ := m.readNameHistory()
	path, err := m.pathWithSuffix("runs")
	if err != nil || history.Shared {
		return ""
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return ""
	}
	defer f.Close() // also releases the flock
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
		return ""
	}

	// The file is a hash table with slots of a fixed size, so it needs no searching or cleanup. A new run overwrites
	// any other run in its slot.
	runHash := hashString(run)
	ownSlot := formatRunSlot(runHash, m.name)
	slotSize := len(ownSlot)
	slotIndex := int64(runHash % maxRememberedRuns)
	offset := slotIndex * int64(slotSize)
	buf := make([]byte, slotSize)
	if _, err := f.ReadAt(buf, offset); err != nil && !errors.Is(err, io.EOF) {
		return ""
	}

	storedSlot := string(buf)
	sameRun := strings.HasPrefix(storedSlot, fmt.Sprintf("%016x", runHash))
	if sameRun && storedSlot != ownSlot {
		// The slot has only the hash of the other name, so look for that name in the history.
		for _, record := range history.Records {
			if formatRunSlot(runHash, record.Name) == storedSlot {
				other = record.Name
			}
		}
		return cmp.Or(other, "another name")
	}

	if recordStart {
		_, _ = f.WriteAt([]byte(ownSlot), offset) // a full disk must not prevent the start
	}
	return ""
}

// formatRunSlot returns a line of the "runs" file: the hash of a run ID, and the hash of the minion name under which
// that run was started.
func formatRunSlot(runHash uint64, name string) string {
	return fmt.Sprintf("%016x %016x\n", runHash, hashString(name))
}

func hashString(text string) uint64 {
	h := fnv.New64a()
	_, _ = io.WriteString(h, text)
	return h.Sum64()
}
