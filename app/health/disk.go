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

// A node stops when its disk is full, because it must not acknowledge entries that it can't write. Three measures keep
// a full disk from stopping the schedule:
//
//   - When its disk is nearly full, the leader stops accepting output, which then waits on the machines.
//   - Updates are accepted in order, so the result of any command that printed output waits too, and jobs would stall.
//     The leader therefore transfers leadership to a node with free space.
//   - A reserve file holds back some space. A node that starts on a full disk deletes it.

const (
	diskCheckInterval = time.Second
	// maxReserveBytes is the size of the reserve file on a large disk. It is enough for a snapshot and for hours of
	// claims, starts and results.
	maxReserveBytes = 64 << 20
	// minFreeBytesForOutput is the free disk space that a node needs to accept output. On a small disk,
	// MinFreeDiskPercent applies instead.
	minFreeBytesForOutput = 4 * maxReserveBytes
)

// DiskGuard monitors the free space on the data directory's file system.
type DiskGuard struct {
	dir  string
	stat func() (free, total uint64) // replaces statfs if not nil
	log  *slog.Logger

	nearlyFull  atomic.Bool // output is not accepted
	lowOnSpace  atomic.Bool // free space is below targetFreeBytes
	noSuccessor atomic.Bool // this node leads with a nearly full disk, because no other node has space
}

// NewDiskGuard returns a DiskGuard for a data directory. If stat is not nil, it is used instead of querying the file
// system.
func NewDiskGuard(dir string, stat func() (free, total uint64), log *slog.Logger) *DiskGuard {
	return &DiskGuard{dir: dir, stat: stat, log: log}
}

// NearlyFull reports whether the disk is so full that output must not be accepted.
func (g *DiskGuard) NearlyFull() bool { return g.nearlyFull.Load() }

// LowOnSpace reports whether the disk has less free space than it should (see targetFreeBytes). If so, the caller
// should reclaim any space that it can right away.
func (g *DiskGuard) LowOnSpace() bool { return g.lowOnSpace.Load() }

// Problem returns a warning if this leader's disk is nearly full and no other node can take over. Otherwise it returns
// "".
func (g *DiskGuard) Problem() string {
	if g.noSuccessor.Load() {
		return diskFullProblem
	}
	return ""
}

// Free returns the free and total size of the data directory's file system in bytes, or zeros if they are unknown. As
// in df(1), blocks that are reserved for other users count toward neither.
func (g *DiskGuard) Free() (free, total uint64) {
	if g.stat != nil {
		return g.stat()
	}
	var disk unix.Statfs_t
	if err := unix.Statfs(g.dir, &disk); err != nil {
		return 0, 0
	}
	return disk.Bavail * uint64(disk.Bsize), (disk.Blocks - disk.Bfree + disk.Bavail) * uint64(disk.Bsize)
}

// Available returns how many more bytes can be stored before the disk is nearly full. It returns math.MaxUint64 if the
// disk's size is unknown.
func (g *DiskGuard) Available() uint64 {
	free, total := g.Free()
	if total == 0 {
		return math.MaxUint64
	}
	return free - min(free, minFreeBytes(total))
}

func (g *DiskGuard) reserveFilePath() string { return filepath.Join(g.dir, "reserve") }

// minFreeBytes returns how many bytes must be free on a disk of the given size for output to be accepted.
func minFreeBytes(total uint64) uint64 {
	return min(minFreeBytesForOutput, total*MinFreeDiskPercent/100)
}

// hasAmpleSpace reports whether there is enough free space to create the reserve file and still accept output for a
// while.
func hasAmpleSpace(free, total uint64) bool {
	return free > minFreeBytes(total)+2*reserveFileSize(total)
}

// reserveFileSize returns the size in bytes of the reserve file, which holds back space for emergencies, on a disk of
// the given size. On a small disk, the file takes only a small fraction of the space.
func reserveFileSize(total uint64) uint64 { return min(maxReserveBytes, total/64) }

// targetFreeBytes returns how many bytes should stay free on a disk of the given size. The oldest output is deleted to
// keep that much free.
//
// The result is well above minFreeBytes, the level at which output is refused. The margin leaves room for a few seconds
// of incoming output.
func targetFreeBytes(total uint64) uint64 {
	return minFreeBytes(total) + min(minFreeBytesForOutput, total/8)
}

// minOutputBytes is the amount of job output that is kept even on a full disk. It is too small to be the reason why the
// disk is full.
const minOutputBytes = 16 << 20

// OutputCapacity returns how many bytes of job output the disk can hold, including the outputBytes already stored. It
// returns 0 if the disk's size is unknown. It reserves snapshotBytes for the next snapshot, which is written before
// older ones are deleted.
func (g *DiskGuard) OutputCapacity(outputBytes, snapshotBytes int64) uint64 {
	free, total := g.Free()
	if total == 0 {
		return 0
	}
	capacity := free + uint64(outputBytes)                     //nolint:gosec // never negative
	keepFree := targetFreeBytes(total) + uint64(snapshotBytes) //nolint:gosec // never negative
	return max(capacity-min(capacity, keepFree), minOutputBytes)
}

// If no file sets output_total, that limit is raised to a tenth of the smallest disk, up to maxAutoOutputBytes. The cap
// exists because more stored output makes the index larger in memory and searches slower.
const (
	outputDiskDivisor  = 10
	maxAutoOutputBytes = 8 << 30
)

// StorageLimits derives size limits, in bytes, from the nodes' disks. The results are:
//   - output: the limit for stored output, or 0 to use the output_total setting. It exceeds that setting only if
//     mayRaiseOutput is true.
//   - feed: the limit for the change feed, or 0 to use the feed_total setting.
//   - node: the ID of the node with the least room for output. It is set only if that node lowers the limit.
func StorageLimits(
	hosts map[string]HostReport, settings *saltpeter.Settings, mayRaiseOutput bool,
) (output, feed int64, node string) {
	outputLimit, feedLimit := uint64(settings.OutputTotal), uint64(settings.FeedTotal) //nolint:gosec // never negative
	// Start at the maximum, so that no stored output is deleted just because no node responded.
	autoOutput := uint64(maxAutoOutputBytes)
	for _, host := range hosts {
		if host.DiskAll > 0 {
			autoOutput = min(autoOutput, host.DiskAll/outputDiskDivisor)
		}
	}
	if mayRaiseOutput && autoOutput > outputLimit {
		outputLimit = autoOutput
		output = int64(autoOutput) //nolint:gosec // at most maxAutoOutputBytes
	}
	for id, host := range hosts {
		if host.OutputRoom > 0 && host.OutputRoom < outputLimit {
			outputLimit = host.OutputRoom
			output = int64(host.OutputRoom) //nolint:gosec // less than the previous limit
			node = id
		}
		feedShare := max(host.DiskAll/16, minFeedBytes)
		if host.DiskAll > 0 && feedShare < feedLimit {
			feedLimit = feedShare
			feed = int64(feedShare) //nolint:gosec // less than the previous limit
		}
	}
	return output, feed, node
}

// minFeedBytes is how many bytes of events are kept even on the smallest disk.
const minFeedBytes = 32 << 20

// LimitRaftLog changes the Raft settings in timings so that a node with a small disk keeps fewer log entries. This
// matters because each entry can take up to 256 KiB, and the log file never shrinks.
func (g *DiskGuard) LimitRaftLog(timings *cluster.Timings) {
	_, total := g.Free()
	if total == 0 || total >= 4<<30 || timings.TrailingLogs != 0 || timings.SnapshotBytes != 0 {
		return
	}
	timings.TrailingLogs = max(total>>22, 32)            // at most 1/16 of the disk
	timings.SnapshotBytes = int64(min(total/16, 32<<20)) //nolint:gosec // at most 32 MiB
}

// ReleaseReserve deletes the reserve file if the disk is almost completely full. That file holds back space for this
// emergency, so that the node can still start.
func (g *DiskGuard) ReleaseReserve() error {
	free, total := g.Free()
	if total == 0 || free >= reserveFileSize(total) {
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

// Watch checks the free space periodically until ctx ends. It creates the reserve file once there is enough space for
// it.
func (g *DiskGuard) Watch(ctx context.Context) error {
	for sleep.UntilNextPoll(ctx, diskCheckInterval) {
		free, total := g.Free()
		if total == 0 {
			continue
		}
		g.lowOnSpace.Store(free < targetFreeBytes(total))
		minFree := minFreeBytes(total)
		nearlyFull := free < minFree
		wasNearlyFull := g.nearlyFull.Swap(nearlyFull)
		if nearlyFull != wasNearlyFull {
			if nearlyFull {
				g.log.Error("the disk is nearly full: output is no longer accepted and waits on the machines",
					"free", free, "floor", minFree)
			} else {
				g.log.Info("the disk has room again: output is accepted", "free", free)
			}
		}
		if hasAmpleSpace(free, total) {
			g.createReserveFile(int64(reserveFileSize(total)))
		}
	}
	return nil
}

// createReserveFile creates the file that holds back disk space for emergencies, if it does not exist. Errors are not
// fatal, because the node also works without the file.
func (g *DiskGuard) createReserveFile(size int64) {
	f, err := os.OpenFile(g.reserveFilePath(), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return // usually because the file already exists
	}
	err = unix.Fallocate(int(f.Fd()), 0, 0, size)
	if err = errors.Join(err, f.Close()); err != nil {
		g.log.Debug("can't reserve disk space on this file system", "err", err)
		// The file prevents further attempts, which is right only if the file system can never allocate space.
		if !errors.Is(err, errors.ErrUnsupported) {
			_ = os.Remove(g.reserveFilePath())
		}
	}
}

// diskFullProblem is the message for a leader whose disk is nearly full while no other node can take over.
const diskFullProblem = "the leader's disk is nearly full and no node with free space can take over: " +
	"output waits on the machines, and commands that printed something are not recorded as ended"

// TransferIfNearlyFull runs until ctx ends. When this node's disk is nearly full, it transfers leadership to a voter
// with free space. If there is none, this node remains the leader and [DiskGuard.Problem] reports that.
func (g *DiskGuard) TransferIfNearlyFull(ctx context.Context, voters Voters) error {
	defer g.noSuccessor.Store(false)
	for sleep.UntilNextPoll(ctx, diskCheckInterval) {
		if !g.nearlyFull.Load() {
			g.noSuccessor.Store(false)
			continue
		}
		if successor := voters.pickSuccessorByFreeSpace(ctx); successor != "" &&
			voters.transferTo(ctx, successor) == nil {
			g.log.Warn("leadership transferred: this node's disk is nearly full",
				"node", voters.Roster.NameOf(successor))
			<-ctx.Done() // the cluster cancels ctx after a transfer
			return nil
		}
		g.noSuccessor.Store(true)
	}
	return nil
}
