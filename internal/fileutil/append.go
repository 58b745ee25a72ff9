package fileutil

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// This file opens files that lie where others than this user may write: there a name may be a link that leads to any file.

// ErrUntrustedLink is under the error about a name that somebody may have put there to have another file written.
var ErrUntrustedLink = errors.New("a second name of another file, or a link that others could have made")

// OpenAppend opens a file to append to it; more flags may be given, such as os.O_CREATE. Who may read a new one is up to the process's umask, as with
// most programs. A link counts only if this user or root made it and nobody else could have.
func OpenAppend(path string, more int) (f *os.File, linked bool, err error) {
	flags := os.O_WRONLY | os.O_APPEND | more
	f, err = os.OpenFile(path, flags|unix.O_NOFOLLOW, 0o666)
	if linked = errors.Is(err, unix.ELOOP); linked {
		if !ownLink(path) {
			return nil, true, fmt.Errorf("open %s: %w", path, ErrUntrustedLink)
		}
		f, err = os.OpenFile(path, flags, 0o666)
	}
	if err != nil || linked {
		return f, linked, err
	}
	var st unix.Stat_t
	if err = unix.Fstat(int(f.Fd()), &st); err == nil && st.Nlink > 1 {
		err = fmt.Errorf("open %s: %w", path, ErrUntrustedLink)
	}
	if err != nil {
		return nil, false, errors.Join(err, f.Close())
	}
	return f, false, nil
}

// ownLink reports whether a link is this user's or root's, in a directory where no one else can replace it.
func ownLink(path string) bool {
	var link, dir unix.Stat_t
	if unix.Lstat(path, &link) != nil || unix.Stat(filepath.Dir(path), &dir) != nil {
		return false
	}
	return trusted(link.Uid) && trusted(dir.Uid) && (dir.Mode&0o022 == 0 || dir.Mode&unix.S_ISVTX != 0)
}

func trusted(uid uint32) bool { return uid == 0 || int(uid) == os.Geteuid() }
