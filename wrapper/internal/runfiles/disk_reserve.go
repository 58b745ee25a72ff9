package runfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// diskReserve is the path of a directory of spare files, each of which occupies a disk block. When the disk is full,
// the wrapper reuses these files as lock files and journal entries, so that a job that frees up space can still start.
type diskReserve string

// maxReserveFiles is the number of files that a diskReserve keeps. A running command uses one or two.
const maxReserveFiles = 16

func (r diskReserve) filePath(n int) string {
	return filepath.Join(string(r), fmt.Sprintf("spare-%d", n))
}

// moveSpareFileTo moves a file from the reserve to path, which must not exist. It returns ENOSPC if the reserve is
// empty.
func (r diskReserve) moveSpareFileTo(path string) error {
	for n := range maxReserveFiles {
		if err := renameNoReplace(r.filePath(n), path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return unix.ENOSPC
}

// recycle moves a file that is no longer needed into the reserve. If the reserve is full or the move fails, it removes
// the file.
func (r diskReserve) recycle(path string) error {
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
