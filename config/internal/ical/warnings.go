package ical

import (
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/text/units"
)

// warningReason holds the text and hint for one kind of warning about calendar events. The text completes a phrase such
// as "3 events ...", for example with "ignored for being canceled".
type warningReason struct {
	text, hint string
	ignored    bool // see Warning.Ignored
}

const (
	allDayHint = "make days off all-day events, or add their dates to the calendar's list"
	checkHint  = "check the days with spctl jobs explain"
)

var (
	warnNoWholeDay = &warningReason{
		text:    "ignored for not covering a whole day",
		hint:    allDayHint,
		ignored: true,
	}
	warnPartlyCovered = &warningReason{
		text:    "cut to whole days, without a partly covered first or last day",
		hint:    allDayHint,
		ignored: true,
	}
	warnEndsBeforeStart = &warningReason{
		text: "with the end before the start, read as one day",
		hint: "correct DTEND",
	}
	warnCanceled = &warningReason{
		text: "ignored for being canceled",
	}
	warnMoved = &warningReason{
		text: "ignored for having a later revision on another date",
		hint: checkHint,
	}
	warnMarkedWorkingDay = &warningReason{
		text: "ignored for being marked as an observance or working day",
		hint: "if one is a day off, add its date to the calendar's list",
	}
	warnLikelyWorkingDay = &warningReason{
		text: "counted as time off, but probably on working days",
		hint: "remove such events, or use a calendar that has only public holidays",
	}
	warnNeverRepeats = &warningReason{
		text:    "with a rule that matches no day",
		hint:    "correct the rule",
		ignored: true,
	}
	warnIgnoredLimit = &warningReason{
		text:    "repeated as if its invalid COUNT, INTERVAL or UNTIL were absent",
		hint:    "correct the rule",
		ignored: true,
	}
	warnMonthAssumed = &warningReason{
		text: "with a yearly rule without BYMONTH, repeated only in the month of DTSTART",
		hint: checkHint,
	}
	warnChangesSeries = &warningReason{
		text:    "with RANGE=THISANDFUTURE, applied to one occurrence only",
		hint:    checkHint,
		ignored: true,
	}
)

// maxNamesPerWarning is the maximum number of event names listed in one warning.
const maxNamesPerWarning = 20

// warningCollector gathers the events that need a warning, grouped by reason. Each group becomes one [Warning].
type warningCollector []*warningGroup

// warningGroup is a group of events that need a warning for the same reason.
type warningGroup struct {
	*warningReason
	line    int // line of the first event
	count   int
	names   []string
	hasMore bool       // some names were omitted because of maxNamesPerWarning
	latest  *component // the event that was added last
}

// add records a reason to warn about the event e.
func (w *warningCollector) add(reason *warningReason, e *component) {
	group := w.groupFor(reason, e.line)
	if group.latest == e {
		return // count each event only once
	}
	group.latest = e
	group.count++

	name := e.displayName()
	if slices.Contains(group.names, name) {
		return
	}
	if len(group.names) == maxNamesPerWarning {
		group.hasMore = true
		return
	}
	group.names = append(group.names, name)
}

// groupFor returns the group of events that have the given warning reason. If there is no such group yet, it creates
// one with the given line number.
func (w *warningCollector) groupFor(reason *warningReason, line int) *warningGroup {
	for _, group := range *w {
		if group.warningReason == reason {
			return group
		}
	}
	group := &warningGroup{warningReason: reason, line: line}
	*w = append(*w, group)
	return group
}

// toWarnings returns one Warning for each group of events.
func (w *warningCollector) toWarnings() (all []Warning) {
	for _, group := range *w {
		count := units.FormatCount(group.count, "event")
		message := fmt.Sprintf("%s %s: %s", count, group.text, strings.Join(group.names, ", "))
		if group.hasMore {
			message += " and others"
		}
		all = append(all, Warning{Line: group.line, Message: message, Hint: group.hint, Ignored: group.ignored})
	}
	return all
}
