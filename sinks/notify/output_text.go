package notify

import (
	"fmt"
	"sort"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// This file renders the output of a run within a size limit. Machines that printed the same text form a group, and each
// group gets one section. Notes at the end count the machines whose output is not shown:
//
//	web-01, web-02 and 7 more:
//	  3 files removed
//
//	The output of 2 machines is left out.

const (
	// minShareBytes is the minimum space for each run's output when several runs share one message. A run gets less
	// only if the message is nearly full.
	minShareBytes = 1 << 10
	// minGroupBytes is the smallest size to which one section of output is shortened. If there is less space, the
	// section is left out.
	minGroupBytes = 300
	// outputNotesBytes is the space reserved for the notes about machines whose output is missing.
	outputNotesBytes = 200
	// minOutputBytes is how much room a message must have left in order to include a run's output. With less room, the
	// output is omitted.
	minOutputBytes = minGroupBytes + outputNotesBytes

	maxMachineNameBytes = 100

	// cutMarker is the line that replaces the middle of a shortened output.
	cutMarker = "[… a part is left out]"
)

// runOutput holds the text that a run's machines printed. It is read-only once it has been built.
type runOutput struct {
	groups []*identicalOutputGroup // failures first, then by number of machines, largest first
	failed int                     // how many of the machines did not succeed
	// These fields count the machines that are in no group. Their output exceeded a limit, was deleted, or could not be
	// read.
	omitted, deleted, unreadable int
}

// identicalOutputGroup is a group of machines that printed the same text and ended in the same way.
type identicalOutputGroup struct {
	machines []string
	outcome  string // see outcomeLabel
	text     string // sanitized, and indented so that it can't be mistaken for a line of the message itself
}

// fairShareOfBytes divides the available bytes of a message evenly among count items, and returns one item's share. The
// share is at least minShareBytes, unless fewer bytes are available in total.
func fairShareOfBytes(available, count int) int {
	smallestShare := min(available, minShareBytes)
	return max(available/count, smallestShare)
}

func (o *runOutput) machineCount() int {
	count := o.omitted + o.deleted + o.unreadable
	for _, group := range o.groups {
		count += len(group.machines)
	}
	return count
}

// format renders the output in at most maxBytes, with one section for each group of machines that printed the same
// text. Sections are shortened or left out as needed. It returns "" if there is not even room to say that output is
// missing.
func (o *runOutput) format(maxBytes int) string {
	if maxBytes < outputNotesBytes {
		return ""
	}
	available := maxBytes - outputNotesBytes
	sizes := make([]int, len(o.groups))
	for i, group := range o.groups {
		sizes[i] = group.size()
	}

	// Each search below returns the first value for which one more would not fit.
	fits := func(groupCount, limit int) bool { return sumOfCapped(sizes[:groupCount], limit) <= available }
	// Find how many groups fit when each is shortened as far as allowed.
	shown := sort.Search(len(sizes), func(count int) bool { return !fits(count+1, minGroupBytes) })
	// Find the largest limit per group at which those groups still fit. It shortens only the longest ones.
	groupBytes := sort.Search(available, func(limit int) bool { return !fits(shown, limit+1) })

	var b strings.Builder
	for _, group := range o.groups[:shown] {
		b.WriteString(group.format(groupBytes))
	}

	omitted := o.omitted
	for _, group := range o.groups[shown:] {
		omitted += len(group.machines)
	}
	writeMissingOutputNote(&b, omitted, "is left out")
	writeMissingOutputNote(&b, o.deleted, "was deleted before it could be sent")
	writeMissingOutputNote(&b, o.unreadable, "could not be read")
	return strings.TrimSpace(b.String())
}

// sumOfCapped adds up the given sizes, after capping each one at the given limit.
func sumOfCapped(sizes []int, limit int) (sum int) {
	for _, size := range sizes {
		sum += min(size, limit)
	}
	return sum
}

func writeMissingOutputNote(b *strings.Builder, machines int, reason string) {
	if machines > 0 {
		fmt.Fprintf(b, "The output of %s %s.\n", units.FormatCount(machines, "machine"), reason)
	}
}

// groupPunctuationBytes is the length of the colon and line breaks in a formatted identicalOutputGroup.
const groupPunctuationBytes = len(":\n" + "\n\n")

// size returns the length of the group when it is rendered in full.
func (g *identicalOutputGroup) size() int {
	return len(strings.Join(g.machines, ", ")) + len(g.outcome) + len(g.text) + groupPunctuationBytes
}

// format renders the group's machine names and output in at most maxBytes. If space is short, it shortens the list of
// machines first. maxBytes must be at least minGroupBytes, unless the group fits in full.
func (g *identicalOutputGroup) format(maxBytes int) string {
	available := maxBytes - groupPunctuationBytes - len(g.outcome)
	// The names get the space that the text leaves, but at least a quarter.
	maxNameBytes := max(available-len(g.text), available/4)
	names := joinMachines(g.machines, maxNameBytes)
	return names + g.outcome + ":\n" + truncateText(g.text, available-len(names)) + "\n\n"
}

// joinMachines returns a list such as "web-01, web-02 and 7 more". It names as many machines as fit in maxBytes, but at
// least one.
func joinMachines(machines []string, maxBytes int) string {
	all := strings.Join(machines, ", ")
	if len(all) <= maxBytes || len(machines) == 1 {
		return all
	}

	named := 1
	size := len(machines[0]) + len(" and 1000000 more")
	for ; named < len(machines)-1; named++ {
		size += len(", ") + len(machines[named])
		if size > maxBytes {
			break
		}
	}
	return units.JoinNames(machines, len(machines), named)
}

func machineLabel(machine string) string { return plain.SingleLine(machine, maxMachineNameBytes) }

// outcomeLabel returns the text that follows the name of a machine that did not succeed, or "" if it did.
func outcomeLabel(t *model.Target) string {
	switch t.State {
	case model.OK:
		return ""
	case model.Failed:
		return fmt.Sprintf(" (failed with code %d)", t.Code)
	default:
		return " (" + t.State.String() + ")"
	}
}

// truncateText shortens indented text to at most maxBytes, by replacing its middle with cutMarker. It cuts between
// lines, unless that would waste much of the space.
func truncateText(text string, maxBytes int) string {
	if len(text) <= maxBytes {
		return text
	}
	const separator = "\n  " + cutMarker + "\n  "
	half := max(maxBytes-len(separator), 0) / 2
	head, tail := text[:half], text[len(text)-half:]
	if end := strings.LastIndexByte(head, '\n'); end > half/2 {
		head = head[:end]
	}
	if start := strings.Index(tail, "\n  "); start >= 0 && start < half/2 {
		tail = tail[start+len("\n  "):]
	}
	return strings.ToValidUTF8(head+separator+tail, "")
}

// indent indents each line of text that is not empty.
func indent(text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		if line != "\n" {
			b.WriteString("  ")
		}
		b.WriteString(line)
	}
	return b.String()
}
