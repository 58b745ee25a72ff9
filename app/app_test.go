package app

import (
	"crypto/rand"
	"net"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/storage/spill"
	"github.com/syscollective/saltpeter/internal/test/vnet"
)

// If New can't open one component, it must close the others, so that the next attempt finds its ports and files free.
func TestNewClosesEverythingOnError(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(dir+"/config", 0o755); err != nil {
		t.Fatal(err)
	}
	text := "saltpeter_config: {launcher: local, auth: none, api_ws_port: 0, machines_ws_port: 0}\n"
	if err := os.WriteFile(dir+"/config/a.yaml", []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	busy, err := net.Listen("tcp", loopbackAddr()+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	_, port, _ := net.SplitHostPort(busy.Addr().String())
	node := mustNodeConfig(t, dir, "--port", port)
	if _, err := New(Options{Node: node}); err == nil || !strings.Contains(err.Error(), "API port") {
		t.Fatalf("New with the port in use = %v, want an API port error", err)
	}
	busy.Close()
	a, err := New(Options{Node: node})
	if err != nil {
		t.Fatalf("New failed after the port was freed: %v", err)
	}
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
}

// firstPort returns the first of the eight ports that two nodes need on loopbackAddr.
var firstPort = sync.OnceValue(func() int { return vnet.FindFreePorts(loopbackAddr(), 8) })

// halfFullDisk keeps a node from measuring the host's disk, and from reserving space there.
func halfFullDisk() (free, total uint64) { return 50 << 30, 100 << 30 }

// mustNodeConfig returns node settings whose paths are all inside dir. args are additional command-line flags.
func mustNodeConfig(t *testing.T, dir string, args ...string) config.Node {
	t.Helper()
	return mustNodeConfigWithoutPorts(t, dir, append(vnet.PortFlags(firstPort()), args...)...)
}

func mustNodeConfigWithoutPorts(t *testing.T, dir string, args ...string) config.Node {
	t.Helper()
	if err := os.WriteFile(dir+"/node.yaml", []byte("{}\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	node, err := config.NodeFromArgs(append([]string{
		"-c", dir + "/config", "--data-dir", dir + "/data", "--socket", dir + "/s", "--bind", loopbackAddr(),
		"--name", "n", "--local-state", dir + "/machines", "-l", dir + "/log",
		"--node-file", dir + "/node.yaml",
	}, args...)...)
	if err != nil {
		t.Fatal(err)
	}
	return node
}

// A node that starts on a nearly full disk must not fill it with its history.
func TestHistoryFileRespectsFreeSpace(t *testing.T) {
	const diskSize = 100 << 30
	dir := t.TempDir()
	if err := os.Mkdir(dir+"/config", 0o755); err != nil {
		t.Fatal(err)
	}
	text := "saltpeter_config: {launcher: local, auth: none, api_ws_port: 0, machines_ws_port: 0}\n"
	if err := os.WriteFile(dir+"/config/a.yaml", []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	var free atomic.Uint64
	var history *spill.File
	// This is more than the disk reserve, as it would be after the previous process freed its history file.
	free.Store(160 << 20)
	a, err := New(Options{Node: mustNodeConfig(t, dir), Hooks: Hooks{
		DiskSpace:  func() (uint64, uint64) { return free.Load(), diskSize },
		FSMOptions: func(o *fsm.Options) { history = o.SpillFile },
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	const metric, size = "saltpeter_history_file_bytes", 1 << 20
	data := make([]byte, size)
	rand.Read(data) // random, because the file system may compress
	inHeap := history.Put(data)
	if got, ok := gatherMetrics(t, a.registry)[metric]; !ok || got >= size {
		t.Errorf("low on space: file has %v bytes (metric present: %t), want it smaller", got, ok)
	}
	free.Store(diskSize)
	onDisk := history.Put(data)
	if got := gatherMetrics(t, a.registry)[metric]; got < size {
		t.Errorf("with free space: file has %v bytes, want the full size", got)
	}
	runtime.KeepAlive(inHeap)
	runtime.KeepAlive(onDisk)
}
