package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// Raft takes a snapshot after a certain number of log entries (see snapshotThreshold). That is not enough, because an
// entry can have any size up to 256 KiB. So the node also takes one after a certain number of bytes (see snapshotDue).
// Both limits grow with the size of the last snapshot, because large snapshots would otherwise account for most disk
// writes.

// snapshotRetryDelay is the time between a failed snapshot and the next attempt.
const snapshotRetryDelay = 10 * time.Second

// snapshotLoop takes a snapshot whenever one is due, until ctx ends. It also saves the commit index, so that the node
// can replay the committed entries after a restart.
func (n *Node) snapshotLoop(ctx context.Context) {
	ticker := time.NewTicker(n.cfg.Timings.WatchdogTick)
	defer ticker.Stop()
	lastAttempt := time.Now()
	lastAttemptFailed := false
	var saver commitIndexSaver
	for {
		select {
		case <-ctx.Done():
			saver.save(n, n.fsmAdapter.appliedIndex())
			return
		case <-ticker.C:
		}
		saver.saveIfIdle(n) // idle means that no entry was applied since the previous tick

		var due bool
		if lastAttemptFailed {
			due = time.Since(lastAttempt) >= snapshotRetryDelay
		} else {
			due = n.snapshotDue(time.Since(lastAttempt))
		}
		if !due {
			continue
		}

		err := n.raft.Snapshot().Error()
		lastAttempt = time.Now()
		lastAttemptFailed = err != nil && !errors.Is(err, raft.ErrRaftShutdown)
		outcome := "ok"
		if lastAttemptFailed {
			outcome = "failed"
			n.log.Warn("take snapshot", "err", err)
		}
		n.metrics.snapshots.WithLabelValues(outcome).Inc()
	}
}

// snapshotDue reports whether to take a snapshot now: the last one is damaged, enough bytes were applied since, or
// Config.SnapshotDue requests it.
func (n *Node) snapshotDue(sinceLast time.Duration) bool {
	if _, damage := n.snapshotFiles.damage(); damage != nil && sinceLast >= snapshotRetryDelay {
		n.log.Error("replacing a damaged snapshot: check the disk", "err", damage)
		return true
	}
	threshold := n.cfg.Timings.SnapshotBytes
	// Raise the threshold for large snapshots, unless it was set below the default to save space on a small disk.
	if threshold >= defaultSnapshotBytes {
		// Use only half the snapshot's size, because a restart replays this many bytes.
		threshold = max(threshold, n.cfg.FSM.SnapshotSize()/2)
	}
	if n.fsmAdapter.bytesSinceSnapshot.Load() >= threshold {
		return true
	}
	return n.cfg.SnapshotDue != nil && n.cfg.SnapshotDue(sinceLast)
}

// snapshotThreshold returns how many log entries Raft should wait for between snapshots. The larger the last snapshot
// was, the longer Raft waits.
func (n *Node) snapshotThreshold() uint64 {
	// A threshold that was set below the default is never raised.
	if n.cfg.Timings.SnapshotLogs < defaultSnapshotLogs {
		return n.cfg.Timings.SnapshotLogs
	}
	return max(n.cfg.Timings.SnapshotLogs, uint64(n.cfg.FSM.SnapshotSize()/snapshotBytesPerEntry))
}
