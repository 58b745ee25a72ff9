package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/units"
)

const (
	// roomFactor is how much room a restore takes on each node, in sizes of the backup: in the log, in the files of output, and in the next
	// snapshot.
	roomFactor = 3
	// spoolLook is after how many bytes a backup that comes in has its room looked at again.
	spoolLook = 4 << 20
)

var errNoRoom = errors.New("the disk of this node has no room for the backup")

// spool is the file of a backup that comes in. It takes no more than the disk can bear.
type spool struct {
	*os.File
	room func() uint64
	left int // bytes until the next look
}

// Write implements io.Writer.
func (s *spool) Write(p []byte) (int, error) {
	if s.left -= len(p); s.left < 0 {
		if s.room() < spoolLook {
			return 0, errNoRoom
		}
		s.left = spoolLook
	}
	return s.File.Write(p)
}

// checkRoom refuses a backup for which a member that answers has no room: it would end at the full disk.
func (b *Backups) checkRoom(ctx context.Context, file *os.File) error {
	info, err := file.Stat()
	if err != nil {
		return fmt.Errorf("inspect the backup: %w", err)
	}
	need := roomFactor * uint64(info.Size())
	room := b.Room(ctx)
	var short []string
	for _, id := range slices.Sorted(maps.Keys(room)) {
		if room[id] < need {
			short = append(short, fmt.Sprintf("%s has %s", b.Roster.NameOf(id), units.ShowSize(int64(room[id]))))
		}
	}
	if len(short) == 0 {
		return nil
	}
	return saltpeter.Errorf(saltpeter.CodeConflict, "this restore needs about %s on each node: %s", units.ShowSize(int64(need)), strings.Join(short, ", ")).
		WithHint("make room there; nothing was changed")
}
