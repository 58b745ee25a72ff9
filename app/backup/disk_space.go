package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

const (
	// restoreSpaceFactor is the disk space that a restore needs on each node, as a multiple of the backup's size. A
	// node stores the data three times: in the Raft log, in its output files and in its next snapshot.
	restoreSpaceFactor = 3
	// spaceCheckIntervalBytes is how much of an incoming backup is written between two checks of the free disk space.
	spaceCheckIntervalBytes = 4 << 20
)

var errDiskFull = errors.New("the disk of this node has no room for the backup")

// incomingBackupFile is the temporary file for a backup that is being received. Writes fail with errDiskFull before the
// disk fills up.
type incomingBackupFile struct {
	*os.File
	freeSpace       func() uint64 // returns how many more bytes the disk can take
	bytesUntilCheck int           // how much may be written before freeSpace is called again
}

// Write implements io.Writer.
func (s *incomingBackupFile) Write(p []byte) (int, error) {
	s.bytesUntilCheck -= len(p)
	if s.bytesUntilCheck < 0 {
		if s.freeSpace() < spaceCheckIntervalBytes {
			return 0, errDiskFull
		}
		s.bytesUntilCheck = spaceCheckIntervalBytes
	}
	return s.File.Write(p)
}

// checkDiskSpace returns an error if a reachable member has too little free space to restore the given backup file.
// Such a member would exit when its disk fills up.
func (b *Backups) checkDiskSpace(ctx context.Context, file *os.File) error {
	info, err := file.Stat()
	if err != nil {
		return fmt.Errorf("inspect the backup: %w", err)
	}
	need := restoreSpaceFactor * uint64(info.Size())
	freeByNode := b.AvailableSpace(ctx)
	var shortages []string
	for _, id := range slices.Sorted(maps.Keys(freeByNode)) {
		if freeByNode[id] < need {
			free := units.FormatSize(int64(freeByNode[id]))
			shortages = append(shortages, fmt.Sprintf("%s has %s", b.Roster.NameOf(id), free))
		}
	}
	if len(shortages) == 0 {
		return nil
	}
	return model.Errorf(model.CodeConflict, "this restore needs about %s on each node: %s",
		units.FormatSize(int64(need)), strings.Join(shortages, ", ")).
		WithHint("make room there; nothing was changed")
}
