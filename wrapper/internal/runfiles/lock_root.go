package runfiles

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

// openRootOnlyLockFile opens or creates a lock file that only root can lock, in a world-writable directory such as
// /tmp. It replaces any file that another user has put at path, because that user could otherwise block root's jobs.
//
// guardPath must name a file that only root can open.
func openRootOnlyLockFile(path, guardPath string) (*os.File, error) {
	// Lock the guard file first. Otherwise two wrappers could create the lock file at once, and each could replace the
	// other's file.
	guard, err := os.OpenFile(guardPath, unix.O_RDWR|unix.O_CREAT|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, err
	}
	defer guard.Close()
	if err := unix.Flock(int(guard.Fd()), unix.LOCK_EX); err != nil {
		return nil, fmt.Errorf("lock %s: %w", guardPath, err)
	}

	if f, err := os.OpenFile(path, lockOpenFlags, 0); err == nil {
		if isTrustedRootLock(f, path) {
			return f, nil
		}
		f.Close()
	}
	return replaceWithNewFile(path)
}

// replaceWithNewFile replaces whatever is at the given path with an empty file. Only the current user can open the new
// file.
func replaceWithNewFile(path string) (*os.File, error) {
	f, err := os.CreateTemp(filepath.Dir(path), ".sp_wrapper-*")
	if err != nil {
		return nil, err
	}

	err = os.Rename(f.Name(), path)
	// If a directory is in the way, rename it and leave its contents alone. Another user may create it again.
	const maxTries = 10
	for tries := 0; errors.Is(err, fs.ErrExist) && tries < maxTries; tries++ {
		_ = os.Rename(path, path+".moved-"+rand.Text())
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		os.Remove(f.Name())
		f.Close()
		return nil, err
	}
	return f, nil
}

// isTrustedRootLock reports whether root can safely use f as a lock file. The file must belong to root. Normally it
// must also be inaccessible to other users, because anyone who can open it can lock it.
func isTrustedRootLock(f *os.File, path string) bool {
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return false
	}
	isRegular := st.Mode&unix.S_IFMT == unix.S_IFREG
	ownedByRoot := st.Uid == 0
	hasOneName := st.Nlink == 1 // otherwise it may be a hard link to an unrelated file of root's
	if !isRegular || !ownedByRoot || !hasOneName {
		return false
	}
	onlyRootCanOpen := st.Mode&0o077 == 0
	if onlyRootCanOpen {
		return true
	}

	// The older Python wrapper creates world-readable lock files. Trust such a file while the process that it names is
	// alive.
	owner := readLockOwner(f, path)
	return procfs.IsAlive(owner.pid, owner.startTime)
}
