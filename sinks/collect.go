package sinks

import (
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/fileutil"
)

const (
	// systemLogName names the log file for records that belong to no job. No job's log file can have this name, because
	// a % in a job's name is escaped.
	systemLogName = "%saltpeter"
	logSuffix     = ".log"
)

// These limits apply to one batch of events, whose log files are all open at the same time.
//
// They are large enough for several seconds of runs from thousands of jobs, so that each file is opened and synced only
// once in that time. With smaller batches, opening and syncing used a third of a node's CPU in the cluster-runs
// benchmark.
const (
	// maxItems limits the number of records in one batch.
	maxItems = 1 << 15
	// maxFiles limits the number of log files in one batch.
	maxFiles = 2048
	// maxTextBytes limits the total size of the Text fields of the events in one batch.
	maxTextBytes = 1 << 20
	// maxScannedEvents limits how many events are read for one batch, including those that produce no record.
	maxScannedEvents = 1 << 17
	// maxFreeBuffers is how many write buffers are kept for reuse by the next batch.
	maxFreeBuffers = 256
)

// eventWithLogName pairs an event with the name of the log file that it belongs in.
type eventWithLogName struct {
	name  string
	event model.Event
}

// eventRange is the result of reading part of the cluster's event stream. It holds the events that need to be logged.
type eventRange struct {
	items []eventWithLogName
	next  uint64 // first sequence number after the range
}

// readEventRange reads one batch of events with sequence numbers in [from, to). It keeps an event only if includeFile
// returns true for the name of the event's log file.
//
// If some events are no longer available, the batch includes a note about the gap, to be written to the log file
// gapLogName.
func (l *LogFiles) readEventRange(
	from, to uint64, gapLogName string, includeFile func(name string) bool,
) (eventRange, error) {
	// Preallocate, because a busy node's batches take several MiB. Growing them by doubling caused an eighth of all
	// allocations in the cluster-runs benchmark.
	events := eventRange{next: from, items: make([]eventWithLogName, 0, l.lastItemCount)}
	defer func() { l.lastItemCount = len(events.items) }()

	logNames := make(map[string]bool)
	textBytes, scanned := 0, 0
	err := l.opts.Feed.Events(from, func(e model.Event) bool {
		if e.Seq >= to {
			return false // stop reading
		}
		if e.Seq < events.next {
			return true // skip e
		}

		// If the feed has dropped the events before e, add a record about this gap. It gets the sequence number just
		// before e, so that writing it does not move the cursor past e.
		if e.Seq > events.next {
			droppedCount := int(e.Seq - events.next)
			gap := model.Event{Seq: e.Seq - 1, Millis: e.Millis, Type: gapEvent, Code: droppedCount}
			events.items = append(events.items, eventWithLogName{gapLogName, gap})
			logNames[gapLogName] = true
		}

		events.next = e.Seq + 1
		scanned++
		if isLogged(e.Type) && e.Job != "" {
			if name := fileutil.SafeName(e.Job); includeFile(name) {
				events.items = append(events.items, eventWithLogName{name, e})
				logNames[name] = true
				textBytes += len(e.Text)
			}
		}

		isFull := len(events.items) >= maxItems || len(logNames) >= maxFiles || textBytes >= maxTextBytes
		return !isFull && scanned < maxScannedEvents
	})
	return events, err
}
