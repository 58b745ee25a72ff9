// Package backlog describes the work that waits because the nodes have too much of it: launches in the leader's queue,
// and updates in the gateways. It starts no goroutines.
package backlog

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/text/units"
)

const (
	// MinAge is how long work must have waited to count as backlog.
	MinAge = 2 * time.Second
	// warningAge is the age at which a backlog is worth a warning, even if it has cost no start.
	warningAge = 5 * time.Second
	// maxJobs keeps a node's report small.
	maxJobs      = 1000
	maxNamedJobs = 3
)

// Advice says what an operator can do about a backlog.
const Advice = `spread these jobs with splay, or see "Too much work" in: spctl help planning`

// JobBacklog is one job's part of the backlog.
type JobBacklog struct {
	Machines   int           `cbor:"1,keyasint,omitempty"`
	LaunchAge  time.Duration `cbor:"2,keyasint,omitempty"` // of the oldest queued launch
	UpdateAge  time.Duration `cbor:"3,keyasint,omitempty"` // of the oldest queued update
	OldestRun  uint64        `cbor:"4,keyasint,omitempty"` // the lowest number of a run that waits, or 0
	CausedSkip bool          `cbor:"5,keyasint,omitempty"` // the backlog has just cost the job a start
}

// Plus returns the combination of two shares.
func (s JobBacklog) Plus(other JobBacklog) JobBacklog {
	return JobBacklog{
		Machines:   s.Machines + other.Machines,
		LaunchAge:  max(s.LaunchAge, other.LaunchAge),
		UpdateAge:  max(s.UpdateAge, other.UpdateAge),
		OldestRun:  cmp.Or(min(s.OldestRun, other.OldestRun), s.OldestRun, other.OldestRun),
		CausedSkip: s.CausedSkip || other.CausedSkip,
	}
}

// ByJob holds the share of each job that has one.
type ByJob map[string]JobBacklog

// Add adds to a job's share.
func (b ByJob) Add(job string, share JobBacklog) {
	if old, isKnown := b[job]; isKnown || len(b) < maxJobs {
		b[job] = old.Plus(share)
	}
}

// Total returns the combination of all shares.
func (b ByJob) Total() (total JobBacklog) {
	for _, share := range b {
		total = total.Plus(share)
	}
	return total
}

// Warning describes the backlog and names the jobs with the largest share. It returns "" if the backlog is harmless.
func (b ByJob) Warning() string {
	total := b.Total()
	var effects []string
	if total.LaunchAge >= warningAge {
		effects = append(effects, fmt.Sprintf("commands have waited %s to start", total.LaunchAge.Round(time.Second)))
	}
	if total.UpdateAge >= warningAge {
		effects = append(effects, fmt.Sprintf("output has waited %s to be stored", total.UpdateAge.Round(time.Second)))
	}
	if total.CausedSkip {
		effects = append(effects, "starts were skipped")
	}
	if len(effects) == 0 {
		return ""
	}

	jobs := slices.SortedFunc(maps.Keys(b), func(x, y string) int {
		return cmp.Or(cmp.Compare(b[y].Machines, b[x].Machines), cmp.Compare(x, y))
	})
	names := strings.Join(jobs[:min(len(jobs), maxNamedJobs)], ", ")
	if len(jobs) > maxNamedJobs {
		names += " and " + units.FormatCount(len(jobs)-maxNamedJobs, "other job")
	}
	return "the cluster has too much work, from " + names + ": " + strings.Join(effects, ", and ")
}
