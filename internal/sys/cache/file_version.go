package cache

import "os"

// FileVersion changes when a file is created or replaced. It shows when something that was read from it is outdated.
type FileVersion struct{ size, modifiedNanos int64 }

// VersionOfFile returns the zero version if path is empty, or the file is missing.
func VersionOfFile(path string) FileVersion {
	if path == "" {
		return FileVersion{}
	}
	info, err := os.Stat(path)
	if err != nil {
		return FileVersion{}
	}
	return FileVersion{info.Size(), info.ModTime().UnixNano()}
}
