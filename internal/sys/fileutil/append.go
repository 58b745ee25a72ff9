package fileutil

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// ErrUntrustedLink means that a file was not opened because it is a hard link or an untrusted symbolic link. Another
// user may have created such a link to redirect writes to a different file.
var ErrUntrustedLink = errors.New("refusing to open a hard link or untrusted symlink")

// OpenAppend opens a file for appending, with optional extra flags such as os.O_CREATE. isSymlink reports whether path
// is a symbolic link.
//
// It is meant for directories that other users can write to, so it rejects a file that has several hard links. It
// follows a symbolic link only if the link belongs to this user or root, and no other user can replace it.
func OpenAppend(path string, extraFlags int) (f *os.File, isSymlink bool, err error) {
	const mode = 0o640 // logs hold the output of commands
	flags := os.O_WRONLY | os.O_APPEND | extraFlags

	f, err = os.OpenFile(path, flags|unix.O_NOFOLLOW, mode)
	isSymlink = errors.Is(err, unix.ELOOP)
	if isSymlink {
		if !isTrustedSymlink(path) {
			return nil, isSymlink, fmt.Errorf("open %s: %w", path, ErrUntrustedLink)
		}
		f, err = os.OpenFile(path, flags, mode)
		return f, isSymlink, err
	}
	if err != nil {
		return nil, isSymlink, err
	}

	if err := checkNoHardLinks(f); err != nil {
		return nil, isSymlink, errors.Join(err, f.Close())
	}
	return f, isSymlink, nil
}

// HideFromOthers leaves access to a regular file only to its owner and its group.
func HideFromOthers(f *os.File) error {
	const others = 0o007
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() || info.Mode()&others == 0 {
		return err
	}
	if err := f.Chmod(info.Mode() &^ others); err != nil {
		return fmt.Errorf("other users can read the file, so run chmod o= on it: %w", err)
	}
	return nil
}

func checkNoHardLinks(f *os.File) error {
	var stat unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &stat); err != nil {
		return err
	}
	if stat.Nlink > 1 {
		return fmt.Errorf("open %s: %w", f.Name(), ErrUntrustedLink)
	}
	return nil
}

// isTrustedSymlink reports whether the link at path belongs to this user or root, and is in a directory where no other
// user can replace it.
func isTrustedSymlink(path string) bool {
	var link, dir unix.Stat_t
	if unix.Lstat(path, &link) != nil || unix.Stat(filepath.Dir(path), &dir) != nil {
		return false
	}
	othersCanWrite := dir.Mode&(unix.S_IWGRP|unix.S_IWOTH) != 0
	isSticky := dir.Mode&unix.S_ISVTX != 0 // users can then replace only their own files, as in /tmp
	othersCanReplace := othersCanWrite && !isSticky
	return isTrustedUser(link.Uid) && isTrustedUser(dir.Uid) && !othersCanReplace
}

func isTrustedUser(uid uint32) bool { return uid == 0 || int(uid) == os.Geteuid() }
