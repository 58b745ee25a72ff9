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

	"github.com/syscollective/saltpeter/internal/fileutil"
)

// MinionTracker detects that a Salt minion was renamed, using state that all of the minion's wrappers share. An
// operator may rename a minion while its wrappers are on standby or running commands. The nodes then know one machine
// under two names, and Salt reaches only the new name.
type MinionTracker interface {
	// Renamed returns the minion's new name, or "" if the minion last started a wrapper under this wrapper's name.
	Renamed() string
	// Begin records that a run's command is about to start. If the command was already started under another name of
	// the minion, Begin returns that name and records nothing.
	Begin(run string) (other string)
	// Began returns the minion's other name under which a run's command was started, or "" if there is none.
	Began(run string) (other string)
}

const (
	// If a minion's name changes maxRenames times within renameWindow, several minions must be sharing one key. They
	// are then treated as separate machines.
	maxRenames   = 6
	renameWindow = 24 * time.Hour

	// maxRememberedRuns is the number of started commands that are remembered. A machine starts fewer commands than
	// this in the time during which a launch can still arrive.
	maxRememberedRuns = 1024
)

// minionFiles implements MinionTracker with files that the minion's wrappers share.
//
// It identifies the minion by its key file, because hosts may share a host name or be clones of one image, and one host
// may have several minions. If the files can't be read or written, each name counts as a separate machine.
type minionFiles struct {
	dir     string
	keyPath string // absolute path of the minion's private key
	name    string
}

// newMinionTracker returns the MinionTracker for a wrapper, or nil if the wrapper has no Salt key.
func newMinionTracker(o *Options) MinionTracker {
	if o.SaltKey == "" {
		return nil
	}
	return o.minionFiles()
}

// minionFiles returns the files that track the name of this wrapper's minion. The files are in a fixed directory on the
// host, because the state directory may have been renamed along with the minion. If the fixed directory can't be
// created, the state directory is used instead.
func (o *Options) minionFiles() *minionFiles {
	dir := filepath.Dir(defaultStateDir(o.Cluster, o.Machine))
	if fileutil.MakeStateDir(fileutil.WrapperProgram, dir) != nil {
		dir = o.State
	}
	return &minionFiles{dir: dir, keyPath: o.SaltKey, name: o.Machine}
}

// pathWithSuffix returns the path of the minion's file with the given suffix. The path depends on the minion's key file
// and is not cached, because the minion may have been reinstalled with a new key.
func (m *minionFiles) pathWithSuffix(suffix string) (string, error) {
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

// nameHistory lists the names under which a minion has started wrappers, oldest first.
type nameHistory struct {
	Records []nameRecord `json:"turns"`
	Shared  bool         `json:"shared,omitempty"` // several minions share this key
}

// nameRecord records when a minion began to use a name.
type nameRecord struct {
	Name string    `json:"name"`
	At   time.Time `json:"at"`
}

// readNameHistory returns the minion's name history and the path of its file. The history is empty if the file can't be
// read. The path is empty if the key file can't be found.
func (m *minionFiles) readNameHistory() (history nameHistory, path string) {
	path, err := m.pathWithSuffix("names")
	if err != nil {
		return history, ""
	}
	text, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(text, &history) != nil {
		return nameHistory{}, path
	}
	return history, path
}

func (h *nameHistory) currentName() string {
	if len(h.Records) == 0 {
		return ""
	}
	return h.Records[len(h.Records)-1].Name
}

// recordMinionName adds this wrapper's machine name to the minion's name history. If the wrapper was started by another
// wrapper rather than by the minion, the name may be outdated, so it is recorded as the oldest.
func (m *minionFiles) recordMinionName(startedByMinion bool) {
	history, path := m.readNameHistory()
	known := slices.ContainsFunc(history.Records, func(r nameRecord) bool { return r.Name == m.name })
	if path == "" || history.Shared || history.currentName() == m.name {
		return
	}
	if known && !startedByMinion {
		return
	}
	record := nameRecord{m.name, time.Now()}
	if startedByMinion {
		history.Records = append(history.Records, record)
	} else {
		history.Records = slices.Insert(history.Records, 0, record)
	}
	if excess := len(history.Records) - 1 - maxRenames; excess >= 0 {
		history.Records = history.Records[excess:]
		history.Shared = time.Since(history.Records[0].At) < renameWindow
	}
	if encoded, err := json.Marshal(history); err == nil {
		_ = fileutil.WriteAtomic(path, encoded)
	}
}

// Renamed implements MinionTracker.
func (m *minionFiles) Renamed() string {
	history, _ := m.readNameHistory()
	if current := history.currentName(); current != m.name && !history.Shared {
		return current
	}
	return ""
}

// Begin implements MinionTracker.
func (m *minionFiles) Begin(run string) string { return m.findOtherNameForRun(run, true) }

// Began implements MinionTracker.
func (m *minionFiles) Began(run string) string { return m.findOtherNameForRun(run, false) }

// findOtherNameForRun returns the other name under which the minion has already started a run, or "" if there is none.
// If there is none and recordStart is true, it records the run under this wrapper's name.
//
// The runs are stored in a file of fixed-size records, indexed by the run's hash, so no searching or cleanup is needed.
func (m *minionFiles) findOtherNameForRun(run string, recordStart bool) (other string) {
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
	runHash := hashString(run)
	formatSlot := func(name string) string { return fmt.Sprintf("%016x %016x\n", runHash, hashString(name)) }
	ownSlot := formatSlot(m.name)
	offset := int64(runHash%maxRememberedRuns) * int64(len(ownSlot))
	buf := make([]byte, len(ownSlot))
	if _, err := f.ReadAt(buf, offset); err != nil && !errors.Is(err, io.EOF) {
		return ""
	}
	if stored := string(buf); stored != ownSlot && strings.HasPrefix(stored, ownSlot[:16]) {
		for _, record := range history.Records {
			if formatSlot(record.Name) == stored {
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

func hashString(text string) uint64 {
	h := fnv.New64a()
	_, _ = io.WriteString(h, text)
	return h.Sum64()
}
