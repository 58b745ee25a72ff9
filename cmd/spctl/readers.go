package main

import (
	"fmt"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/units"
)

// feedReaderLagLine describes how many events have yet to be delivered to a consumer of the cluster's events, such as a
// search server.
func (c *cli) feedReaderLagLine(r *api.Reader) string {
	if r.Behind == 0 {
		return r.Name + " · up to date"
	}
	undelivered := units.FormatCount(int(r.Behind), "event")
	return fmt.Sprintf("%s · %s behind, since %s", r.Name, undelivered, c.relativeTime(r.Oldest))
}

// feedReaderWarnings returns warnings about delivering the cluster's events to one consumer, such as a search server.
// They cover delayed, rejected and dropped events.
func feedReaderWarnings(r *api.Reader) (lines []string) {
	if r.Problem != "" {
		lines = append(lines, fmt.Sprintf("delivery to %s is delayed: %s", r.Name, r.Problem))
	}
	if r.Refused > 0 {
		rejected := units.FormatCount(int(r.Refused), "document")
		lines = append(lines,
			fmt.Sprintf("%s has permanently rejected %s; last error: %s", r.Name, rejected, r.Refusal))
	}
	if r.Dropped > 0 {
		dropped := units.FormatCount(int(r.Dropped), "event")
		lines = append(lines,
			fmt.Sprintf("%s is missing %s: feed_total dropped them before they were written", r.Name, dropped))
	}
	return lines
}
