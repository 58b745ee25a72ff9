package health

import (
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// Job logs are only a copy of the stored output, so they must never take the room that the data needs.

const (
	// maxRoomToGrow is how much the data can still grow when the job logs pause. On a small disk, it is a quarter.
	maxRoomToGrow = 1 << 30
	// sameFreeSpace is the difference up to which two file systems seem to draw on the same space.
	sameFreeSpace = 4 << 20
)

// AllowJobLogs reports whether job logs may be written to dir now. snapshotBytes is the size of a Raft snapshot.
func (g *DiskGuard) AllowJobLogs(dir string, snapshotBytes int64) bool {
	free, total := g.Free()
	roomToGrow := min(maxRoomToGrow, total/4)
	wasPaused := g.PausedJobLogDir() != ""
	if wasPaused {
		roomToGrow += roomToGrow / 4 // so that they don't pause again at once
	}
	needed := freeBytesToMaintain(total) + uint64(snapshotBytes) + roomToGrow //nolint:gosec // never negative

	if dir == "" || total == 0 || free >= needed || !shareSpace(dir, g.dir) {
		g.pausedJobLogs.Store("")
		if wasPaused {
			g.log.Info("job logs are no longer paused", "free", free)
		}
		return true
	}
	g.pausedJobLogs.Store(dir)
	if !wasPaused {
		g.log.Warn("job logs are paused to leave room for the data", "dir", dir, "free", free)
	}
	return false
}

// PausedJobLogDir returns the directory that AllowJobLogs has last refused, or "".
func (g *DiskGuard) PausedJobLogDir() string {
	dir, _ := g.pausedJobLogs.Load().(string)
	return dir
}

// shareSpace reports whether files in logDir, which may not exist yet, leave less room in dataDir. Subvolumes and
// container volumes can do so although they are different devices.
func shareSpace(logDir, dataDir string) bool {
	var logs, data unix.Stat_t
	for unix.Stat(logDir, &logs) != nil && logDir != filepath.Dir(logDir) {
		logDir = filepath.Dir(logDir)
	}
	if unix.Stat(dataDir, &data) == nil && logs.Dev == data.Dev {
		return true
	}
	freeForLogs, _ := diskSpace(logDir)
	freeForData, _ := diskSpace(dataDir)
	return max(freeForLogs, freeForData)-min(freeForLogs, freeForData) < sameFreeSpace
}

func (f *Findings) checkJobLogs(node, pausedDir, problem string) {
	if problem != "" {
		text := "can't write its job logs: " + problem
		f.Add(api.LevelWarn, "disk", node, "they catch up once that is fixed", "%s", text)
		f.raise(model.AlertHealth, "the job logs of "+node, "Node "+node+" "+text)
	}
	if pausedDir == "" {
		return
	}
	const hint = "delete or compress old logs, move logdir to another disk, or lower output_total"
	f.Add(api.LevelWarn, "disk", node, hint, "its job logs in %s are paused to leave room for its data", pausedDir)
	f.raise(model.AlertHealth, "the job logs of "+node,
		"Node "+node+" has paused its job logs in "+pausedDir+" to leave room for its data: "+hint)
}
