package index

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// Machine summarizes a machine's recent results.
type Machine struct {
	Name             string
	Results          []MachineResult // most recent results, oldest first
	Failed           []MachineResult // most recent failures, oldest first
	LastReportMillis int64           // when the machine last reported, in Unix ms; 0 if never
	WrapperVersion   string          // version of the wrapper, the program that sent the report
	Host             string          // host name that the wrapper reported
}

// MachineResult is the outcome, or the current state, of one run on one machine.
type MachineResult struct {
	Run                    uint64 // the run's number
	StartMillis, EndMillis int64  // start and end in Unix ms; EndMillis is 0 until there is an outcome
	State                  model.TargetState
	EndReason              model.EndReason
	Target                 uint32 // the machine's position in the run
}

// recordResult adds or updates the machine's result in run r.
func (m *Machine) recordResult(r *model.Run, t *model.Target) {
	res := MachineResult{
		Run:         r.Num,
		Target:      t.Ref.Target,
		StartMillis: cmp.Or(t.StartedMillis, t.LaunchedMillis, r.ClaimedMillis),
		EndMillis:   t.EndedMillis,
		State:       t.State,
		EndReason:   t.EndReason,
	}
	m.Results = putRecentResult(m.Results, res)
	if IsFailure(t.State) {
		m.Failed = putRecentResult(m.Failed, res)
	} else {
		m.Failed = removeResult(m.Failed, res.Run) // the run may have been recorded as a failure before
	}

	// Results arrive in any order. Keep the wrapper version and host name of the newest report.
	reportedAt := lastSeenMillis(t)
	if reportedAt != 0 && reportedAt >= m.LastReportMillis {
		m.LastReportMillis = reportedAt
		m.WrapperVersion = cmp.Or(t.WrapperVersion, m.WrapperVersion)
		m.Host = cmp.Or(t.Host, m.Host)
	}
}

func (m *Machine) lastRunNumber() uint64 { return m.Results[len(m.Results)-1].Run }

// lastSeenMillis returns when t's machine last reported during the run, in Unix milliseconds, or 0 if it never did.
func lastSeenMillis(t *model.Target) int64 {
	at := max(t.GrantedMillis, t.StartedMillis)
	switch t.State {
	case model.OK, model.Failed, model.TimedOut:
		// The cluster assumes a result for a machine that goes silent. Such a result is not a report.
		if !t.Assumed {
			return max(at, t.EndedMillis)
		}
	}
	return at
}

// putRecentResult adds res to a list that is sorted by run number, or replaces the earlier result of the same run. The
// list keeps only the newest maxRecent results.
func putRecentResult(list []MachineResult, res MachineResult) []MachineResult {
	i, found := findResult(list, res.Run)
	if found {
		list[i] = res
		return list
	}

	if len(list) >= maxRecent {
		if i == 0 {
			return list // res is older than every result in the full list
		}
		// Drop the oldest result to make room. That moves the insertion point down by one.
		list = slices.Delete(list, 0, 1)
		i--
	}
	return slices.Insert(list, i, res)
}

// removeResult removes the result of a run, if there is one, from a list that is sorted by run number.
func removeResult(list []MachineResult, runNum uint64) []MachineResult {
	i, found := findResult(list, runNum)
	if !found {
		return list
	}
	return slices.Delete(list, i, i+1)
}

// findResult returns the position of a run's result in a list that is sorted by run number. If the result is not found,
// the position is where it would be inserted.
func findResult(list []MachineResult, runNum uint64) (position int, found bool) {
	return slices.BinarySearchFunc(list, runNum, func(res MachineResult, num uint64) int {
		return cmp.Compare(res.Run, num)
	})
}
