package main

import (
	"fmt"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// feedReaderLagLine says how far a feed reader is behind. A feed reader delivers the cluster's events to a
// destination such as Elasticsearch.
func (c *cli) feedReaderLagLine(r *api.Reader) string {
	if r.Behind == 0 {
		return r.Name + " · up to date"
	}
	undelivered := units.FormatCount(int(r.Behind), "event")
	return fmt.Sprintf("%s · %s behind, since %s", r.Name, undelivered, c.relativeTime(r.Oldest))
}

// feedReaderWarnings returns warnings about events that did not reach a destination such as Elasticsearch, because
// they were delayed, rejected or dropped.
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
			fmt.Sprintf("%s is missing %s: feed_total or a damaged file dropped them", r.Name, dropped))
	}
	return lines
}
