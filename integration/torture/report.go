package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// isExpectedLogError reports whether a logged error came from a node that had a disk fault at the time.
func isExpectedLogError(results []*faultResult, v rig.Violation) bool {
	return slices.ContainsFunc(results, func(r *faultResult) bool {
		switch r.kind {
		case faultShortFreeze, faultLongFreeze, faultDiskFull, faultSyncError:
			return strings.HasPrefix(v.Text, r.node+":") && v.At.After(r.from.Add(-time.Second)) &&
				v.At.Before(r.to.Add(time.Second))
		}
		return false
	})
}

// attributeViolations adds each violation to the last fault that began before it, or to the first fault if there is
// none.
func attributeViolations(results []*faultResult, violations []rig.Violation) {
	for _, v := range violations {
		i := len(results) - 1
		for i > 0 && v.At.Before(results[i].from) {
			i--
		}
		results[i].violations = append(results[i].violations, v.Summary())
	}
}

// reportRow holds the totals for one kind of fault and one victim role.
type reportRow struct {
	faults, injected, nodeExits, endedInPause, violations int
	longestPause                                          time.Duration
}

// printReport prints a table of the results by kind of fault, followed by each violation. It returns the number of
// violations plus the number of faults that could not be injected.
func printReport(w io.Writer, opts options, results []*faultResult) int {
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "FAULT\tVICTIM\tHITS\tNODE ENDED\tLONGEST PAUSE\tLONG RUNS ENDED IN IT\tVIOLATIONS")
	failures, injected := 0, 0
	for _, kind := range faultKinds {
		for _, victim := range []string{"leader", "follower"} {
			row := summarize(results, kind, victim)
			if row.faults == 0 {
				continue
			}
			pause, ended := "-", "-"
			if victim == "leader" {
				pause, ended = fmt.Sprintf("%.1f s", row.longestPause.Seconds()), fmt.Sprint(row.endedInPause)
			}
			fmt.Fprintf(table, "%s\t%s\t%d of %d\t%d\t%s\t%s\t%d\n",
				kind, victim, row.injected, row.faults, row.nodeExits, pause, ended, row.violations)
			injected, failures = injected+row.injected, failures+row.violations+row.faults-row.injected
		}
	}
	_ = table.Flush() // only w can fail, which is the caller's concern
	for _, result := range results {
		for _, text := range result.violations {
			fmt.Fprintf(w, "%s of the %s %s at %s: %s\n",
				result.kind, result.victimRole(), result.node, result.from.UTC().Format("15:04:05"), text)
		}
	}
	fmt.Fprintf(w, "%d faults of %d kinds, %d hits, %d violations; seed %d\n",
		len(results), len(faultKinds), injected, failures, opts.seed)
	return failures
}

func summarize(results []*faultResult, kind faultKind, victim string) (row reportRow) {
	for _, result := range results {
		if result.kind != kind || result.victimRole() != victim {
			continue
		}
		row.faults++
		if result.injected {
			row.injected++
		}
		if result.nodeExited {
			row.nodeExits++
		}
		row.endedInPause += result.endedInPause
		row.violations += len(result.violations)
		row.longestPause = max(row.longestPause, result.longestPause)
	}
	return row
}
