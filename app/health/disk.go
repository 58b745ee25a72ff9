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

	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// A node stops when its disk is full, because it must not acknowledge entries that it can't write. Three measures keep
// a full disk from stopping the schedule:
//
//   - When its disk is nearly full, the leader stops accepting output, which then waits on the machines.
//   - A command's result is accepted only after its output, so jobs would stall. The leader therefore transfers
//     leadership to a node with free space.
//   - A reserve file holds back some space. A node that starts on a full disk deletes it.
//
// As free space shrinks, job logs pause first. Then the oldest output is deleted (freeBytesToMaintain), and then new
// output is refused (minFreeBytes). The reserve is released last (emergencyReserveFileSize).

const (
	diskCheckInterval = time.Second
	// maxReserveBytes is the most disk space that a node holds back for emergencies. It is enough for a snapshot, and
	// for hours of log entries without job output.
	maxReserveBytes = 64 << 20
	// minFreeBytesForOutput is how much free disk space a node needs to accept job output. On a small disk, the
	// requirement drops to MinFreeDiskPercent percent of the disk's size.
	minFreeBytesForOutput = 4 * maxReserveBytes
)

// DiskGuard monitors the free space on the data directory's file system.
type DiskGuard struct {
	dir  string
	stat func() (free, total uint64) // replaces statfs if not nil
	log  *slog.Logger

	nearlyFull  atomic.Bool // output is not accepted
	lowOnSpace  atomic.Bool // free space is below freeBytesToMaintain
	noSuccessor atomic.Bool // this node leads with a nearly full disk, because no other node has space

	pausedJobLogs atomic.Value // a string; see PausedJobLogDir
}

// NewDiskGuard returns a DiskGuard for a data directory. stat is optional. If it is set, the guard calls it to get the
// disk's free and total bytes, instead of asking the file system.
func NewDiskGuard(dir string, stat func() (free, total uint64), log *slog.Logger) *DiskGuard {
	return &DiskGuard{dir: dir, stat: stat, log: log}
}

// Watch measures the free disk space periodically until ctx ends. When there is ample space, it also creates the
// reserve file, which holds back some space for emergencies.
func (g *DiskGuard) Watch(ctx context.Context) error {
	for sleep.UntilNextPoll(ctx, diskCheckInterval) {
		free, total := g.Free()
		if total == 0 {
			continue // the disk's size is unknown
		}

		g.lowOnSpace.Store(free < freeBytesToMaintain(total))
		minFree := minFreeBytes(total)
		nearlyFull := free < minFree
		wasNearlyFull := g.nearlyFull.Swap(nearlyFull)
		switch {
		case nearlyFull && !wasNearlyFull:
			g.log.Error("the disk is nearly full: output is no longer accepted and waits on the machines",
				"free", free, "floor", minFree)
		case wasNearlyFull && !nearlyFull:
			g.log.Info("the disk has room again: output is accepted", "free", free)
		}
		if hasAmpleSpace(free, total) {
			g.createReserveFile(int64(emergencyReserveFileSize(total)))
		}
	}
	return nil
}

// TransferIfNearlyFull waits for this node's disk to become nearly full, and then transfers leadership to a voter with
// free space. While there is no such voter, [DiskGuard.Warning] returns a warning. The call returns when ctx ends.
func (g *DiskGuard) TransferIfNearlyFull(ctx context.Context, voters Voters) error {
	defer g.noSuccessor.Store(false)
	for sleep.UntilNextPoll(ctx, diskCheckInterval) {
		if !g.nearlyFull.Load() {
			g.noSuccessor.Store(false)
			continue
		}

		successor := voters.pickNextLeader(ctx, func(host *HostReport) bool { return !host.Behind })
		if successor == "" {
			g.noSuccessor.Store(true)
			continue
		}
		if err := voters.transferTo(ctx, successor); err != nil {
			g.noSuccessor.Store(true)
			continue
		}

		g.log.Warn("leadership transferred: this node's disk is nearly full", "node", voters.Roster.NameOf(successor))
		<-ctx.Done() // the cluster cancels ctx after a transfer
		return nil
	}
	return nil
}

// diskFullProblem is the message for a leader whose disk is nearly full while no other node can take over.
const diskFullProblem = "the leader's disk is nearly full and no node with free space can take over: " +
	"output waits on the machines, and commands that printed something are not recorded as ended"

// Warning returns a warning if this leader's disk is nearly full and no other node can take over. Otherwise it returns
// "".
func (g *DiskGuard) Warning() string {
	if g.noSuccessor.Load() {
		return diskFullProblem
	}
	return ""
}

// NearlyFull reports whether the disk is so full that output must not be accepted.
func (g *DiskGuard) NearlyFull() bool { return g.nearlyFull.Load() }

// LowOnSpace reports whether the disk has less free space than it should (see freeBytesToMaintain). If so, the caller
// should reclaim any space that it can right away.
func (g *DiskGuard) LowOnSpace() bool { return g.lowOnSpace.Load() }

// Free returns the free and total bytes of the data directory's file system, or zeros if they are unknown. Like df(1),
// it leaves out the blocks that are reserved for other users.
func (g *DiskGuard) Free() (free, total uint64) {
	if g.stat != nil {
		return g.stat()
	}
	return diskSpace(g.dir)
}

func diskSpace(dir string) (free, total uint64) {
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil {
		return 0, 0
	}

	blockSize := uint64(disk.Bsize)
	usedBlocks := disk.Blocks - disk.Bfree
	return disk.Bavail * blockSize, (usedBlocks + disk.Bavail) * blockSize
}

// Available returns how many more bytes can be stored before the disk is nearly full. It returns math.MaxUint64 if the
// disk's size is unknown.
func (g *DiskGuard) Available() uint64 {
	free, total := g.Free()
	if total == 0 {
		return math.MaxUint64
	}
	return subtractOrZero(free, minFreeBytes(total))
}

// ReleaseReserve lets a node start on a full disk. If almost no space is left, it deletes the reserve file, which
// exists only to hold back space for this emergency.
func (g *DiskGuard) ReleaseReserve() error {
	free, total := g.Free()
	if total == 0 || free >= emergencyReserveFileSize(total) {
		return nil
	}

	err := os.Remove(g.reserveFilePath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		g.log.Error("the disk is full and its reserve is in use: free some space", "data", g.dir, "free", free)
	}
	return err
}

// createReserveFile creates the file that holds back disk space for emergencies, if it does not exist. Errors are not
// fatal, because the node also works without the file.
func (g *DiskGuard) createReserveFile(size int64) {
	f, err := os.OpenFile(g.reserveFilePath(), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return // usually because the file already exists
	}

	if g.stat != nil {
		size = min(size, 2<<20) // a simulated disk must not fill the real one
	}
	const defaultMode, offset = 0, 0
	err = unix.Fallocate(int(f.Fd()), defaultMode, offset, size)
	if err = errors.Join(err, f.Close()); err != nil {
		g.log.Debug("can't reserve disk space on this file system", "err", err)
		// Remove the file, so that the next check tries again. If the file system can't allocate space at all, keep the
		// file to prevent further attempts.
		if !errors.Is(err, errors.ErrUnsupported) {
			_ = os.Remove(g.reserveFilePath())
		}
	}
}

func (g *DiskGuard) reserveFilePath() string { return filepath.Join(g.dir, "reserve") }

// emergencyReserveFileSize returns how many bytes to hold back for emergencies on a disk of the given size.
func emergencyReserveFileSize(total uint64) uint64 { return min(maxReserveBytes, total/64) }

// minFreeBytes returns how many bytes must be free on a disk of the given size for output to be accepted.
func minFreeBytes(total uint64) uint64 {
	return min(minFreeBytesForOutput, total*MinFreeDiskPercent/100)
}

// hasAmpleSpace reports whether a disk has enough free space for both the emergency reserve file and a good amount of
// job output.
func hasAmpleSpace(free, total uint64) bool {
	return free > minFreeBytes(total)+2*emergencyReserveFileSize(total)
}

// freeBytesToMaintain returns how many bytes should stay free on a disk of the given size. The oldest output is deleted
// to keep that much free.
func freeBytesToMaintain(total uint64) uint64 {
	// Stay well above the level at which output is refused. The margin holds a few seconds of incoming output, and the
	// segments that compaction rewrites. Those are as large on a small disk as on any other.
	const roomToCompact = 60 << 20
	margin := max(min(minFreeBytesForOutput, total/8), min(roomToCompact, total*2/5))
	return minFreeBytes(total) + margin
}

// subtractOrZero returns a - b, or 0 if b is larger than a.
func subtractOrZero(a, b uint64) uint64 { return a - min(a, b) }
