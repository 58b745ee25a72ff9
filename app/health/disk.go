package health

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// A disk without room ends the node: what it can't write it must not acknowledge. Three things keep that from taking the schedule
// along. Near the end a leader takes no more output. It waits on the machines, and so does the result of each command that has
// printed something, for it is taken in order: the jobs would stand still, so leadership goes to a node that has room. And a
// file holds room back that a node which starts on a full disk gives free.

const (
	diskLook = time.Second
	// reserveSize is what is held back, in bytes: hours of claims, starts and results, and a snapshot.
	reserveSize = 64 << 20
	// outputFloor is how much must be free for output to be taken; on a small disk DiskFail percent are enough.
	outputFloor = 4 * reserveSize
)

// DiskGuard watches the disk of the data directory.
type DiskGuard struct {
	dir  string
	stat func() (free, all uint64) // in place of the file system's own figures, if not nil
	log  *slog.Logger

	short atomic.Bool // output is not taken
	tight atomic.Bool // there is less than is to be free
	alarm atomic.Bool // this node leads although it is short, for nobody else has room
}

// NewDiskGuard gives that of a data directory. Stat, if not nil, takes the place of the file system's own figures.
func NewDiskGuard(dir string, stat func() (free, all uint64), log *slog.Logger) *DiskGuard {
	return &DiskGuard{dir: dir, stat: stat, log: log}
}

// Short says whether so little is free that output must wait.
func (g *DiskGuard) Short() bool { return g.short.Load() }

// Tight reports whether the disk has less room than is to be free: what can be given back is, at once.
func (g *DiskGuard) Tight() bool { return g.tight.Load() }

// Problem says what is wrong where this node leads, is short of room, and nobody else can lead instead; else it is empty.
func (g *DiskGuard) Problem() string {
	if g.alarm.Load() {
		return noRoom
	}
	return ""
}

// Free tells how much of the data directory's file system is free, and how large it is, in bytes; 0 and 0 if that can't be told. As in df(1),
// what is reserved for others counts as neither.
func (g *DiskGuard) Free() (free, all uint64) {
	if g.stat != nil {
		return g.stat()
	}
	var disk unix.Statfs_t
	if err := unix.Statfs(g.dir, &disk); err != nil {
		return 0, 0
	}
	return disk.Bavail * uint64(disk.Bsize), (disk.Blocks - disk.Bfree + disk.Bavail) * uint64(disk.Bsize)
}

// Room gives how many bytes can be stored before the disk counts as nearly full. Where that can't be told, nothing speaks against it.
func (g *DiskGuard) Room() uint64 {
	free, all := g.Free()
	if all == 0 {
		return math.MaxUint64
	}
	return free - min(free, floorOf(all))
}

func (g *DiskGuard) reserveFile() string { return filepath.Join(g.dir, "reserve") }

// floorOf gives how much must be free on a disk for output to be taken.
func floorOf(all uint64) uint64 { return min(outputFloor, all*DiskFail/100) }

// roomy says whether so much is free that the reserve can be held back as well, and output can be taken for a while.
func roomy(free, all uint64) bool { return free > floorOf(all)+2*reserveOf(all) }

// reserveOf gives the size of the reserve on a disk, which takes no noticeable part of a small one.
func reserveOf(all uint64) uint64 { return min(reserveSize, all/64) }

// spareOf is how much of a disk is to be free, in bytes: the oldest output goes before it has less. That is well above what output is
// refused at, for what comes within some seconds.
func spareOf(all uint64) uint64 { return floorOf(all) + min(outputFloor, all/8) }

// leastOutput is how much output stays however full a disk is: below it, others fill it.
const leastOutput = 16 << 20

// OutputRoom gives for how much output the disk has room, in bytes. Has is what output takes of it now, without what is given back anyway.
// Room for the next snapshot is kept free: it is written beside the older ones.
func (g *DiskGuard) OutputRoom(has, snapshot int64) uint64 {
	free, all := g.Free()
	if all == 0 {
		return 0
	}
	room := free + uint64(has)                                             //nolint:gosec // never negative
	return max(room-min(room, spareOf(all)+uint64(snapshot)), leastOutput) //nolint:gosec // as above
}

// Where no file sets output_total, it rises to a tenth of the smallest disk. mostOutput bounds that, because the memory of the store's
// index and the time of a search grow with it.
const (
	outputShare = 10
	mostOutput  = 8 << 30
)

// SmallestDisk gives what the disks of the nodes make of output_total and feed_total, 0 where they change nothing, and the node whose lack of
// room lowers the first most, if any. Large disks raise output_total only if raise is set.
func SmallestDisk(hosts map[string]Host, set *saltpeter.Settings, raise bool) (output, feed int64, node string) {
	most, events := uint64(set.OutputTotal), uint64(set.FeedTotal) //nolint:gosec // never negative
	share := uint64(mostOutput)                                    // if nobody answers, nothing that was kept so far is deleted for it
	for _, h := range hosts {
		if h.DiskAll > 0 {
			share = min(share, h.DiskAll/outputShare)
		}
	}
	if raise && share > most {
		most, output = share, int64(share) //nolint:gosec // bounded
	}
	for id, h := range hosts {
		if h.OutputRoom > 0 && h.OutputRoom < most {
			most, output, node = h.OutputRoom, int64(h.OutputRoom), id //nolint:gosec // less than it was
		}
		if share := max(h.DiskAll/16, leastFeed); h.DiskAll > 0 && share < events {
			events, feed = share, int64(share) //nolint:gosec // as above
		}
	}
	return output, feed, node
}

// leastFeed is how many bytes of events stay on the smallest disk.
const leastFeed = 32 << 20

// ShortenLog has a small disk hold less of Raft's log: its file never shrinks, and has up to 256 KiB for each entry.
func (g *DiskGuard) ShortenLog(t *cluster.Timings) {
	_, all := g.Free()
	if all == 0 || all >= 4<<30 || t.TrailingLogs != 0 || t.SnapshotBytes != 0 {
		return
	}
	t.TrailingLogs = max(all>>22, 32)            // a sixteenth of the disk at most
	t.SnapshotBytes = int64(min(all/16, 32<<20)) //nolint:gosec // small
}

// ReleaseReserve gives the reserve free if the node would not come up without it.
func (g *DiskGuard) ReleaseReserve() error {
	free, all := g.Free()
	if all == 0 || free >= reserveOf(all) {
		return nil
	}
	err := os.Remove(g.reserveFile())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		g.log.Error("the disk is full and its reserve is in use: free some space", "data", g.dir, "free", free)
	}
	return err
}

// Watch watches the disk as long as the node runs, and holds the reserve back once there is room for it.
func (g *DiskGuard) Watch(ctx context.Context) error {
	for sleep.For(ctx, diskLook) {
		free, all := g.Free()
		if all == 0 {
			continue
		}
		g.tight.Store(free < spareOf(all))
		floor := floorOf(all)
		if short := free < floor; short != g.short.Swap(short) {
			if short {
				g.log.Error("the disk is nearly full: output is no longer accepted and waits on the machines", "free", free, "floor", floor)
			} else {
				g.log.Info("the disk has room again: output is accepted", "free", free)
			}
		}
		if roomy(free, all) {
			g.holdReserve(int64(reserveOf(all)))
		}
	}
	return nil
}

// holdReserve makes the reserve if there is none. Without one the node works as well.
func (g *DiskGuard) holdReserve(size int64) {
	f, err := os.OpenFile(g.reserveFile(), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return // it is there, mostly
	}
	err = unix.Fallocate(int(f.Fd()), 0, 0, size)
	if err = errors.Join(err, f.Close()); err != nil {
		g.log.Debug("no reserve on this file system", "err", err)
	}
}

// noRoom is the fault of a leader that is short of room where no other node can lead instead.
const noRoom = "the leader's disk is nearly full and no node with free space can take over: output waits on the machines, and commands that " +
	"printed something are not recorded as ended"

// HandOnIfShort hands leadership on once this node is short of room and a voter isn't. Where there is none it stays and says so.
func (g *DiskGuard) HandOnIfShort(ctx context.Context, others Voters) error {
	defer g.alarm.Store(false)
	for sleep.For(ctx, diskLook) {
		if !g.short.Load() {
			g.alarm.Store(false)
			continue
		}
		if to := others.roomiest(ctx); to != "" && others.handTo(ctx, to) == nil {
			g.log.Warn("leadership transferred: this node's disk is nearly full", "node", others.Roster.NameOf(to))
			<-ctx.Done() // the cluster ends what is handed on
			return nil
		}
		g.alarm.Store(true)
	}
	return nil
}
