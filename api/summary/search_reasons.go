package summary

import (
	"math"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/grep"
)

// Pages and spctl show the recorded reason for a failure, such as a timeout, where they would show a line of output. So
// a search covers those reasons too.

// reasonBatchRuns is the batch size, in runs, for searching the recorded failure reasons. Matches are delivered after
// each batch.
const reasonBatchRuns = 100

// searchReasonsAndEmitRuns completes the search of all runs numbered above completedAbove, and passes them to onRun. It
// reports whether the scan should continue.
//
// The output of these runs has already been scanned. Their failure reasons are stored outside the output, so they are
// searched here.
func (s *runOutputScanner[T]) searchReasonsAndEmitRuns(completedAbove uint64) bool {
	if !s.includesReasons {
		return s.emitCompletedRuns(completedAbove)
	}
	for {
		searchedAbove := s.searchFailureReasons(max(completedAbove, s.floor-1))
		if !s.emitCompletedRuns(max(searchedAbove, completedAbove)) {
			return false
		}
		if searchedAbove <= completedAbove {
			return true
		}
	}
}

// searchFailureReasons searches the failure reasons of the next batch of unsuccessful runs. A failure reason is a text
// stored with a result, outside the command's output.
//
// The search goes from newer to older runs, and stops before the run numbered limit. On return, all runs numbered above
// searchedAbove are done.
func (s *runOutputScanner[T]) searchFailureReasons(limit uint64) (searchedAbove uint64) {
	withFailures, withoutMachines := s.matcher.filter, s.matcher.filter
	withFailures.NotAllOK = true
	withoutMachines.State = func(state saltpeter.RunState) bool {
		return state == saltpeter.RunLaunchFailed || state == saltpeter.RunNoTargets
	}
	searchedAbove = limit
	runs := map[uint64]*saltpeter.Run{}
	for _, filter := range []saltpeter.RunFilter{withFailures, withoutMachines} {
		filter.Before = s.completedFrom
		filter.Lowest = searchedAbove + 1
		found := 0
		s.matcher.view.FindRuns(filter, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
			runs[r.Num] = new(*r)
			found++
			if found == reasonBatchRuns {
				searchedAbove = r.Num - 1
			}
			return found < reasonBatchRuns
		})
	}
	for num, r := range runs {
		if num > searchedAbove {
			s.searchFailureReasonsOfRun(r)
		}
	}
	return searchedAbove
}

func (s *runOutputScanner[T]) searchFailureReasonsOfRun(r *saltpeter.Run) {
	search := func(t *saltpeter.Target, reason string) {
		line := grep.MatchedLine{Ref: t.Ref, Order: [2]uint64{math.MaxUint64}, Text: []byte(reason)}
		if reason == "" || !s.Match(line.Text) {
			return
		}
		if entry := s.getOrAddPendingRun(r.Num); entry != nil {
			line.AtMillis = max(t.EndedMillis-outputStartMillis(r, t), 0)
			s.addLine(entry, t, &line)
		}
	}
	if r.Counts.Total() == 0 { // the query decides in getOrAddPendingRun whether it accepts a run without machines
		search(&saltpeter.Target{State: saltpeter.NotStarted}, r.Text)
	}
	s.matcher.view.Outcomes(r.Num, func(position uint32, machine string, state saltpeter.TargetState) bool {
		if (index.IsFailure(state) || state == saltpeter.Killed) && s.matcher.MatchesMachine(machine, state) {
			s.matcher.view.TargetsOf(r.Num, position, func(t saltpeter.Target) bool {
				search(&t, t.Text)
				return false
			})
		}
		return true
	})
}
