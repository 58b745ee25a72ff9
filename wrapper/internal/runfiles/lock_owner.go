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

// lockOwner identifies the process and run that hold a job's lock.
type lockOwner struct {
	pid       int
	run       string // run ID
	machine   string
	startTime uint64 // of the process, in clock ticks since boot; 0 if unknown
}

// ownerFileSuffix is appended to a lock file's path to name its owner file, which stores all fields of a lockOwner. The
// lock file itself can hold only the PID, because the Python Saltpeter's wrapper parses the whole content as a PID.
// Locks also work without an owner file.
const ownerFileSuffix = ".holder"

// maxOwnerFileSize limits how many bytes of an owner file are read.
const maxOwnerFileSize = 4096

// ownerFileReadFlags opens an owner file without following a symlink or blocking on a pipe.
const ownerFileReadFlags = unix.O_RDONLY | unix.O_NOFOLLOW | unix.O_NONBLOCK | unix.O_CLOEXEC

// readLockOwner returns the owner of the open lock file f, or the zero value if the file holds no PID.
//
// All details except the PID come from a second file, the owner file. That file may be forged or stale, so it is used
// only if both files name the same PID and belong to the same user.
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

// writeOwnerFile writes o to the owner file, which is next to the lock file at path and describes who holds the lock.
// Errors are ignored. It never follows a symlink, because the directory may be writable by other users.
func (o lockOwner) writeOwnerFile(path string) {
	path += ownerFileSuffix
	// Don't overwrite an unrelated file.
	if !canReplaceOwnerFile(path) {
		return
	}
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

// canReplaceOwnerFile reports whether the file at path may be overwritten with the details of a lock's owner. This
// protects unrelated files that happen to have the same name.
//
// It returns true if the content looks like an owner file. It also returns true if the file can't be opened, for
// example because it is missing or a symlink.
func canReplaceOwnerFile(path string) bool {
	f, err := os.OpenFile(path, ownerFileReadFlags, 0)
	if err != nil {
		return true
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

// readOwnerFile returns the content of a lock's owner file, and the user that the file belongs to. It returns zero
// values if there is no owner file.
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
