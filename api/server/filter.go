package server

import (
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// runFilters are the query parameters that choose among runs.
var runFilters = []string{"state", "group", "machine", "since", "until"}

// clockLeeway is by how much the times of runs in a row may go back: leaders have clocks of their own.
const clockLeeway = 10 * time.Minute

// runFilter chooses among runs.
type runFilter struct {
	state        func(saltpeter.RunState) bool
	group        string
	machines     []string // one of them took part; with wildcards, too
	since, until int64    // ms: begun in between; 0 = open
	oldest       int64    // ms: before that nothing passes any more
}

func (c *call) runFilter() (f runFilter) {
	f.state = states(c, saltpeter.ParseRunState, api.RunWords())
	since, until := c.instant("since", time.UnixMilli(0)), c.instant("until", time.UnixMilli(0))
	f.group, f.since, f.until = c.params["group"], since.UnixMilli(), until.UnixMilli()
	f.oldest = f.since - clockLeeway.Milliseconds()
	for name := range strings.SplitSeq(c.params["machine"], ",") {
		if name = strings.TrimSpace(name); name != "" {
			f.machines = append(f.machines, name)
		}
	}
	return f
}

// passes also gives how many records it looked at.
func (f *runFilter) passes(v summary.View, r *saltpeter.Run) (ok bool, cost int) {
	if !f.state(r.State) || f.group != "" && r.Group != f.group || r.ClaimedMillis < f.since || f.until != 0 && r.ClaimedMillis >= f.until {
		return false, 1
	}
	if f.machines == nil {
		return true, 1
	}
	for _, name := range f.machines {
		if _, ok := v.FindTarget(r.Num, name); ok {
			return true, 1
		}
	}
	if !slices.ContainsFunc(f.machines, saltpeter.IsPattern) {
		return false, 1
	}
	cost = 1
	v.TargetsOf(r.Num, 0, func(t saltpeter.Target) bool {
		cost++
		ok = slices.ContainsFunc(f.machines, func(name string) bool { return saltpeter.MatchPattern(name, t.Machine) })
		return !ok
	})
	return ok, cost
}
