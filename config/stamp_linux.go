package config

import (
	"io/fs"
	"syscall"
)

// fileStamp returns a file's inode number, and its ctime in nanoseconds. These reveal a change even if the size and
// mtime stay the same, because tools can't set the ctime back.
func fileStamp(info fs.FileInfo) (inode uint64, ctime int64) {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return st.Ino, st.Ctim.Nano()
	}
	return 0, 0
}
