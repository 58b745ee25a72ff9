package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// snapshotRetryDelay is the time between a failed snapshot and the next attempt.
const snapshotRetryDelay = 10 * time.Second

// snapshotLoop takes a snapshot when enough bytes were applied since the last one, or when Config.SnapshotDue requests
// it. Raft's own snapshot threshold is not enough, because it counts entries, and an entry can have any size up to 256
// KiB.
//
// The loop also saves the commit index, so that a restart can replay the committed entries (see commitIndexSaver).
func (n *Node) snapshotLoop(ctx context.Context) {
	ticker := time.NewTicker(n.cfg.Timings.Tick)
	defer ticker.Stop()
	last := time.Now()
	failed := false
	var saver commitIndexSaver
	for {
		select {
		case <-ctx.Done():
			saver.saveIfIdle(n, true)
			return
		case <-ticker.C:
		}
		saver.saveIfIdle(n, false)
		n.scaleSnapshotThreshold()
		since := time.Since(last)
		if failed && since < snapshotRetryDelay {
			continue
		}
		if !failed && !n.snapshotDue(since) {
			continue
		}
		outcome := "ok"
		err := n.raft.Snapshot().Error()
		last = time.Now()
		failed = err != nil && !errors.Is(err, raft.ErrRaftShutdown)
		if failed {
			outcome = "failed"
			n.log.Warn("take snapshot", "err", err)
		}
		n.metrics.snapshots.WithLabelValues(outcome).Inc()
	}
}

func (n *Node) snapshotDue(since time.Duration) bool {
	threshold := n.cfg.Timings.SnapshotBytes
	// A threshold below the default is set to save space on a small disk, so don't raise it.
	if sizer, ok := n.fsmAdapter.inner.(SnapshotSizer); ok && threshold >= defaultSnapshotBytes {
		// Use only half the snapshot's size, because a restart replays this many bytes.
		threshold = max(threshold, sizer.SnapshotSize()/2)
	}
	if n.fsmAdapter.bytesSinceSnapshot.Load() >= threshold {
		return true
	}
	return n.cfg.SnapshotDue != nil && n.cfg.SnapshotDue(since)
}

// scaleSnapshotThreshold raises the number of entries after which Raft takes a snapshot, if snapshots are large. They
// would otherwise account for most disk writes.
func (n *Node) scaleSnapshotThreshold() {
	sizer, ok := n.fsmAdapter.inner.(SnapshotSizer)
	if !ok || n.cfg.Timings.SnapshotLogs < defaultSnapshotLogs {
		return
	}
	conf := n.raft.ReloadableConfig()
	threshold := max(n.cfg.Timings.SnapshotLogs, uint64(sizer.SnapshotSize()/snapshotBytesPerEntry))
	if threshold == conf.SnapshotThreshold {
		return
	}
	conf.SnapshotThreshold = threshold
	if err := n.raft.ReloadConfig(conf); err != nil {
		n.log.Warn("set snapshot threshold", "err", err)
	}
}
