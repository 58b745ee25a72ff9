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

// ownerFileSuffix is appended to a lock file's path to name its owner file.
const ownerFileSuffix = ".holder"

// maxOwnerFileSize limits how many bytes of an owner file are read.
const maxOwnerFileSize = 4096

// ownerFileReadFlags opens an owner file without following a symlink or blocking on a pipe.
const ownerFileReadFlags = unix.O_RDONLY | unix.O_NOFOLLOW | unix.O_NONBLOCK | unix.O_CLOEXEC

// readLockOwner returns the owner of a lock, or the zero value if lockFile contains no PID. The other details about the
// owner come from a separate file. If that file can't be trusted, only the PID is set.
func readLockOwner(lockFile *os.File, lockPath string) lockOwner {
	text, _ := io.ReadAll(io.NewSectionReader(lockFile, 0, maxLockFileSize))
	firstLine, _, _ := strings.Cut(string(text), "\n")
	pid, _ := strconv.Atoi(strings.TrimSpace(firstLine))
	if pid == 0 {
		return lockOwner{}
	}

	// The owner file may be forged or stale. Trust it only if both files name the same PID and belong to the same user.
	owner, ownerFileUID := readOwnerFile(lockPath)
	if owner.pid == pid && ownerFileUID == fileUID(lockFile) {
		return owner
	}
	return lockOwner{pid: pid}
}

// writeOwnerFile writes o to the owner file of the lock at lockPath. It ignores errors, because the file is optional.
func (o lockOwner) writeOwnerFile(lockPath string) {
	path := lockPath + ownerFileSuffix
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

// canReplaceOwnerFile reports whether a new owner file may be written at path. It returns false if an unrelated file
// happens to have that name.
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

// readOwnerFile reads the file that says who holds the lock at lockPath. It also returns the ID of the user who owns
// that file. It returns zero values if the file can't be opened. Fields that are missing from the file stay empty.
func readOwnerFile(lockPath string) (owner lockOwner, uid uint32) {
	f, err := os.OpenFile(lockPath+ownerFileSuffix, ownerFileReadFlags, 0)
	if err != nil {
		return owner, 0
	}
	defer f.Close()

	var lines [4]string
	scanner := bufio.NewScanner(io.LimitReader(f, maxOwnerFileSize))
	for i := 0; i < len(lines) && scanner.Scan(); i++ {
		lines[i] = scanner.Text()
	}
	owner.pid, _ = strconv.Atoi(lines[0])
	owner.run = lines[1]
	owner.machine = lines[2]
	owner.startTime, _ = strconv.ParseUint(lines[3], 10, 64)
	return owner, fileUID(f)
}

func fileUID(f *os.File) uint32 {
	var st unix.Stat_t
	_ = unix.Fstat(int(f.Fd()), &st) // can't fail on an open file
	return st.Uid
}
