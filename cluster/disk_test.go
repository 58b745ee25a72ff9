package cluster

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/test/await"
)

// openDiskNode opens a single-node cluster with a real data directory and port.
func openDiskNode(t testing.TB, dir string, configure func(*Config)) (*Node, *testFSM, error) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	fsm := &testFSM{}
	var dialer net.Dialer
	cfg := Config{ID: "a", ClusterID: "test", Dir: dir, FSM: fsm, Listener: listener, Advertise: "127.0.0.1:8890",
		Dial: func(ctx context.Context, addr string) (net.Conn, error) { return dialer.DialContext(ctx, "tcp", addr) }}
	// The watchdog must not take the disk of a busy host for a hung one.
	cfg.Timings = Timings{Heartbeat: 50 * time.Millisecond, StallTicks: int(await.Limit / time.Second)}
	if configure != nil {
		configure(&cfg)
	}
	node, err := Open(cfg)
	return node, fsm, err
}

// runNode runs n and waits until it has a leader. The returned function closes n.
func runNode(t testing.TB, n *Node) (stop func()) {
	t.Helper()
	runErr := make(chan error, 1)
	go func() { runErr <- n.Run(context.Background()) }()
	if _, err := n.Barrier(await.Context(t)); err != nil {
		t.Fatalf("no leader: %v", err)
	}
	return func() {
		if err := n.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
		if err := <-runErr; err != nil {
			t.Errorf("run: %v", err)
		}
	}
}

// populateDir runs a node on dir and commits n lines. It takes a snapshot whenever the number of committed lines is in
// snapshotsAt.
func populateDir(t testing.TB, dir string, n int, configure func(*Config), snapshotsAt ...int) {
	t.Helper()
	node, _, err := openDiskNode(t, dir, configure)
	if err != nil {
		t.Fatal(err)
	}
	defer runNode(t, node)()
	for i := range n {
		if _, err := node.Propose(t.Context(), Normal, []byte(testLine(i))); err != nil {
			t.Fatal(err)
		}
		for _, at := range snapshotsAt {
			if at == i+1 {
				if err := node.raft.Snapshot().Error(); err != nil {
					t.Fatal(err)
				}
				time.Sleep(2 * time.Millisecond) // snapshot names have millisecond resolution
			}
		}
	}
}

// readLines runs a node on dir and returns the lines in its state machine.
func readLines(t testing.TB, dir string, configure func(*Config)) []string {
	t.Helper()
	node, fsm, err := openDiskNode(t, dir, configure)
	if err != nil {
		t.Fatal(err)
	}
	defer runNode(t, node)()
	return fsm.lines()
}

func withShortLog(cfg *Config) { cfg.Timings.TrailingLogs = 1 }

func TestRestartFromDisk(t *testing.T) {
	for name, snapshots := range map[string][]int{
		"log alone": nil, "snapshot and log": {20, 40}, "snapshot at the end": {50},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			populateDir(t, dir, 50, withShortLog, snapshots...)
			lines := readLines(t, dir, withShortLog)
			if len(lines) != 50 || lines[0] != testLine(0) || lines[49] != testLine(49) {
				t.Fatalf("got %d lines, want the 50 written: %q", len(lines), lines)
			}
		})
	}
}

func TestOpenReportsDamage(t *testing.T) {
	path := func(dir string) string { return filepath.Join(dir, raftLogFileName) }
	tests := map[string]struct {
		damage   func(t *testing.T, dir string)
		wantText string
	}{
		"log cut short": {func(t *testing.T, dir string) {
			if err := os.Truncate(path(dir), 9000); err != nil {
				t.Fatal(err)
			}
		}, "cut short"},
		"log cut in its head": {func(t *testing.T, dir string) {
			if err := os.Truncate(path(dir), 100); err != nil {
				t.Fatal(err)
			}
		}, "cut short"},
		"no log of ours": {func(t *testing.T, dir string) {
			if err := os.WriteFile(path(dir), bytes.Repeat([]byte("x"), 1<<16), 0o600); err != nil {
				t.Fatal(err)
			}
		}, "no valid meta page"},
		"flipped bit in an entry": {func(t *testing.T, dir string) {
			replaceInFile(t, path(dir), []byte(testLine(30)), []byte("lime 0030"))
		}, "damaged"},
		"flipped bit in a stable key": {func(t *testing.T, dir string) {
			replaceInFile(t, path(dir), []byte("CurrentTerm"), []byte("CurrentTerM"))
		}, "damaged"},
		"garbage in all pages": {func(t *testing.T, dir string) {
			info, err := os.Stat(path(dir))
			if err != nil {
				t.Fatal(err)
			}
			f, err := os.OpenFile(path(dir), os.O_WRONLY, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			page := int64(os.Getpagesize())
			if _, err := f.WriteAt(bytes.Repeat([]byte{0xa5}, int(info.Size()-2*page)), 2*page); err != nil {
				t.Fatal(err)
			}
		}, ""},
		"unreadable directory": {func(t *testing.T, dir string) {
			if err := os.RemoveAll(path(dir)); err != nil {
				t.Fatal(err)
			}
			if err := os.Mkdir(path(dir), 0o700); err != nil {
				t.Fatal(err)
			}
		}, "directory"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			populateDir(t, dir, 50, nil)
			tt.damage(t, dir)
			_, _, err := openDiskNode(t, dir, nil)
			if !errors.Is(err, ErrStore) || !strings.Contains(err.Error(), tt.wantText) {
				t.Fatalf("Open: %v, want ErrStore with %q", err, tt.wantText)
			}
		})
	}
}

func TestLogThatCannotBeOpenedIsNoDamage(t *testing.T) {
	dir := t.TempDir()
	populateDir(t, dir, 3, nil)
	path := filepath.Join(dir, raftLogFileName)
	if err := errors.Join(os.Remove(path), os.Symlink(path, path)); err != nil { // stops even root
		t.Fatal(err)
	}

	_, _, openErr := openDiskNode(t, dir, nil)
	_, recoverErr := Recover(dir, "a")

	if openErr == nil || IsDamage(openErr) || recoverErr == nil {
		t.Errorf("Open = %v and Recover = %v, want both to fail without finding damage", openErr, recoverErr)
	}
}

// replaceInFile replaces every occurrence of old with new in the file at path.
func replaceInFile(t *testing.T, path string, old, new []byte) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Contains(data, old) {
		t.Fatalf("%q is not in %s", old, path)
	}
	if err := os.WriteFile(path, bytes.ReplaceAll(data, old, new), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestOpenRejectsDirectoryInUse(t *testing.T) {
	dir := t.TempDir()
	node, _, err := openDiskNode(t, dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := openDiskNode(t, dir, nil); !errors.Is(err, ErrStore) || !strings.Contains(err.Error(), "in use") {
		t.Fatalf("second Open = %v, want ErrStore for a directory in use", err)
	}
	if err := node.Close(); err != nil {
		t.Fatal(err)
	}
	if node, _, err = openDiskNode(t, dir, nil); err != nil {
		t.Fatalf("Open after Close = %v, want nil", err)
	}
	node.Close()
}

// snapshotDirs returns the paths of the snapshots in dir, with the newest one first.
func snapshotDirs(t *testing.T, dir string) []string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(dir, "snapshots", "*"))
	if err != nil || len(found) == 0 {
		t.Fatalf("snapshots = %v, %v, want at least one", found, err)
	}
	newest, err := newestSnapshotID(dir)
	if err != nil {
		t.Fatal(err)
	}
	for i, path := range found {
		if filepath.Base(path) == newest {
			found[0], found[i] = found[i], found[0]
		}
	}
	return found
}

// If the log was compacted up to the newest snapshot, falling back to an older snapshot would lose the entries between
// the two.
func TestOpenRejectsSnapshotWithGapBeforeLog(t *testing.T) {
	damage := map[string]func(t *testing.T, snapshot string){
		"state": func(t *testing.T, snapshot string) {
			replaceInFile(t, filepath.Join(snapshot, "state.bin"), []byte(testLine(3)), []byte("lime 0003"))
		},
		"index": func(t *testing.T, snapshot string) {
			replaceInFile(t, filepath.Join(snapshot, "meta.json"), []byte(`"Index":4`), []byte(`"Index":5`))
		},
		"members": func(t *testing.T, snapshot string) {
			replaceInFile(t, filepath.Join(snapshot, "meta.json"), []byte(`"Suffrage":0`), []byte(`"Suffrage":1`))
		},
		"description": func(t *testing.T, snapshot string) {
			if err := os.WriteFile(filepath.Join(snapshot, "meta.json"), []byte("{"), 0o600); err != nil {
				t.Fatal(err)
			}
		},
	}
	for name, f := range damage {
		t.Run(name, func(t *testing.T) {
			for log, configure := range map[string]func(*Config){"cut": withShortLog, "kept": nil} {
				dir := t.TempDir()
				populateDir(t, dir, 50, configure, 20, 40)
				f(t, snapshotDirs(t, dir)[0])
				node, fsm, err := openDiskNode(t, dir, configure)
				if log == "cut" {
					if !errors.Is(err, ErrStore) {
						t.Fatalf("truncated log: Open = %v, want ErrStore", err)
					}
					continue
				}
				if err != nil {
					t.Fatalf("complete log: Open = %v, want nil", err)
				}
				runNode(t, node)()
				if lines := fsm.lines(); len(lines) != 50 {
					t.Fatalf("complete log: got %d lines, want 50", len(lines))
				}
			}
		})
	}
}

func TestOpenDetectsMissingSnapshots(t *testing.T) {
	dir := t.TempDir()
	populateDir(t, dir, 50, withShortLog, 40)
	if err := os.RemoveAll(filepath.Join(dir, "snapshots")); err != nil {
		t.Fatal(err)
	}
	if _, _, err := openDiskNode(t, dir, withShortLog); !errors.Is(err, ErrStore) {
		t.Fatalf("Open: %v, want ErrStore", err)
	}
}

func TestOpenRemovesUnfinishedSnapshots(t *testing.T) {
	dir := t.TempDir()
	populateDir(t, dir, 10, nil, 5)
	leftover := filepath.Join(dir, "snapshots", "9-9-9.tmp")
	if err := os.MkdirAll(leftover, 0o700); err != nil {
		t.Fatal(err)
	}
	if lines := readLines(t, dir, nil); len(lines) != 10 {
		t.Fatalf("got %d lines, want 10", len(lines))
	}
	if _, err := os.Stat(leftover); !errors.Is(err, os.ErrNotExist) {
		t.Fatalf("the unfinished snapshot was not removed: Stat error = %v", err)
	}
}

func TestOpenValidatesConfig(t *testing.T) {
	tests := map[string]func(*Config){
		"no id":           func(c *Config) { c.ID = "" },
		"no directory":    func(c *Config) { c.Dir = "" },
		"not a peer":      func(c *Config) { c.Peers = []Peer{{"b", "b:1"}} },
		"another address": func(c *Config) { c.Peers = []Peer{{"a", "b:1"}} },
		"id twice":        func(c *Config) { c.Peers = []Peer{{"a", c.Advertise}, {"a", "b:1"}} },
		"address twice":   func(c *Config) { c.Peers = []Peer{{"a", c.Advertise}, {"b", c.Advertise}} },
	}
	for name, configure := range tests {
		dir := t.TempDir()
		if _, _, err := openDiskNode(t, dir, configure); err == nil {
			t.Errorf("%s: Open accepted the invalid config", name)
		}
		if left, _ := os.ReadDir(dir); len(left) != 0 {
			t.Errorf("%s: Open left files behind: %v", name, left)
		}
	}
}

func TestOpenReportsStoreFailure(t *testing.T) {
	full, empty := t.TempDir(), t.TempDir()
	populateDir(t, full, 5, nil)
	breakStable := func(c *Config) {
		c.WrapStableStore = func(inner raft.StableStore) raft.StableStore {
			b := &faultyStableStore{StableStore: inner}
			b.fail.Store(true)
			return b
		}
	}
	breakLog := func(c *Config) {
		c.WrapLogStore = func(inner raft.LogStore) raft.LogStore {
			return &faultyLog{LogStore: inner, onStore: func([]*raft.Log) error { return syscall.ENOSPC }}
		}
	}
	for name, tt := range map[string]struct {
		dir       string
		configure func(*Config)
	}{"term of a new node": {empty, breakStable}, "first entry of a new node": {empty, breakLog}} {
		if _, _, err := openDiskNode(t, tt.dir, tt.configure); !errors.Is(err, ErrStore) {
			t.Errorf("%s: %v, want ErrStore", name, err)
		}
	}
	// Open succeeds, because nothing is written before the election.
	node, _, err := openDiskNode(t, full, breakLog)
	if err != nil {
		t.Fatal(err)
	}
	if err := node.Run(t.Context()); !errors.Is(err, ErrStore) || !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("Run: %v, want ErrStore", err)
	}
	if err := node.Close(); err != nil {
		t.Error(err)
	}
}

// A node that is killed between the two writes of its bootstrap must be able to start again.
func TestOpenAfterInterruptedBootstrap(t *testing.T) {
	dir := t.TempDir()
	_, _, err := openDiskNode(t, dir, func(c *Config) {
		c.WrapLogStore = func(inner raft.LogStore) raft.LogStore {
			return &faultyLog{LogStore: inner, onStore: func([]*raft.Log) error { return syscall.EINTR }}
		}
	})
	if !errors.Is(err, syscall.EINTR) {
		t.Fatalf("first Open = %v, want EINTR", err)
	}
	populateDir(t, dir, 3, nil)
	if lines := readLines(t, dir, nil); len(lines) != 3 {
		t.Fatalf("got %d lines, want 3", len(lines))
	}
}

// Close must release the log file even after a store failure, so that the next process can open it.
func TestCloseReleasesDirectoryAfterFailure(t *testing.T) {
	dir := t.TempDir()
	writeErr := errors.New("no")
	log := &faultyLog{}
	node, _, err := openDiskNode(t, dir, func(c *Config) {
		c.WrapLogStore = func(inner raft.LogStore) raft.LogStore { log.LogStore = inner; return log }
	})
	if err != nil {
		t.Fatal(err)
	}
	runErr := make(chan error, 1)
	go func() { runErr <- node.Run(context.Background()) }()
	if _, err := node.Barrier(await.Context(t)); err != nil {
		t.Fatal(err)
	}
	log.setHooks(func([]*raft.Log) error { return writeErr }, nil)
	// Force a write, because an idle leader writes nothing.
	if _, err := node.Barrier(await.Context(t)); err == nil {
		t.Error("Barrier succeeded although the log write failed")
	}
	if err := <-runErr; !errors.Is(err, writeErr) {
		t.Fatalf("Run = %v, want the write error", err)
	}
	if err := node.Close(); err != nil {
		t.Fatal(err)
	}
	if node, _, err = openDiskNode(t, dir, nil); err != nil {
		t.Fatalf("Open after the failure = %v, want nil", err)
	}
	node.Close()
}
