package notify

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// summaryTitle returns one title for several changes, such as "2 jobs failed, 1 ok again". It considers only the latest
// change of each job or cluster alert.
func summaryTitle(changes []Change) string {
	changes = latestChangePerJobOrAlert(changes)
	if len(changes) == 1 {
		return changes[0].Title
	}

	var clusterTitles []string // titles of the alerts that belong to no job
	resolved, suspended, removed := 0, 0, 0
	jobsWithOutput := make(map[string]bool)
	jobs := make(map[model.AlertKind][]string)
	for i := range changes {
		c := &changes[i]
		switch {
		case c.isJobRemoval():
			removed++
		case c.EndedByMaintenance:
			suspended++
		case c.Resolved: // the alert has ended
			resolved++
		case c.Kind == kindOutput:
			jobsWithOutput[c.Job] = true
		case c.Job == "":
			clusterTitles = append(clusterTitles, c.Title)
		default:
			jobs[c.Kind] = append(jobs[c.Kind], c.Job)
		}
	}

	// Name the first few cluster alerts and failing jobs, and only count everything else.
	const maxClusterTitles, maxJobsInTitle = 2, 3
	parts := clusterTitles
	if more := len(clusterTitles) - maxClusterTitles; more > 0 {
		parts = append(parts[:maxClusterTitles], units.FormatCount(more, "more cluster alert"))
	}
	for _, phrase := range countFormats {
		n := len(jobs[phrase.kind])
		distinct := slices.Compact(slices.Sorted(slices.Values(jobs[phrase.kind]))) // a job can lose several starts
		names := " (" + units.JoinNames(distinct, len(distinct), maxJobsInTitle) + ")"
		if n == 1 {
			parts = append(parts, phrase.singular+names)
		} else if n > 0 {
			parts = append(parts, fmt.Sprintf(phrase.plural, n)+names)
		}
	}
	if resolved > 0 {
		parts = append(parts, fmt.Sprintf("%d ok again", resolved))
	}
	if suspended > 0 {
		parts = append(parts, fmt.Sprintf("%d suspended for maintenance", suspended))
	}
	if removed > 0 {
		parts = append(parts, units.FormatCount(removed, "job")+" removed")
	}
	if jobs := slices.Collect(maps.Keys(jobsWithOutput)); len(jobs) == 1 {
		parts = append(parts, "Output of "+jobs[0])
	} else if len(jobs) > 1 {
		parts = append(parts, fmt.Sprintf("Output of %d jobs", len(jobs)))
	}
	if hasNews := slices.ContainsFunc(changes, func(c Change) bool { return !c.Reminder }); !hasNews {
		return "Still open: " + strings.Join(parts, ", ")
	}
	return cmp.Or(strings.Join(parts, ", "), units.FormatCount(len(changes), "change"))
}

// countFormats holds the phrases with which a summary title counts each kind of change. They appear in the title in
// this order.
var countFormats = []struct {
	kind             model.AlertKind
	singular, plural string
}{
	{model.AlertFailed, "1 job failed", "%d jobs failed"},
	{model.AlertMissed, "1 job was not started", "%d jobs were not started"},
	{model.AlertLate, "1 job did not finish in time", "%d jobs did not finish in time"},
	{kindStartDropped, "1 start did not go as planned", "%d starts did not go as planned"},
}

// isJobRemoval reports whether an alert ended because its job was removed. Such a change names no run, whereas a
// recovery always names the run that succeeded.
func (c *Change) isJobRemoval() bool { return c.Resolved && c.Job != "" && c.Run == "" }

// latestChangePerJobOrAlert returns only the latest change for each job and for each cluster alert. Two kinds of
// changes are always kept: kindOutput and kindStartDropped.
func latestChangePerJobOrAlert(changes []Change) []Change {
	type subject struct{ job, name, kind, id string }
	subjectOf := func(c *Change) subject {
		if c.Kind == kindOutput || c.Kind == kindStartDropped {
			return subject{id: c.ID} // unique, so nothing replaces this change
		}
		if c.Job != "" {
			return subject{job: c.Job}
		}
		return subject{name: c.Subject, kind: string(c.Kind)}
	}

	last := make(map[subject]int, len(changes))
	for i := range changes {
		last[subjectOf(&changes[i])] = i
	}
	if len(last) == len(changes) {
		return changes
	}

	result := make([]Change, 0, len(last))
	for i := range changes {
		if last[subjectOf(&changes[i])] == i {
			result = append(result, changes[i])
		}
	}
	return result
}
