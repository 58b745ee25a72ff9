package fileutil

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// ErrUntrustedLink is wrapped by the error for a hard link or an untrusted symbolic link. Another user may have created
// such a link to redirect writes to a different file.
var ErrUntrustedLink = errors.New("refusing to open a hard link or untrusted symlink")

// OpenAppend opens a file for appending, with optional extra flags such as os.O_CREATE. As in most programs, the
// process's umask decides who may read a new file. isSymlink reports whether path is a symbolic link.
//
// OpenAppend is meant for directories that other users can write to, where a name may be a link to any file. It rejects
// a file that has several hard links. It follows a symbolic link only if the link belongs to this user or root, and no
// other user can replace it.
func OpenAppend(path string, extraFlags int) (f *os.File, isSymlink bool, err error) {
	flags := os.O_WRONLY | os.O_APPEND | extraFlags
	f, err = os.OpenFile(path, flags|unix.O_NOFOLLOW, 0o666)
	isSymlink = errors.Is(err, unix.ELOOP)
	if isSymlink {
		if !isTrustedSymlink(path) {
			return nil, true, fmt.Errorf("open %s: %w", path, ErrUntrustedLink)
		}
		f, err = os.OpenFile(path, flags, 0o666)
	}
	if err != nil || isSymlink {
		return f, isSymlink, err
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

// isTrustedSymlink reports whether the link at path belongs to this user or root, and is in a directory where no other
// user can replace it.
func isTrustedSymlink(path string) bool {
	var link, dir unix.Stat_t
	if unix.Lstat(path, &link) != nil || unix.Stat(filepath.Dir(path), &dir) != nil {
		return false
	}
	othersCanReplace := dir.Mode&0o022 != 0 && dir.Mode&unix.S_ISVTX == 0
	return isTrustedUser(link.Uid) && isTrustedUser(dir.Uid) && !othersCanReplace
}

func isTrustedUser(uid uint32) bool { return uid == 0 || int(uid) == os.Geteuid() }
