package ical

import (
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/units"
)

// warningReason holds the text and hint for one kind of warning about events. The text is worded to follow a count, as
// in "3 events" + "ignored for being canceled".
type warningReason struct{ text, hint string }

const (
	allDayHint = "make days off all-day events, or add their dates to the calendar's list"
	checkHint  = "check the days with spctl jobs explain"
)

var (
	warnNoWholeDay       = &warningReason{"ignored for not covering a whole day", allDayHint}
	warnPartlyCovered    = &warningReason{"cut to whole days, without a partly covered first or last day", allDayHint}
	warnEndsBeforeStart  = &warningReason{"with the end before the start, read as one day", "correct DTEND"}
	warnCanceled         = &warningReason{"ignored for being canceled", ""}
	warnMoved            = &warningReason{"ignored for having a later revision on another date", checkHint}
	warnMarkedWorkingDay = &warningReason{"ignored for being marked as an observance or working day",
		"if one is a day off, add its date to the calendar's list"}
	warnLikelyWorkingDay = &warningReason{"counted as time off, but probably on working days",
		"remove such events, or use a calendar that has only public holidays"}
	warnNeverRepeats = &warningReason{"with a rule that matches no day", "correct the rule"}
	warnIgnoredLimit = &warningReason{
		"repeated as if its invalid COUNT, INTERVAL or UNTIL were absent", "correct the rule",
	}
	warnMonthAssumed = &warningReason{
		"with a yearly rule without BYMONTH, repeated only in the month of DTSTART", checkHint,
	}
	warnChangesSeries = &warningReason{"with RANGE=THISANDFUTURE, applied to one occurrence only", checkHint}
)

// maxNamesPerWarning is the maximum number of event names listed in one warning.
const maxNamesPerWarning = 20

// warningCollector groups a file's events by the reason to warn about them.
type warningCollector []*eventsWithWarning

type eventsWithWarning struct {
	*warningReason
	line    int // line of the first event
	count   int
	names   []string
	hasMore bool       // some names were omitted because of maxNamesPerWarning
	latest  *component // the event that was added last
}

func (w *warningCollector) add(reason *warningReason, e *component) {
	i := slices.IndexFunc(*w, func(g *eventsWithWarning) bool { return g.warningReason == reason })
	if i < 0 {
		i = len(*w)
		*w = append(*w, &eventsWithWarning{warningReason: reason, line: e.line})
	}
	g := (*w)[i]
	if g.latest == e {
		return
	}
	g.latest = e
	g.count++
	name := e.displayName()
	if slices.Contains(g.names, name) {
		return
	}
	if len(g.names) == maxNamesPerWarning {
		g.hasMore = true
		return
	}
	g.names = append(g.names, name)
}

func (w *warningCollector) toWarnings() (all []Warning) {
	for _, g := range *w {
		message := fmt.Sprintf("%s %s: %s", units.FormatCount(g.count, "event"), g.text, strings.Join(g.names, ", "))
		if g.hasMore {
			message += " and others"
		}
		all = append(all, Warning{g.line, message, g.hint})
	}
	return all
}
