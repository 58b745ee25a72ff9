package ical

import (
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/units"
)

// doubt is a reason to warn about an event. Its text follows a count, such as "3 events".
type doubt struct{ text, hint string }

const (
	allDayHint = "make days off all-day events, or add their dates to the calendar's list"
	checkHint  = "check the days with spctl jobs explain"
)

var (
	noWholeDay       = &doubt{"ignored for not covering a whole day", allDayHint}
	partlyCovered    = &doubt{"cut to whole days, without a partly covered first or last day", allDayHint}
	endsBeforeStart  = &doubt{"with the end before the start, read as one day", "correct DTEND"}
	canceled         = &doubt{"ignored for being canceled", ""}
	moved            = &doubt{"ignored for having a later revision on another date", checkHint}
	markedWorkingDay = &doubt{"ignored for being marked as an observance or working day",
		"if one is a day off, add its date to the calendar's list"}
	likelyWorkingDay = &doubt{"counted as time off, but probably on working days",
		"remove such events, or use a calendar that has only public holidays"}
	neverRepeats  = &doubt{"with a rule that matches no day", "correct the rule"}
	ignoredLimit  = &doubt{"repeated as if its invalid COUNT, INTERVAL or UNTIL were absent", "correct the rule"}
	monthAssumed  = &doubt{"with a yearly rule without BYMONTH, repeated only in the month of DTSTART", checkHint}
	changesSeries = &doubt{"with RANGE=THISANDFUTURE, applied to one occurrence only", checkHint}
)

// maxNamed is the most event names in one warning.
const maxNamed = 20

// doubts groups a file's events by the reason to warn about them.
type doubts []*doubtGroup

type doubtGroup struct {
	*doubt
	line    int // of the first event
	count   int
	names   []string
	hasMore bool       // some names didn't fit
	latest  *component // the event that was added last
}

func (d *doubts) add(reason *doubt, e *component) {
	i := slices.IndexFunc(*d, func(g *doubtGroup) bool { return g.doubt == reason })
	if i < 0 {
		i = len(*d)
		*d = append(*d, &doubtGroup{doubt: reason, line: e.line})
	}
	g := (*d)[i]
	if g.latest == e {
		return
	}
	g.latest = e
	g.count++
	name := e.name()
	if slices.Contains(g.names, name) {
		return
	}
	if len(g.names) == maxNamed {
		g.hasMore = true
		return
	}
	g.names = append(g.names, name)
}

func (d *doubts) warnings() (all []Warning) {
	for _, g := range *d {
		message := fmt.Sprintf("%s %s: %s", units.Count(g.count, "event"), g.text, strings.Join(g.names, ", "))
		if g.hasMore {
			message += " and others"
		}
		all = append(all, Warning{g.line, message, g.hint})
	}
	return all
}
