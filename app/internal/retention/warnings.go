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

// estimateAge is how long an estimate is reused. Making one reads some runs of every job.
const estimateAge = time.Minute

// Announcer says what retention is about to delete, and what it deletes because of a disk. The zero value is ready.
type Announcer struct {
	mu       sync.Mutex // guards the following
	estimate api.Deletion
	revision uint64
	ends     int64
	made     time.Time
}

// Warnings returns one alert for each cause of deletion.
func (a *Announcer) Warnings(v *fsm.View) []saltpeter.Alert {
	var warnings []saltpeter.Alert
	add := func(name, format string, args ...any) {
		text := fmt.Sprintf(format, args...)
		warnings = append(warnings, saltpeter.Alert{Kind: saltpeter.AlertHistory, Name: name, Text: text})
	}
	if deletion := a.delayedDeletion(v); deletion != (api.Deletion{}) {
		// Lowering a limit again restarts the delay. With the time in its name, that is a new alert.
		at := time.UnixMilli(v.DelayEnds())
		add("limits due at "+at.UTC().Format(time.RFC3339),
			"the limits of history will delete %s after %s; to prevent it, raise them in saltpeter_config",
			deletion, showTime(at))
	}
	disk := v.DiskLimit()
	if disk.LowerTo != 0 {
		at := time.UnixMilli(disk.SinceMillis).Add(v.Settings().DeletionDelay())
		add("disks", "%s will be deleted at %s, because the disks of most nodes are too full; free space on %s first",
			api.Deletion{Output: max(min(v.OutputBytes(), disk.Bytes)-disk.LowerTo, 1)}, showTime(at), disk.Node)
	}
	switch {
	case disk.Allows != 0:
		add("disk", "the disk of %s allows only %s of output, but %s is stored; until it has room, "+
			"new output replaces the oldest on all nodes",
			disk.Node, units.RoundSize(disk.Allows), units.RoundSize(v.OutputBytes()))
	case disk.Node != "":
		add("disk", "the disk of %s limits the output to %s on all nodes, and the oldest is deleted beyond that; "+
			"free space there, or lower output_total", disk.Node, units.RoundSize(disk.Bytes))
	}
	return warnings
}

// delayedDeletion returns what lowered limits will delete when their delay ends.
func (a *Announcer) delayedDeletion(v *fsm.View) api.Deletion {
	ends := v.DelayEnds()
	if ends == 0 {
		return api.Deletion{}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if revision := v.Revision().Number; revision != a.revision || ends != a.ends || time.Since(a.made) > estimateAge {
		a.estimate = api.Deletion(v.WouldDelete(*v.Settings(), ends))
		a.revision, a.ends, a.made = revision, ends, time.Now()
	}
	return a.estimate
}

func showTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }
