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

// Minion is what the wrappers of one Salt minion know together. An administrator may rename it while they wait and run commands: then one machine
// has two names for the nodes, of which Salt reaches only the new one.
type Minion interface {
	// Renamed gives the name under which the minion has started wrappers since; empty if that is still this wrapper's.
	Renamed() string
	// Begin notes that the command of a run is about to start. If it was started under another name of the minion it gives that, and notes nothing.
	Begin(run string) (other string)
	// Began gives the other name under which the command of a run was started; empty = none.
	Began(run string) (other string)
}

const (
	// mostTurns is how often a minion may get another name in a day. More of it means that several minions share one key: they are machines of their own.
	mostTurns, turnsWithin = 6, 24 * time.Hour
	// rememberedRuns is how many commands are remembered: more than one machine starts while a launch may still come.
	rememberedRuns = 1024
)

// minionFiles keep what a minion's wrappers know of it. The minion is known by its key file: hosts may have one name, and be clones
// of one image, and one host may have several minions. Where the files can't be read or written, each name is a machine of its own.
type minionFiles struct {
	dir  string
	key  string // absolute path of the minion's private key
	name string
}

// newMinion gives nil where no minion's key is known.
func newMinion(o *Options) Minion {
	if o.SaltKey == "" {
		return nil
	}
	return o.minion()
}

// minion has its files in one place on the host, since the state directory may have got another name together with the minion. Only where that can't
// be made they are in the state directory.
func (o *Options) minion() *minionFiles {
	dir := filepath.Dir(defaultState(o.Cluster, o.Machine))
	if fileutil.MakeStateDir(fileutil.WrapperProgram, dir) != nil {
		dir = o.State
	}
	return &minionFiles{dir: dir, key: o.SaltKey, name: o.Machine}
}

// path is looked for anew each time: the minion may have been installed anew, with another key.
func (m *minionFiles) path(suffix string) (string, error) {
	info, err := os.Stat(m.key)
	if err != nil {
		return "", err
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return "", errors.New("no inode")
	}
	return filepath.Join(m.dir, fmt.Sprintf(".minion-%x-%x.%s", st.Dev, st.Ino, suffix)), nil
}

// naming is the names under which a minion has started wrappers, each when that began.
type naming struct {
	Turns  []turn `json:"turns"`
	Shared bool   `json:"shared,omitempty"` // several minions have this key
}

type turn struct {
	Name string    `json:"name"`
	At   time.Time `json:"at"`
}

func (m *minionFiles) naming() (n naming, path string) {
	path, err := m.path("names")
	if err != nil {
		return n, ""
	}
	text, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(text, &n) != nil {
		return naming{}, path
	}
	return n, path
}

func (n *naming) now() string {
	if len(n.Turns) == 0 {
		return ""
	}
	return n.Turns[len(n.Turns)-1].Name
}

// started notes under which name a wrapper is started. Where another wrapper does that, and not the minion, it may be an old one.
func (m *minionFiles) started(byMinion bool) {
	n, path := m.naming()
	known := slices.ContainsFunc(n.Turns, func(t turn) bool { return t.Name == m.name })
	if path == "" || n.Shared || n.now() == m.name || known && !byMinion {
		return
	}
	if mine := (turn{m.name, time.Now()}); byMinion {
		n.Turns = append(n.Turns, mine)
	} else {
		n.Turns = slices.Insert(n.Turns, 0, mine)
	}
	if over := len(n.Turns) - 1 - mostTurns; over >= 0 {
		n.Turns = n.Turns[over:]
		n.Shared = time.Since(n.Turns[0].At) < turnsWithin
	}
	if text, err := json.Marshal(n); err == nil {
		_ = fileutil.WriteAtomic(path, text)
	}
}

// Renamed implements Minion.
func (m *minionFiles) Renamed() string {
	n, _ := m.naming()
	if now := n.now(); now != m.name && !n.Shared {
		return now
	}
	return ""
}

// Begin implements Minion.
func (m *minionFiles) Begin(run string) string { return m.look(run, true) }

// Began implements Minion.
func (m *minionFiles) Began(run string) string { return m.look(run, false) }

// look finds a run among the last ones. Each has its place in the file by its hash, so that nothing has to be searched or removed.
func (m *minionFiles) look(run string, begin bool) (other string) {
	n, _ := m.naming()
	path, err := m.path("runs")
	if err != nil || n.Shared {
		return ""
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return ""
	}
	defer f.Close() // and the lock goes
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
		return ""
	}
	sum := hashOf(run)
	line := func(name string) string { return fmt.Sprintf("%016x %016x\n", sum, hashOf(name)) }
	mine := line(m.name)
	place, kept := int64(sum%rememberedRuns)*int64(len(mine)), make([]byte, len(mine))
	if _, err := f.ReadAt(kept, place); err != nil && !errors.Is(err, io.EOF) {
		return ""
	}
	if was := string(kept); was != mine && strings.HasPrefix(was, mine[:16]) {
		for _, t := range n.Turns {
			if line(t.Name) == was {
				other = t.Name
			}
		}
		return cmp.Or(other, "another name")
	}
	if begin {
		_, _ = f.WriteAt([]byte(mine), place) // a full disk keeps no command from starting
	}
	return ""
}

func hashOf(text string) uint64 {
	h := fnv.New64a()
	_, _ = io.WriteString(h, text)
	return h.Sum64()
}
