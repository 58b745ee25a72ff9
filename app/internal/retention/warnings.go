package retention

import (
	"fmt"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// maxEstimateAge is how long an estimate of the history to be deleted is cached. Computing one is expensive, because it
// reads some runs of every job.
const maxEstimateAge = time.Minute

// HistoryDeletionWarner warns that history is about to be deleted, or is already being deleted because a disk is too
// full. The zero value is ready to use.
type HistoryDeletionWarner struct {
	mu          sync.Mutex   // guards the fields below
	estimate    api.Deletion // the cached result of estimatePendingDeletion
	revision    uint64       // the configuration revision that estimate was computed for
	delayEnd    int64        // the deletion time that estimate was computed for, in Unix milliseconds
	estimatedAt time.Time
}

// Warnings returns one alert for each reason why history is deleted early, such as a lowered limit or a full disk.
func (w *HistoryDeletionWarner) Warnings(view *fsm.View) []model.Alert {
	var warnings []model.Alert
	// The name tells the alerts of this kind apart.
	add := func(name, format string, args ...any) {
		text := fmt.Sprintf(format, args...)
		warnings = append(warnings, model.Alert{Kind: model.AlertHistory, Name: name, Text: text})
	}

	// A user has lowered a limit, which takes effect after a delay.
	if deletion := w.estimatePendingDeletion(view); deletion != (api.Deletion{}) {
		// Lowering a limit again restarts the delay. The alert's name includes the deadline, so each restart raises a
		// new alert.
		at := time.UnixMilli(view.DeletionDelayEndMillis())
		add("limits due at "+at.UTC().Format(time.RFC3339),
			"the limits of history will delete %s after %s; to prevent it, raise them in saltpeter_config",
			deletion, formatTime(at))
	}

	// The leader limits the stored output to what fits on the nodes' disks. disk.Node names the node whose disk keeps
	// that limit below output_total, if there is one.
	disk := view.DiskLimit()
	currentLimit := disk.Bytes

	// The disks of most nodes are too full, so the leader will lower the limit after a delay.
	if plannedLimit := disk.PendingBytes; plannedLimit != 0 {
		at := time.UnixMilli(disk.PendingSinceMillis).Add(view.Settings().DeletionDelay())
		retainedBytes := min(view.OutputBytes(), currentLimit)
		deletion := api.Deletion{OutputBytes: max(retainedBytes-plannedLimit, 1)} // never announce an empty deletion
		add("disks", "%s will be deleted at %s, because the disks of most nodes are too full; free space on %s first",
			deletion, formatTime(at), disk.Node)
	}

	// The disk of one node is too small. Allows is how many bytes fit on it, and is set only if more are stored.
	isOverfull := disk.NodeCapacityBytes != 0
	switch {
	case isOverfull:
		add("disk", "the disk of %s allows only %s of output, but %s is stored; until it has room, "+
			"new output replaces the oldest on all nodes",
			disk.Node, units.FormatRoundedSize(disk.NodeCapacityBytes), units.FormatRoundedSize(view.OutputBytes()))
	case disk.Node != "":
		add("disk", "the disk of %s limits the output to %s on all nodes, and the oldest is deleted beyond that; "+
			"free space there, or lower output_total", disk.Node, units.FormatRoundedSize(currentLimit))
	}
	return warnings
}

// estimatePendingDeletion estimates how much history will be deleted when a recently lowered limit takes effect. The
// estimate is zero if no limit is waiting to take effect.
func (w *HistoryDeletionWarner) estimatePendingDeletion(view *fsm.View) api.Deletion {
	delayEnd := view.DeletionDelayEndMillis()
	if delayEnd == 0 {
		return api.Deletion{}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	revision := view.Revision().Number
	inputsChanged := revision != w.revision || delayEnd != w.delayEnd
	if inputsChanged || time.Since(w.estimatedAt) > maxEstimateAge {
		w.estimate = api.Deletion(view.EstimateDeletion(*view.Settings(), delayEnd))
		w.revision = revision
		w.delayEnd = delayEnd
		w.estimatedAt = time.Now()
	}
	return w.estimate
}

func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }
