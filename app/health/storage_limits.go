package health

import (
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/model"
)

// Every node stores all job output, the change feed (the events of all runs) and the Raft log. This file derives size
// limits for each of them from the size of the disks.

const (
	// minOutputBytes is how much job output is kept even when the disk is full. Deleting this last bit of output would
	// not free enough space to help.
	minOutputBytes = 16 << 20
	// outputDiskDivisor sets the automatic limit for job output to a tenth of the smallest disk. The automatic limit
	// can apply only if the user has not set output_total.
	outputDiskDivisor = 10
	// maxAutoOutputBytes caps the automatic limit for job output. More output would need a larger index in memory, and
	// would slow down searches.
	maxAutoOutputBytes = 8 << 30

	// minFeedBytes is a floor for the change feed's size limit. A small disk reduces the limit, but never below this
	// value.
	minFeedBytes = 32 << 20
	// feedDiskDivisor limits the change feed to a sixteenth of the smallest disk.
	feedDiskDivisor = 16
)

// StorageLimits computes how many bytes of job output and of feed events the nodes' disks have room for. A result of 0
// means to use the configured limit (output_total or feed_total).
//
// The output limit can exceed output_total only if mayRaiseOutput is true. If one node's lack of disk space lowers the
// output limit, the third result is the ID of that node.
func StorageLimits(
	hosts map[string]HostReport, settings *model.Settings, mayRaiseOutput bool,
) (output, feed int64, node string) {
	output, node = outputLimitFromDiskSpace(hosts, settings, mayRaiseOutput)
	return output, feedLimitForDisks(hosts, settings), node
}

// outputLimitFromDiskSpace adjusts the limit on stored job output to suit the size of the nodes' disks. It returns the
// new limit in bytes, or 0 to keep the configured limit (output_total). If a node's lack of space lowered the limit, it
// also returns that node's ID.
func outputLimitFromDiskSpace(
	hosts map[string]HostReport, settings *model.Settings, mayRaise bool,
) (override int64, node string) {
	limit := uint64(settings.OutputTotal) //nolint:gosec // never negative

	// Raise the limit if all disks are large. If no node has responded, the maximum applies, because silence is no
	// reason to delete output.
	autoLimit := uint64(maxAutoOutputBytes)
	for _, host := range hosts {
		if host.DiskTotal > 0 { // the disk's total size, or 0 if unknown
			autoLimit = min(autoLimit, host.DiskTotal/outputDiskDivisor)
		}
	}
	if mayRaise && autoLimit > limit {
		limit = autoLimit
		override = int64(limit) //nolint:gosec // at most maxAutoOutputBytes
	}

	// Lower the limit to fit the node with the least room. OutputCapacity is the node's [DiskGuard.OutputCapacity].
	for id, host := range hosts {
		if host.OutputCapacity > 0 && host.OutputCapacity < limit {
			limit = host.OutputCapacity
			override = int64(limit) //nolint:gosec // less than the previous limit
			node = id
		}
	}
	return override, node
}

// feedLimitForDisks returns a reduced size limit for the change feed, in bytes, if some host's disk is too small for
// the feed_total setting. It returns 0 if no reduction is needed.
func feedLimitForDisks(hosts map[string]HostReport, settings *model.Settings) (override int64) {
	limit := uint64(settings.FeedTotal) //nolint:gosec // never negative
	for _, host := range hosts {
		shareOfDisk := max(host.DiskTotal/feedDiskDivisor, minFeedBytes)
		if host.DiskTotal > 0 && shareOfDisk < limit {
			limit = shareOfDisk
			override = int64(limit) //nolint:gosec // less than the previous limit
		}
	}
	return override
}

// OutputCapacity returns how many bytes of job output the disk can hold in total, or 0 if the disk's size is unknown.
// outputBytes is the size of the output that is already stored, and snapshotBytes is the size of a Raft snapshot.
func (g *DiskGuard) OutputCapacity(outputBytes, snapshotBytes int64) uint64 {
	free, total := g.Free()
	if total == 0 {
		return 0
	}

	// Leave room for the next snapshot, which is written before older ones are deleted.
	keepFree := freeBytesToMaintain(total) + uint64(snapshotBytes) //nolint:gosec // never negative
	usable := free + uint64(outputBytes)                           //nolint:gosec // never negative
	return max(subtractOrZero(usable, keepFree), minOutputBytes)
}

// LimitRaftLog adjusts timings so that Raft keeps fewer log entries if the disk is small. It changes nothing if timings
// already limits the log. The limit matters because the log file never shrinks.
func (g *DiskGuard) LimitRaftLog(timings *cluster.Timings) {
	const (
		smallDiskBytes       = 4 << 30
		maxEntryBytes        = 256 << 10
		minTrailingLogs      = 32
		defaultSnapshotBytes = 32 << 20
	)

	_, total := g.Free()
	isSmallDisk := total > 0 && total < smallDiskBytes
	alreadyLimited := timings.TrailingLogs != 0 || timings.SnapshotBytes != 0
	if !isSmallDisk || alreadyLimited {
		return
	}

	// Allow a sixteenth of the disk for the entries that remain after a snapshot, and as much again for the entries
	// between two snapshots.
	budget := total / 16
	timings.TrailingLogs = max(budget/maxEntryBytes, minTrailingLogs)
	timings.SnapshotBytes = int64(min(budget, defaultSnapshotBytes)) //nolint:gosec // at most 32 MiB
}
