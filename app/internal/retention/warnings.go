package retention

import (
	"fmt"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/units"
)

// maxEstimateAge is how long a deletion estimate is cached. Computing one reads some runs of every job.
const maxEstimateAge = time.Minute

// HistoryDeletionWarner warns that history is about to be deleted, or is already being deleted because a disk is too
// full. The zero value is ready to use.
type HistoryDeletionWarner struct {
	mu          sync.Mutex // guards the fields below
	estimate    api.Deletion
	revision    uint64
	delayEnd    int64
	estimatedAt time.Time
}

// Warnings returns one alert for each reason why history is deleted early, such as a lowered limit or a full disk.
func (a *HistoryDeletionWarner) Warnings(view *fsm.View) []saltpeter.Alert {
	var warnings []saltpeter.Alert
	add := func(name, format string, args ...any) {
		text := fmt.Sprintf(format, args...)
		warnings = append(warnings, saltpeter.Alert{Kind: saltpeter.AlertHistory, Name: name, Text: text})
	}
	if deletion := a.estimatePendingDeletion(view); deletion != (api.Deletion{}) {
		// Lowering a limit again restarts the delay. The alert's name includes the deadline, so that this raises a new
		// alert.
		at := time.UnixMilli(view.DeletionDelayEndMillis())
		add("limits due at "+at.UTC().Format(time.RFC3339),
			"the limits of history will delete %s after %s; to prevent it, raise them in saltpeter_config",
			deletion, formatTime(at))
	}
	disk := view.DiskLimit()
	if disk.LowerTo != 0 {
		at := time.UnixMilli(disk.SinceMillis).Add(view.Settings().DeletionDelay())
		retained := min(view.OutputBytes(), disk.Bytes)
		deletion := api.Deletion{Output: max(retained-disk.LowerTo, 1)} // never announce an empty deletion
		add("disks", "%s will be deleted at %s, because the disks of most nodes are too full; free space on %s first",
			deletion, formatTime(at), disk.Node)
	}
	switch {
	case disk.Allows != 0:
		add("disk", "the disk of %s allows only %s of output, but %s is stored; until it has room, "+
			"new output replaces the oldest on all nodes",
			disk.Node, units.FormatRoundedSize(disk.Allows), units.FormatRoundedSize(view.OutputBytes()))
	case disk.Node != "":
		add("disk", "the disk of %s limits the output to %s on all nodes, and the oldest is deleted beyond that; "+
			"free space there, or lower output_total", disk.Node, units.FormatRoundedSize(disk.Bytes))
	}
	return warnings
}

// estimatePendingDeletion estimates how much history is about to be deleted because a retention limit was lowered. A
// lowered limit takes effect only after a delay. The estimate is zero if no such delay is in progress.
func (a *HistoryDeletionWarner) estimatePendingDeletion(view *fsm.View) api.Deletion {
	delayEnd := view.DeletionDelayEndMillis()
	if delayEnd == 0 {
		return api.Deletion{}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	revision := view.Revision().Number
	inputsChanged := revision != a.revision || delayEnd != a.delayEnd
	if inputsChanged || time.Since(a.estimatedAt) > maxEstimateAge {
		a.estimate = api.Deletion(view.EstimateDeletion(*view.Settings(), delayEnd))
		a.revision = revision
		a.delayEnd = delayEnd
		a.estimatedAt = time.Now()
	}
	return a.estimate
}

func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }
