package runfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// diskSpaceReserve is a directory of spare files that reserve disk space, one block each. The string is the directory's
// path. When the disk is full, the wrapper reuses the files for locks and journal entries, so that a cleanup job can
// still start.
type diskSpaceReserve string

// maxReserveFiles is the number of files that a diskSpaceReserve keeps. A running command uses one or two.
const maxReserveFiles = 16

func (r diskSpaceReserve) filePath(n int) string {
	return filepath.Join(string(r), fmt.Sprintf("spare-%d", n))
}

// moveSpareFileTo moves a spare file from the pool to path, which must not exist. It returns ENOSPC if the pool is
// empty.
func (r diskSpaceReserve) moveSpareFileTo(path string) error {
	for n := range maxReserveFiles {
		if err := renameNoReplace(r.filePath(n), path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return unix.ENOSPC
}

// recycle moves a file that is no longer needed into the pool. If the pool is full or the move fails, it removes the
// file.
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
