package config

import (
	"io/fs"
	"syscall"
)

// fileStamp returns a file's inode number and ctime in nanoseconds. They reveal a write or replacement that keeps the
// size and mtime, because tools can't set the ctime back.
func fileStamp(info fs.FileInfo) (inode uint64, ctime int64) {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return st.Ino, st.Ctim.Nano()
	}
	return 0, 0
}
