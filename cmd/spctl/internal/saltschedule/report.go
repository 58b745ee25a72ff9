package saltschedule

import (
	"strings"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// maxNamedMinions is the maximum number of minions listed in one note.
const maxNamedMinions = 5

// maxRepeatedNotes limits how many times the report repeats a warning. If more schedule entries than this have the same
// warning, the report lists them all in one note.
const maxRepeatedNotes = 3

// recordSkippedEntry records why an entry doesn't become a job.
func (c *converter) recordSkippedEntry(e *scheduleEntry, reason error) {
	text := e.name + ": " + reason.Error()
	minions := sortedUnique(e.targets.minions)
	if len(minions) > 0 {
		text += " (on " + units.JoinNames(minions, len(minions), maxNamedMinions) + ")"
	}
	c.notes = append(c.notes, crontab.Note{Source: e.src.Name, Skipped: true, Text: text})
}

// differenceNotes returns the notes that tell the user how the new jobs behave differently from their Salt entries. If
// many entries of one source have the same warning, they share one note.
func (c *converter) differenceNotes() (notes []crontab.Note) {
	// Find the entries that have each warning.
	type difference struct{ source, text string }
	entryNames := make(map[difference][]string)
	for _, e := range c.converted {
		for _, text := range e.differences {
			key := difference{e.src.Name, text}
			entryNames[key] = append(entryNames[key], e.name)
		}
	}

	// Keep the order of the entries. A shared note appears where its first entry would.
	hasSharedNote := make(map[difference]bool)
	for _, e := range c.converted {
		for _, text := range e.differences {
			key := difference{e.src.Name, text}
			if hasSharedNote[key] {
				continue
			}
			subject := e.name
			if names := entryNames[key]; len(names) > maxRepeatedNotes {
				subject = strings.Join(sortedUnique(names), ", ")
				hasSharedNote[key] = true
			}
			notes = append(notes, crontab.Note{Source: key.source, Text: subject + ": " + text})
		}
	}
	return notes
}
