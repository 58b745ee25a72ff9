package buildinfo

import (
	"os"
	"runtime/debug"
	"time"
)

// BuildTime returns when the binary was built. That is the commit time of its sources if the build recorded it, and
// otherwise the modification time of the executable. It returns the zero time if neither is known.
func BuildTime() time.Time {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, setting := range info.Settings {
			if setting.Key != "vcs.time" {
				continue
			}
			if commitTime, err := time.Parse(time.RFC3339, setting.Value); err == nil {
				return commitTime
			}
		}
	}

	path, err := os.Executable()
	if err != nil {
		return time.Time{}
	}
	info, err := os.Stat(path)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}
