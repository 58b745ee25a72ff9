package config

import (
	"io/fs"
	"syscall"
)

// fileStamp returns a file's inode number and its status change time (ctime) in nanoseconds. They reveal a change even
// if the file keeps its size and modification time, because programs can't set the ctime.
func fileStamp(info fs.FileInfo) (inode uint64, ctime int64) {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return st.Ino, st.Ctim.Nano()
	}
	return 0, 0
}
