package notify

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/units"
	"github.com/syscollective/saltpeter/sinks"
)

// A job with the notify_output setting sends its command output to a channel. This file reads that output and adds it
// to a message. A run may have thousands of machines, so machines that printed the same text form a group, and the text
// is shown once. A budget limits how much is read and shown for one message.

const (
	// maxOutputMessages limits the messages sent for one batch of output events. If the batch has more runs than this,
	// several runs share a message.
	maxOutputMessages = 200
	// maxPendingOutputWait is how long messages wait for command output that a new leader is still fetching from other
	// nodes.
	maxPendingOutputWait = 10 * time.Minute

	// maxOutputBytes limits how much command output one message shows.
	maxOutputBytes = 64 << 10
	// maxOutputReadBytes limits how much command output is read for one message.
	maxOutputReadBytes = 32 << 20
	// maxOutputReadTime limits the time spent reading command output for one message.
	maxOutputReadTime = 5 * time.Second

	// maxMachineReadBytes limits how much of one machine's output is read. Of a longer output, both ends are
	// read. It can't be compared in full, so it is never grouped with other machines' output.
	maxMachineReadBytes = 2 << 20
)

// sendOutputs delivers output events, in one message for each run.
func (c *Channel) sendOutputs(ctx context.Context, events []sinks.Record, reporter sinks.StatusReporter) error {
	runs := groupEventsByRun(events)
	runsPerMessage := 1
	if len(runs) > maxOutputMessages {
		runsPerMessage = (len(runs) + maxOutputMessages - 1) / maxOutputMessages // rounded up
	}

	deadline := time.Now().Add(maxPendingOutputWait)
	for part := range slices.Chunk(runs, runsPerMessage) {
		messageEvents := slices.Concat(part...)
		firstTarget := messageEvents[0].Ref
		for c.Composer.isOutputPending(firstTarget) && time.Now().Before(deadline) {
			reporter.OnBlocked("output is delayed: the leader is still fetching it from other nodes")
			if !sleep.For(ctx, minRetryDelay) {
				return ctx.Err()
			}
		}
		if err := c.sendAsOneMessage(ctx, messageEvents, reporter); err != nil {
			return err
		}
	}
	return nil
}

// groupEventsByRun splits events into one slice per run. The runs are in the order in which they first appear.
func groupEventsByRun(events []sinks.Record) (runs [][]sinks.Record) {
	indexes := make(map[string]int)
	for i := range events {
		index, found := indexes[events[i].Run]
		if !found {
			index = len(runs)
			indexes[events[i].Run] = index
			runs = append(runs, nil)
		}
		runs[index] = append(runs[index], events[i])
	}
	return runs
}

// isOutputPending reports whether this node has yet to fetch a target's output from other nodes.
func (c *Composer) isOutputPending(ref model.TargetRef) bool {
	// Try to read the first byte.
	_, err := c.Outputs.ReadOutput(ref, 0, make([]byte, 1))
	return errors.Is(err, sinks.ErrOutputPending)
}

// outputBudget limits how much more command output may be read and shown for one message.
type outputBudget struct {
	textBytes int       // bytes that may still be shown
	readBytes int       // bytes that may still be read
	deadline  time.Time // when reading must stop
}

func newOutputBudget() *outputBudget {
	return &outputBudget{
		textBytes: maxOutputBytes, readBytes: maxOutputReadBytes, deadline: time.Now().Add(maxOutputReadTime),
	}
}

func (b *outputBudget) allowsReading() bool { return b.readBytes > 0 && time.Now().Before(b.deadline) }

// fillChangeWithOutput stores a run's output and a title in the given notification. It returns false if the machines
// printed nothing visible.
//
// The events in one message share a size budget. remainingEvents is the number of events that still need a share,
// including e.
func (c *Composer) fillChangeWithOutput(
	change *Change, e *model.Event, budget *outputBudget, remainingEvents int,
) bool {
	maxBytes := fairShareOfBytes(budget.textBytes, remainingEvents)
	output := c.collectOutput(e, budget, maxBytes)
	if output.machineCount() == 0 {
		return false
	}

	change.Kind = kindOutput
	change.Since = ""
	change.Machines = output.machineCount()
	change.Failed = output.failed
	change.Retries = c.Runs.Retries(e.Ref.Run)
	change.DetailsCommand = plain.SpctlCommand("logs", e.Run)
	change.Output = output.format(maxBytes)
	change.runOutput = output
	budget.textBytes -= len(change.Output)

	switch {
	case e.IsLateResult: // one machine's result arrived late
		change.Title = fmt.Sprintf("Output of %s on %s (late result)", e.Job, machineLabel(e.Machine))
	case change.Machines == 1 && len(output.groups) == 1:
		change.Title = fmt.Sprintf("Output of %s on %s", e.Job, output.groups[0].machines[0])
	default:
		change.Title = fmt.Sprintf("Output of %s on %s", e.Job, units.FormatCount(change.Machines, "machine"))
	}
	if change.Failed > 0 && change.Machines == 1 {
		change.Title += " (failed)"
	} else if change.Failed > 0 {
		change.Title += fmt.Sprintf(" (%d failed)", change.Failed)
	}
	return true
}

// collectOutput reads the command output for event e, and groups the machines that printed the same text. It keeps only
// as many different outputs as could be shown in maxBytes.
func (c *Composer) collectOutput(e *model.Event, budget *outputBudget, maxBytes int) *runOutput {
	collector := outputCollector{
		composer:       c,
		budget:         budget,
		maxBytes:       maxBytes,
		groupByPrinted: make(map[[sha256.Size]byte]*identicalOutputGroup),
		groupByShown:   make(map[[sha256.Size]byte]*identicalOutputGroup),
	}

	// The event covers machines that printed something, starting at e.Ref. A machine whose result arrived late is not
	// among them, and has an event of its own.
	expected := cmp.Or(e.Counted, e.OKCount) // the number of machines that the event covers
	coversFailures := e.Counted > 0
	isLateEvent := e.IsLateResult
	found := 0
	var succeeded []model.Target // added last, so that failures get the room first
	c.Targets(e.Run, e.Ref.Target, func(t model.Target) bool {
		hasOutput := t.StoredBytes+t.LeftOutBytes > 0
		isLateResult := t.AssumptionReplaced
		switch {
		case !hasOutput || isLateResult != isLateEvent:
		case t.State == model.OK:
			found++
			succeeded = append(succeeded, t)
		case coversFailures && t.State.Final() && !t.Assumed:
			found++
			collector.addTarget(&t)
		}
		if isLateEvent {
			return false // the event is only about the machine at e.Ref
		}
		return found < expected
	})
	collector.output.failed = collector.output.machineCount()
	failedGroups := len(collector.output.groups)
	for i := range succeeded {
		collector.addTarget(&succeeded[i])
	}

	// Machines are missing if the run was deleted, or replaced by an earlier state from a backup.
	output := collector.output
	output.deleted += expected - found
	largestFirst := func(a, b *identicalOutputGroup) int { return len(b.machines) - len(a.machines) }
	slices.SortStableFunc(output.groups[:failedGroups], largestFirst)
	slices.SortStableFunc(output.groups[failedGroups:], largestFirst)
	return &output
}

// outputCollector reads the output of a run's machines one at a time, and groups the machines that printed the same
// text.
type outputCollector struct {
	composer *Composer
	budget   *outputBudget
	maxBytes int // the room for this run's output in the message

	output         runOutput
	groupByPrinted map[[sha256.Size]byte]*identicalOutputGroup // by the hash of the output as it was printed
	groupByShown   map[[sha256.Size]byte]*identicalOutputGroup // by the hash of the output as it is shown
	minBytes       int                                         // room that the groups so far need when fully shortened
}

// addTarget reads one machine's output and adds it to a group. If the output is over budget, deleted or unreadable,
// addTarget only increments the counter for that case.
func (c *outputCollector) addTarget(t *model.Target) {
	hasRoom := c.maxBytes >= minOutputBytes
	if !c.budget.allowsReading() || !hasRoom {
		c.output.omitted++
		return
	}
	size := min(t.StoredBytes, maxMachineReadBytes)
	c.budget.readBytes -= int(size)
	printed, err := c.composer.readOutputEnds(t, size)
	switch {
	case errors.Is(err, sinks.ErrOutputGone):
		c.output.deleted++
	case err != nil:
		c.output.unreadable++
	default:
		isComplete := size == t.StoredBytes
		c.addToGroup(machineLabel(t.Machine), outcomeLabel(t), printed, isComplete)
	}
}

// addToGroup groups a machine with others that have the same outcome and output. If there are none, it starts a new
// group, space permitting. Pass false for isComplete if the output was truncated. Truncated output never shares a
// group.
func (c *outputCollector) addToGroup(machine, outcome, printed string, isComplete bool) {
	// Compare the raw output first, which avoids sanitizing the same text again.
	printedHash := sha256.Sum256([]byte(outcome + "\n" + printed))
	if group := c.groupByPrinted[printedHash]; group != nil && isComplete {
		group.machines = append(group.machines, machine)
		return
	}

	// Outputs that differ only in invisible characters, such as colors, also belong together.
	text := indent(sanitizeText(printed))
	if text == "" { // the machine printed nothing visible
		return
	}
	shownHash := sha256.Sum256([]byte(outcome + "\n" + text))
	if group := c.groupByShown[shownHash]; group != nil && isComplete {
		group.machines = append(group.machines, machine)
		c.groupByPrinted[printedHash] = group
		return
	}

	// Start a new group, unless the existing ones already fill the space.
	if c.minBytes >= c.maxBytes {
		c.output.omitted++
		return
	}
	group := &identicalOutputGroup{machines: []string{machine}, outcome: outcome, text: truncateText(text, c.maxBytes)}
	c.output.groups = append(c.output.groups, group)
	c.minBytes += min(group.size(), minGroupBytes)
	if isComplete {
		c.groupByPrinted[printedHash] = group
		c.groupByShown[shownHash] = group
	}
}

// readOutputEnds returns a target's output, or only its two ends if it has more than size bytes.
func (c *Composer) readOutputEnds(t *model.Target, size uint64) (string, error) {
	if size == t.StoredBytes {
		return c.readOutputPart(t, 0, size)
	}
	head, headErr := c.readOutputPart(t, 0, size/2)
	tail, tailErr := c.readOutputPart(t, int64(t.StoredBytes-size/2), size/2) //nolint:gosec // a size of output
	return head + "\n" + cutMarker + "\n" + tail, cmp.Or(headErr, tailErr)
}

// readOutputPart returns size bytes of a target's output. It inserts a marker line at each gap in the stored output.
// The error is sinks.ErrOutputGone if the output was deleted.
func (c *Composer) readOutputPart(t *model.Target, offset int64, size uint64) (string, error) {
	b := make([]byte, size)
	n, err := c.Outputs.ReadOutput(t.Ref, offset, b)
	if n < len(b) {
		if errors.Is(err, io.EOF) { // the output was deleted after t was looked up
			return "", sinks.ErrOutputGone
		}
		return "", err
	}

	if t.LeftOutBytes == 0 { // there are no gaps
		return string(b), nil
	}
	gaps, err := c.Outputs.Gaps(t.Ref)
	allDeleted := size == 0 && len(gaps) > 0 && gaps[0].Dropped // a Dropped gap stands for bytes that were once stored
	if allDeleted {
		return "", sinks.ErrOutputGone
	}
	return insertGapPlaceholders(string(b), offset, gaps), err
}
