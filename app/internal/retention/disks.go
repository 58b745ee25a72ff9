// Package retention decides how the nodes' disks limit the stored output, and announces deletions before they happen.
// The deleting itself is in package fsm.
package retention

import (
	"cmp"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/fsm"
)

// Disks is what the leader knows when it limits the output.
type Disks struct {
	Hosts    map[string]health.Host // by node name; only those that answered
	Settings saltpeter.Settings     // with the active totals
	Raise    bool                   // large disks raise output_total
	Stored   int64                  // bytes of output
	Now      time.Time
	Doubt    bool // the leader's clock may be wrong
}

// nodeLimit is how much output one node's disk allows.
type nodeLimit struct {
	bytes   int64
	node    string
	isShort bool // its free space sets the limit, not its size or the settings
}

// Limit returns the next limit of output, given the previous one.
//
// The smallest disk sets the limit, as long as nothing that is stored has to go. Otherwise the limit only stops the
// output from growing. It falls below what is stored only when most nodes have been short for history_delay.
func (d Disks) Limit(previous fsm.DiskLimit) fsm.DiskLimit {
	ceiling := d.limitOf(nil).bytes
	held := min(cmp.Or(previous.Bytes, ceiling), ceiling)
	limits := d.nodeLimits()
	if len(limits) == 0 {
		return fsm.DiskLimit{Bytes: held}
	}
	lowest, kept := limits[0], min(d.Stored, held)
	if lowest.bytes >= kept {
		next := fsm.DiskLimit{Bytes: lowest.bytes}
		if lowest.isShort && d.Stored > lowest.bytes/4*3 {
			next.Node = lowest.node
		}
		return next
	}
	if previous.Allows == 0 { // from now on, output may not grow
		held = kept
	}
	next := fsm.DiskLimit{Bytes: held, Node: lowest.node, Allows: lowest.bytes}
	majority := limits[len(limits)/2].bytes
	if majority >= kept {
		return next
	}
	// Delete no more than the whole delay has shown to be necessary.
	next.LowerTo, next.SinceMillis = max(previous.LowerTo, majority), cmp.Or(previous.SinceMillis, d.Now.UnixMilli())
	if !d.Doubt && d.Now.Sub(time.UnixMilli(next.SinceMillis)) >= d.Settings.DeletionDelay() {
		next.Bytes, next.LowerTo, next.SinceMillis = min(next.LowerTo, held), 0, 0
	}
	return next
}

// nodeLimits returns the limits of the nodes that know their disks, lowest first.
func (d Disks) nodeLimits() []nodeLimit {
	var limits []nodeLimit
	for name, host := range d.Hosts {
		if host.DiskAll > 0 {
			limit := d.limitOf(map[string]health.Host{name: host})
			limit.node = name
			limits = append(limits, limit)
		}
	}
	slices.SortFunc(limits, func(a, b nodeLimit) int {
		return cmp.Or(cmp.Compare(a.bytes, b.bytes), cmp.Compare(a.node, b.node))
	})
	return limits
}

func (d Disks) limitOf(hosts map[string]health.Host) nodeLimit {
	bytes, _, short := health.SmallestDisk(hosts, &d.Settings, d.Raise)
	return nodeLimit{bytes: cmp.Or(bytes, d.Settings.OutputTotal), isShort: short != ""}
}
