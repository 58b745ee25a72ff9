package runfiles

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// A lock file can hold only a PID, because the older Python wrapper parses its whole content as one. So the other
// details of a lock's owner are in a second file next to it, the owner file. Locks also work without that file. It has
// four lines: the PID, the run ID, the machine name, and the process's start time.

// lockOwner identifies the process and run that hold a job's lock.
type lockOwner struct {
	pid       int
	run       string // run ID
	machine   string
	startTime uint64 // the process's start time, in clock ticks since boot; 0 if unknown
}

// ownerFileSuffix is appended to a lock file's path to name the file that describes the lock's owner.
const ownerFileSuffix = ".holder"

// maxOwnerFileSize limits how many bytes of an owner file are read.
const maxOwnerFileSize = 4096

// ownerFileReadFlags opens an owner file without following a symlink or blocking on a pipe.
const ownerFileReadFlags = unix.O_RDONLY | unix.O_NOFOLLOW | unix.O_NONBLOCK | unix.O_CLOEXEC

// readLockOwner returns the process that owns the lock file f, or the zero value if f contains no PID. Details other
// than the PID come from a second file, and are omitted if that file can't be trusted.
func readLockOwner(f *os.File, path string) lockOwner {
	var owner lockOwner
	text, _ := io.ReadAll(io.NewSectionReader(f, 0, maxLockFileSize))
	firstLine, _, _ := strings.Cut(string(text), "\n")
	owner.pid, _ = strconv.Atoi(strings.TrimSpace(firstLine))
	if owner.pid == 0 {
		return owner
	}

	// The other details come from the owner file, which may be forged or stale. Trust it only if both files name the
	// same PID and belong to the same user.
	details, uid := readOwnerFile(path)
	if details.pid == owner.pid && uid == fileUID(f) {
		return details
	}
	return owner
}

// writeOwnerFile records o as the owner of the lock file at path, in a second file next to it. It ignores errors,
// because locks also work without that file.
func (o lockOwner) writeOwnerFile(path string) {
	path += ownerFileSuffix
	if !canReplaceOwnerFile(path) {
		return
	}

	// Always create a new file and never follow a symlink, because other users may be able to write to the directory.
	os.Remove(path)
	f, err := os.OpenFile(path, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o644)
	if err != nil {
		return
	}
	defer f.Close()
	if _, err := fmt.Fprintf(f, "%d\n%s\n%s\n%d\n", o.pid, o.run, o.machine, o.startTime); err != nil {
		os.Remove(path)
	}
}

// canReplaceOwnerFile reports whether the file at path may be replaced with the details of a lock's owner. It returns
// false for an unrelated file that happens to have that name.
func canReplaceOwnerFile(path string) bool {
	f, err := os.OpenFile(path, ownerFileReadFlags, 0)
	if err != nil {
		return true // for example, the file is missing or is a symlink
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxOwnerFileSize))
	if err != nil {
		return false
	}

	// An owner file has a PID on its first line, and at most three more lines.
	firstLine, rest, _ := strings.Cut(string(text), "\n")
	return isLockFileContent([]byte(firstLine)) && strings.Count(rest, "\n") <= 3
}

// readOwnerFile reads the file that records who holds the lock at lockPath. It returns the holder's details and the UID
// of that file's owner. It returns zero values if the file can't be opened.
func readOwnerFile(lockPath string) (owner lockOwner, uid uint32) {
	f, err := os.OpenFile(lockPath+ownerFileSuffix, ownerFileReadFlags, 0)
	if err != nil {
		return owner, 0
	}
	defer f.Close()
	lines := bufio.NewScanner(io.LimitReader(f, maxOwnerFileSize))
	for i := 0; lines.Scan(); i++ {
		switch line := lines.Text(); i {
		case 0:
			owner.pid, _ = strconv.Atoi(line)
		case 1:
			owner.run = line
		case 2:
			owner.machine = line
		case 3:
			owner.startTime, _ = strconv.ParseUint(line, 10, 64)
		}
	}
	return owner, fileUID(f)
}

func fileUID(f *os.File) uint32 {
	var st unix.Stat_t
	_ = unix.Fstat(int(f.Fd()), &st) // can't fail on an open file
	return st.Uid
}
