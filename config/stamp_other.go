//go:build !linux

package config

import "io/fs"

// fileStamp returns zeros. On systems other than Linux, changes are detected by size and mtime.
func fileStamp(fs.FileInfo) (inode uint64, ctime int64) { return 0, 0 }
