package summary

import (
	"math"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/grep"
)

// Some failures have a recorded reason, such as a timeout, that is stored outside the command's output. The web pages
// and spctl show this reason like a line of output, so users expect a search to find it. This file adds the matching
// reasons to the results of an output search, just before each run is delivered.

// reasonBatchRuns is the batch size, in runs, for searching failure reasons. The search delivers its matches after each
// batch.
const reasonBatchRuns = 100

// searchReasonsAndEmitRuns passes search results to s.onRun, and reports whether the scan should continue. If
// s.includesReasons is set, it first searches each run's failure reasons.
//
// It handles only runs whose number is greater than outputDoneAbove. The caller must already have scanned the output of
// those runs.
func (s *runOutputScanner[T]) searchReasonsAndEmitRuns(outputDoneAbove uint64) bool {
	if !s.includesReasons {
		return s.emitCompletedRuns(outputDoneAbove)
	}

	// Work in batches, from newer to older runs, so that the first matches are delivered early. Each batch begins just
	// below s.completedFrom, and emitCompletedRuns lowers that field to the end of the batch.
	for {
		stopAt := max(outputDoneAbove, s.lowestInScan-1) // runs below s.lowestInScan are left for the next scan
		reasonsDoneAbove := s.searchFailureReasons(stopAt)
		if !s.emitCompletedRuns(max(reasonsDoneAbove, outputDoneAbove)) {
			return false
		}
		if reasonsDoneAbove <= outputDoneAbove {
			return true
		}
	}
}

// searchFailureReasons searches the failure reasons in the next batch of runs, starting with the newest run below
// s.completedFrom.
//
// It returns the run number at which it stopped. That run has not been searched. The number is stopAt, unless the batch
// fills up first.
func (s *runOutputScanner[T]) searchFailureReasons(stopAt uint64) (reasonsDoneAbove uint64) {
	// Two kinds of runs have failure reasons: those in which a machine failed, and those that reached no machine.
	withFailures := s.matcher.filter
	withFailures.HasUnsuccessful = true
	withoutMachines := s.matcher.filter
	withoutMachines.State = func(state model.RunState) bool {
		return state == model.RunLaunchFailed || state == model.RunNoTargets
	}

	// Collect the runs of both kinds, newest first. The batch ends as soon as it has reasonBatchRuns runs of one kind.
	lowestInBatch := stopAt + 1
	runs := map[uint64]*model.Run{}
	for _, filter := range []model.RunFilter{withFailures, withoutMachines} {
		filter.BeforeNum = s.completedFrom
		filter.MinNum = lowestInBatch
		found := 0
		s.matcher.view.FindRuns(filter, func(r *model.Run, _ *model.Target) bool {
			runs[r.Num] = new(*r)
			found++
			if found == reasonBatchRuns {
				lowestInBatch = r.Num
			}
			return found < reasonBatchRuns
		})
	}

	// The second filter may have shortened the batch. The older runs are then left for the next batch.
	for num, r := range runs {
		if num >= lowestInBatch {
			s.searchFailureReasonsOfRun(r)
		}
	}
	return lowestInBatch - 1
}

// searchFailureReasonsOfRun searches the failure reason of each machine on which the run failed or was killed. If the
// run has no machines, it searches the run's own reason.
func (s *runOutputScanner[T]) searchFailureReasonsOfRun(r *model.Run) {
	if r.Counts.Total() == 0 {
		// A match needs a target, so make one up. getOrAddPendingRun checks whether the query accepts such a run.
		noMachine := &model.Target{State: model.NotStarted}
		s.searchFailureReason(r, noMachine, r.Text)
	}

	s.matcher.view.TargetStates(r.Num, func(position uint32, machine string, state model.TargetState) bool {
		if state.IsUnsuccessful() && s.matcher.MatchesMachine(machine, state) {
			s.matcher.view.TargetsOf(r.Num, position, func(t model.Target) bool {
				s.searchFailureReason(r, &t, t.Text)
				return false // read only this machine
			})
		}
		return true
	})
}

// searchFailureReason matches the search against the text that explains why a machine failed. A matching text is added
// to the run's search results as if it were the machine's last line of output.
func (s *runOutputScanner[T]) searchFailureReason(r *model.Run, t *model.Target, reason string) {
	afterAllOutput := [2]uint64{math.MaxUint64} // a sort key
	line := grep.MatchedLine{Ref: t.Ref, SortKey: afterAllOutput, Text: []byte(reason)}
	if reason == "" || !s.Match(line.Text) {
		return
	}
	if entry := s.getOrAddPendingRun(r.Num); entry != nil {
		// The reason is dated at the command's end. ElapsedMillis counts from the command's start.
		line.ElapsedMillis = max(t.EndedMillis-outputStartMillis(r, t), 0)
		s.addLine(entry, t, &line)
	}
}
