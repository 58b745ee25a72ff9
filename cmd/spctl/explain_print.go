package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// showExplanation prints a schedule's next start times and its excluded days. zoneName is the schedule's time zone, or
// "" for UTC. The triggers argument holds phrases that complete "the job starts after ...", such as "a failure of
// backup".
func (c *cli) showExplanation(explanation *cronexpr.Explanation, zoneName string, triggers []string) error {
	for _, w := range explanation.Warnings {
		c.printLabeled(term.Yellow, "warning:", w)
	}
	if explanation.Never && len(triggers) > 0 {
		c.stdout("it has no scheduled time, and starts after %s\n",
			term.Printable(strings.Join(triggers, ", and after ")))
		return nil
	}
	if explanation.Never {
		c.stdout("never due again\n")
		return nil
	}

	jobZone, err := cronexpr.LoadLocation(zoneName)
	if err != nil {
		return model.Errorf(model.CodeConfig, "%w", err)
	}
	zoneName = cmp.Or(zoneName, "UTC")
	userZone := c.userZone()
	zonesDiffer := slices.ContainsFunc(explanation.Next, func(at time.Time) bool {
		return utcOffset(at, userZone) != utcOffset(at, jobZone)
	})

	// If the user's clock differs from the job's, show each time in both zones. The last column, "IN", says how soon
	// the job is due.
	const layout = "Mon 2006-01-02 15:04:05"
	t := &term.Table{Header: []string{fmt.Sprintf("NEXT (%s)", zoneName), "IN"}}
	if zonesDiffer {
		t.Header = []string{fmt.Sprintf("NEXT (%s)", zoneLabel(userZone, explanation.Next)), "IN " + zoneName, "IN"}
	}
	for _, at := range explanation.Next {
		dueIn := c.relativeTime(api.TimeOf(at))
		if zonesDiffer {
			t.AddRow(at.In(userZone).Format(layout), at.In(jobZone).Format(layout+" -07:00"), dueIn)
		} else {
			t.AddRow(at.In(jobZone).Format(layout), dueIn)
		}
	}
	c.printTable(t)

	zoneSuffix := ""
	if zonesDiffer { // the excluded dates are in the job's zone, not the user's
		zoneSuffix = " in " + zoneName
	}
	c.showExcludedDays(explanation.SkippedDays, zoneSuffix)
	return nil
}

// utcOffset returns zone's offset from UTC at the given time, in seconds.
func utcOffset(at time.Time, zone *time.Location) int {
	_, offset := at.In(zone).Zone()
	return offset
}

// zoneLabel returns the name of zone for the header of a column of times.
func zoneLabel(zone *time.Location, times []time.Time) string {
	if zone != time.Local || len(times) == 0 {
		return zone.String()
	}

	// Go calls the local zone "Local", so use its abbreviation, such as CET.
	first, _ := times[0].In(zone).Zone()
	last, _ := times[len(times)-1].In(zone).Zone()
	if first != last {
		return "this host" // no abbreviation fits if the times begin in CET and end in CEST, for example
	}
	return first
}

// showExcludedDays prints the days that a schedule excludes. Consecutive days with the same reason share a line.
// zoneSuffix, such as " in UTC", is printed after the dates.
func (c *cli) showExcludedDays(days []cronexpr.SkippedDay, zoneSuffix string) {
	for len(days) > 0 {
		first := days[0]
		reason := first.Reason
		count := 1
		for count < len(days) && days[count].Reason == reason && isNextDay(days[count-1].Day, days[count].Day) {
			count++
		}

		span := first.Day
		if count > 1 {
			span += ".." + days[count-1].Day
		}
		if !first.SkippedByRecurrence() { // the days between those of "every 2 weeks" are not listed
			c.stdout("not on %s%s: %s\n", span, zoneSuffix, term.Printable(reason))
		}
		days = days[count:]
	}
}

// isNextDay reports whether secondDate is one day after firstDate. Both have the form 2006-01-02.
func isNextDay(firstDate, secondDate string) bool {
	at, err := time.Parse(time.DateOnly, firstDate)
	return err == nil && at.AddDate(0, 0, 1).Format(time.DateOnly) == secondDate
}

// describeTriggers returns phrases that complete the sentence "the job starts after ...". For example, the arguments
// {"dump", "sync"} and "backup" produce "dump and sync" and "a failure of backup". Empty job names are ignored.
func describeTriggers(afterSuccessOf []string, afterFailureOf string) (triggers []string) {
	names := slices.DeleteFunc(slices.Clone(afterSuccessOf), func(name string) bool { return name == "" })
	if len(names) > 0 {
		triggers = append(triggers, strings.Join(names, " and "))
	}
	if afterFailureOf != "" {
		triggers = append(triggers, "a failure of "+afterFailureOf)
	}
	return triggers
}

// printExprErrors prints the errors of a schedule expression, and underlines the invalid parts. It returns an error
// that only sets spctl's exit code.
func (c *cli) printExprErrors(expr string, errs cronexpr.Errors) error {
	for _, e := range errs {
		c.printLabeled(term.Red, "error:", e.Field+": "+e.Msg)

		isAboutOtherFlag := slices.Contains([]string{"timezone", "every", "except"}, e.Field)
		start, end := e.Offset, e.Offset+e.Len
		isWithinExpr := start >= 0 && end <= len(expr)
		if !isAboutOtherFlag && isWithinExpr && strings.TrimSpace(expr) != "" {
			indent := strings.Repeat(" ", utf8.RuneCountInString(expr[:start]))
			underline := strings.Repeat("^", max(utf8.RuneCountInString(expr[start:end]), 1))
			fmt.Fprintf(c.errOut, "  %s\n  %s%s\n", term.Printable(expr), indent, underline)
		}

		if e.Field == "except" {
			c.stderr("  calendars are defined in configuration files: spctl jobs explain JOB --files DIR\n")
		}
		if e.Hint != "" {
			c.stderr("  %s\n", term.Printable(e.Hint))
		}
	}
	return silentExitError(exitInvalidConfig)
}
