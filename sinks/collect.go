package sinks

import (
	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/fileutil"
)

const (
	// systemLogName is the name of the log file for records that belong to no job. It can't collide with a job's log
	// file, because a % in a job name is escaped.
	systemLogName = "%saltpeter"
	logSuffix     = ".log"
)

// Limits of one batch, whose files are all open at the same time. A batch is large enough for several seconds of runs
// from thousands of jobs, so that each file is opened and synced only once for all of them. With smaller batches,
// opening and syncing used a third of a node's CPU in the cluster-runs benchmark.
const (
	maxItems         = 1 << 15
	maxFiles         = 2048
	maxTextBytes     = 1 << 20 // total size of the events' Text fields
	maxScannedEvents = 1 << 17 // including events that produce no record
	maxFreeBuffers   = 256     // buffers kept for reuse by the next batch
)

// eventWithLogName pairs an event with the name of the log file that it belongs in.
type eventWithLogName struct {
	name  string
	event saltpeter.Event
}

// eventRange holds the events to be logged from one range of the change feed. The next field is the first sequence
// number after that range.
type eventRange struct {
	items []eventWithLogName
	next  uint64
}

// readEventRange reads one batch of events from the change feed, with sequence numbers in [from, to). includeFile
// filters the events by the name of their log file. If the feed has already dropped some events, the batch gets a
// record about the gap. That record goes to the log file gapLogName.
func (l *LogFiles) readEventRange(
	from, to uint64, gapLogName string, includeFile func(name string) bool,
) (eventRange, error) {
	// Preallocate, because a busy node's batches take several MiB. Growing them by doubling caused an eighth of all
	// allocations in the cluster-runs benchmark.
	events := eventRange{next: from, items: make([]eventWithLogName, 0, l.lastItemCount)}
	defer func() { l.lastItemCount = len(events.items) }()
	names := make(map[string]bool)
	textBytes, scanned := 0, 0
	err := l.opts.Feed.Events(from, func(e saltpeter.Event) bool {
		if e.Seq >= to {
			return false
		}
		if e.Seq < events.next {
			return true
		}
		// The gap gets the last dropped number, so that writing the gap record does not move the cursor past e.
		if e.Seq > events.next {
			gap := saltpeter.Event{Seq: e.Seq - 1, Millis: e.Millis, Type: gapEvent, Code: int(e.Seq - events.next)}
			events.items = append(events.items, eventWithLogName{gapLogName, gap})
			names[gapLogName] = true
		}
		events.next = e.Seq + 1
		scanned++
		if isLogged(e.Type) && e.Job != "" {
			if name := fileutil.SafeName(e.Job); includeFile(name) {
				events.items = append(events.items, eventWithLogName{name, e})
				names[name] = true
				textBytes += len(e.Text)
			}
		}

		isFull := len(events.items) >= maxItems || len(names) >= maxFiles || textBytes >= maxTextBytes
		return !isFull && scanned < maxScannedEvents
	})
	return events, err
}
