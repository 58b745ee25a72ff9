package runfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// diskSpaceReserve is the path of a directory of spare files, each of which holds on to one disk block. When the disk
// is full, the wrapper reuses these files for locks and journal entries, so that a cleanup job can still start.
type diskSpaceReserve string

// maxReserveFiles is the most spare files that a diskSpaceReserve keeps. On a full disk, each running command needs one
// or two of them.
const maxReserveFiles = 16

func (r diskSpaceReserve) filePath(n int) string {
	return filepath.Join(string(r), fmt.Sprintf("spare-%d", n))
}

// moveSpareFileTo moves one of the reserve's spare files to path, which must not exist. It returns ENOSPC if no spare
// file is left.
func (r diskSpaceReserve) moveSpareFileTo(path string) error {
	for n := range maxReserveFiles {
		if err := renameNoReplace(r.filePath(n), path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return unix.ENOSPC
}

// recycle keeps an unneeded file as a spare, by moving it into the reserve. If the reserve is full or the move fails,
// recycle deletes the file instead.
func (r diskSpaceReserve) recycle(path string) error {
	for n := range maxReserveFiles {
		err := renameNoReplace(path, r.filePath(n))
		if err == nil {
			return nil
		}
		if !errors.Is(err, fs.ErrExist) {
			break
		}
	}
	return os.Remove(path)
}

// renameNoReplace renames a file, and fails if the destination exists.
func renameNoReplace(from, to string) error {
	return unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_NOREPLACE)
}
