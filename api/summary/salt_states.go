package summary

import (
	"context"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/salt/saltstate"
	"github.com/syscollective/saltpeter/internal/text/grep"
	"github.com/syscollective/saltpeter/internal/text/script"
)

// A Salt state is one item of a machine's desired configuration, such as a file or a package. A job that applies states
// prints one line for each state that was not already correct:
//
//	changed file.managed nginx-conf
//
// This file searches the stored output for such lines, and reports on which machines each state changed or failed.

// SaltStateSearch selects the Salt states for [Summarizer.SaltStates].
type SaltStateSearch struct {
	// Search selects the runs and machines. Its Text, if any, must be part of a state's function or ID,
	// ignoring case.
	Search
	// Run, if not empty, is the ID of the only run to read.
	Run string
	// Results lists the wanted values of [api.SaltState.Result]. Empty means all.
	Results []string
}

// SaltStates lists each Salt state that changed, would change or failed in the selected runs, with its machines. It
// reads only the runs of jobs that apply states.
func (s *Summarizer) SaltStates(ctx context.Context, search SaltStateSearch) (api.SaltStates, error) {
	collector := saltStateCollector{
		search:        &search,
		machines:      nameInterner{},
		byKey:         map[saltStateKey]*saltStateAggregate{},
		answeredByRun: map[uint64]*bitSet{},
	}

	appliesStates := s.newSaltStateRunPredicate()
	search.selects = appliesStates // an extra filter on the runs to search
	if search.Run != "" {
		run, err := FindRun(s.View, search.Run)
		if err != nil || !appliesStates(run) { // a run without states gives an empty result, not an error
			return collector.toAPI(api.SearchEnd{Complete: true}), err
		}
		search.limitToRun(run)
	}

	const isRegexp, ignoreCase = true, false
	pattern, err := grep.Compile(saltstate.LinePattern, isRegexp, ignoreCase)
	if err != nil {
		return api.SaltStates{}, err
	}

	// The scanner gathers each run's matching lines with onLine, and then passes the run to onRun.
	const keepScanning = true
	scanner := runOutputScanner[runSaltStates]{
		onLine: collector.addLine,
		onRun: func(r *model.Run, states *runSaltStates) bool {
			collector.addRun(r, states)
			return keepScanning
		},
		keepAlive: func(uint64) bool { return keepScanning }, // called when the scan pauses for other searches
	}
	searchRuns := func(scope searchRunRange) (api.SearchEnd, error) {
		scanEnd, err := scanner.scan(ctx, s, &search.Search, scope, pattern)
		if err != nil {
			return scanEnd, err
		}
		// The scan misses machines that failed before they printed their states.
		return scanEnd, s.addMissingStateReports(ctx, &collector, scanEnd)
	}
	end, err := s.runSearchWithLimiter(ctx, &search.Search, searchRuns)
	if end.NothingDeleted { // this answer has only ever named the beginning after a deletion
		end.HistoryFrom = 0
	}
	return collector.toAPI(end), err
}

// limitToRun narrows the search to the given run.
func (s *SaltStateSearch) limitToRun(run *model.Run) {
	s.Job = run.Job
	s.SinceMillis = run.ClaimedMillis
	s.UntilMillis = run.ClaimedMillis + 1
	s.selects = func(r *model.Run) bool { return r.Num == run.Num }
}

// newSaltStateRunPredicate returns a function that reports whether a run applies Salt states. The function caches its
// answer for each job definition.
func (s *Summarizer) newSaltStateRunPredicate() func(*model.Run) bool {
	known := map[model.Digest]bool{}
	return func(r *model.Run) bool {
		appliesStates, ok := known[r.Digest]
		if ok {
			return appliesStates
		}

		if def, ok := s.View.Definition(r.Digest); ok && def.Function != "" {
			words, _ := script.SplitWords(def.Function) // the configuration has validated it
			appliesStates = saltstate.CallArgs(words).AppliesStates()
		}
		known[r.Digest] = appliesStates
		return appliesStates
	}
}
