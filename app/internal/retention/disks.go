// Package retention computes how the nodes' disks limit the stored output ([OutputLimitCalculator]), and announces
// deletions before they happen ([HistoryDeletionWarner]). Package fsm does the deleting. This package starts no
// goroutines.
package retention

import (
	"cmp"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// OutputLimitCalculator computes how much job output the cluster may store, given the space on the nodes' disks. Every
// node stores a copy of all output.
type OutputLimitCalculator struct {
	Hosts         map[string]health.HostReport // the reports of the nodes that responded, by node name
	Settings      model.Settings               // its output_total and feed_total must be the ones in effect
	CanRaiseTotal bool                         // large disks may raise the limit above output_total
	StoredBytes   int64                        // bytes of stored output
	Now           time.Time
	ClockSuspect  bool // the leader's clock may be wrong
}

// nodeOutputLimit is the amount of job output that one node has disk space for.
type nodeOutputLimit struct {
	bytes        int64
	node         string
	isLowOnSpace bool // the limit comes from free space, not from disk size or the settings
}

// NextOutputLimit returns the new size limit for stored output. Normally this is the amount that fits on the node with
// the least space.
//
// Lowering the limit below the amount that is already stored would delete data. The method does that only if most nodes
// are short of space, and only after a delay.
//
// In the result, Bytes is the limit in effect. The other fields track a shortage of space from one call to the next.
func (d OutputLimitCalculator) NextOutputLimit(previous fsm.DiskLimit) fsm.DiskLimit {
	// Start from the previous limit, but stay within what the settings allow regardless of any disk.
	var noHosts map[string]health.HostReport
	limitBytes := d.outputLimitForHosts(noHosts).bytes
	if previous.Bytes != 0 {
		limitBytes = min(limitBytes, previous.Bytes)
	}
	nodeLimits := d.nodeOutputLimits()
	if len(nodeLimits) == 0 {
		return fsm.DiskLimit{Bytes: limitBytes}
	}

	// The normal case: the stored output fits on every node.
	lowest := nodeLimits[0]
	retainedBytes := min(d.StoredBytes, limitBytes) // output above the limit is deleted anyway
	if lowest.bytes >= retainedBytes {
		next := fsm.DiskLimit{Bytes: lowest.bytes}
		isNearLimit := d.StoredBytes > lowest.bytes/4*3
		if lowest.isLowOnSpace && isNearLimit {
			next.Node = lowest.node // causes a warning about this node's disk
		}
		return next
	}

	// It does not fit on some node. One full disk must not delete the whole cluster's output, so freeze the limit at
	// the size that was stored when the shortage began. The output then neither grows nor shrinks.
	isNewShortage := previous.NodeCapacityBytes == 0 // Allows is what fits on Node, and is set only during a shortage
	if isNewShortage {
		limitBytes = retainedBytes
	}
	next := fsm.DiskLimit{Bytes: limitBytes, Node: lowest.node, NodeCapacityBytes: lowest.bytes}
	medianBytes := nodeLimits[len(nodeLimits)/2].bytes
	if medianBytes >= retainedBytes {
		return next
	}

	// It does not fit on most nodes. Lower the limit if that lasts for the whole history_delay. Lower it only to the
	// highest median seen during the delay, so that a brief dip deletes nothing extra. PendingBytes holds that pending
	// limit, and PendingSinceMillis is when the delay began.
	next.PendingBytes = max(previous.PendingBytes, medianBytes)
	next.PendingSinceMillis = cmp.Or(previous.PendingSinceMillis, d.Now.UnixMilli())
	isDelayOver := d.Now.Sub(time.UnixMilli(next.PendingSinceMillis)) >= d.Settings.DeletionDelay()
	if isDelayOver && !d.ClockSuspect {
		next.Bytes = min(next.PendingBytes, limitBytes)
		next.PendingBytes = 0
		next.PendingSinceMillis = 0
	}
	return next
}

// nodeOutputLimits returns the output limit of each node that reported its disk size, lowest first.
func (d OutputLimitCalculator) nodeOutputLimits() []nodeOutputLimit {
	var limits []nodeOutputLimit
	for name, host := range d.Hosts {
		if diskSize := host.DiskTotal; diskSize > 0 {
			limit := d.outputLimitForHosts(map[string]health.HostReport{name: host})
			limit.node = name
			limits = append(limits, limit)
		}
	}
	slices.SortFunc(limits, func(a, b nodeOutputLimit) int {
		return cmp.Or(cmp.Compare(a.bytes, b.bytes), cmp.Compare(a.node, b.node))
	})
	return limits
}

// outputLimitForHosts computes how much job output a node may store, based on the settings and on the disks of the
// given hosts.
func (d OutputLimitCalculator) outputLimitForHosts(hosts map[string]health.HostReport) nodeOutputLimit {
	// override is 0 if the disks neither raise nor lower output_total.
	override, _, lowSpaceNode := health.StorageLimits(hosts, &d.Settings, d.CanRaiseTotal)
	return nodeOutputLimit{bytes: cmp.Or(override, d.Settings.OutputTotal), isLowOnSpace: lowSpaceNode != ""}
}
