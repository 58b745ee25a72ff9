// Command record makes the archive of one release for package released. It takes about five minutes.
//
//	record COMMIT PROGRAMS ARCHIVE
//
// PROGRAMS is a directory with the release's three programs. The command must be the first process in new namespaces
// for processes, mounts, the network and the host name, as "make record-release" arranges. That keeps this host out of
// the archive, and ends all nodes and wrappers with the command.
package main

import (
	"encoding/json"
	"log"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/syscollective/saltpeter/integration/released"
)

// dir holds the cluster's files. It is a temporary file system.
const dir = "/srv"

// entriesPerSnapshot is the length of the log at which a node takes a snapshot, up to four minutes later.
const entriesPerSnapshot = 16384

func main() {
	if len(os.Args) != 4 || os.Getpid() != 1 || !slices.Contains(released.Commits, os.Args[1]) {
		log.Fatalf("run make record-release, with one of %v", released.Commits)
	}
	if _, err := os.Stat(os.Args[3]); err == nil {
		log.Fatalf("%s exists, and stands for users' data", os.Args[3])
	}
	check(syscall.Sethostname([]byte("recorded")))
	check(syscall.Mount("tmpfs", dir, "tmpfs", 0, "mode=755"))
	check(syscall.Mount("tmpfs", "/var/log", "tmpfs", 0, "mode=755"))
	run("ip", "link", "set", "lo", "up")
	run("cp", "-r", os.Args[2], dir+"/bin")
	run("mkdir", dir+"/config")
	run("touch", dir+"/node.yaml")
	check(os.WriteFile(dir+"/key", run(dir+"/bin/spctl", "keygen"), 0o600))

	c := &cluster{commit: os.Args[1]}
	c.writeConfig(true)
	c.form()
	c.makeHistory(1)
	c.takeSnapshotsOnTwoNodes()
	c.makeHistory(2)
	c.leaveWorkPending()

	record := c.askEverything()
	c.spctl("snapshot", "save", "--with-output", dir+"/backup")
	c.stopAll()
	record.StoppedAt = time.Now().UTC()

	check(os.WriteFile(dir+"/record.json", must(json.Marshal(record)), 0o600))
	archive := run("tar", "-c", "-C", dir, "--numeric-owner", "--exclude=reserve",
		"n1", "n2", "n3", "config", "key", "node.yaml", "backup", "record.json")
	// The window spans the three logs, which are nearly the same.
	encoder := must(zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedBestCompression), zstd.WithWindowSize(16<<20)))
	check(os.WriteFile(os.Args[3], encoder.EncodeAll(archive, nil), 0o644))
}

// run runs a program, and returns its standard output.
func run(program string, args ...string) []byte {
	cmd := exec.Command(program, args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		log.Fatalf("run %s: %v", cmd, err)
	}
	return out
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
