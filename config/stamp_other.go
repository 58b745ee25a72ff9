//go:build !linux

package config

import "io/fs"

// fileStamp returns zeros, because a file's inode number and ctime are read only on Linux. Other systems detect changes
// by size and modification time.
func fileStamp(fs.FileInfo) (inode uint64, ctime int64) { return 0, 0 }
