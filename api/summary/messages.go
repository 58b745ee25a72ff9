package summary

import (
	"cmp"
	"context"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/grep"
)

// This file answers the question "which messages do our runs print, and how often?". It picks output lines from many
// runs, and passes them to an outputLineGrouper, which combines similar lines.
//
// With a search text, it picks the lines that match. Without one, it picks one line for each failed machine: the line
// that explains the failure, called the "last line" below.

// GroupOutputLines searches the output of runs for search.Text, and groups the matching lines by similarity. Callers
// should set a time limit in search.Budget.
//
// If search.Text is empty, it groups the last output line of each failed machine instead. Two options then apply:
//   - search.Outcome selects the machines with that outcome instead of the failed ones.
//   - search.Unsuccessful also covers unsuccessful runs that have no such line. The reason why the run ended serves as
//     its line.
func (s *Summarizer) GroupOutputLines(ctx context.Context, search Search) (api.Messages, error) {
	// The grouper's chart depends on the oldest run, which is known only once the search starts. Until then, an empty
	// grouper provides the result in case of an error.
	var unknownOldestRun *model.Run
	groups := newOutputLineGrouper(&search, unknownOldestRun, s.Now.UnixMilli())
	var pattern *grep.Pattern
	if search.Text != "" {
		var err error
		if pattern, err = search.compilePattern(); err != nil {
			return groups.toAPI(search.Limit), err
		}
	}

	end, err := s.runSearchWithLimiter(ctx, &search, func(scope searchRunRange) (api.SearchEnd, error) {
		groups = newOutputLineGrouper(&search, scope.oldest, s.Now.UnixMilli())
		if pattern == nil {
			return s.groupLastOutputLines(ctx, &search, scope, groups)
		}
		return s.groupMatchingLines(ctx, &search, scope, pattern, groups)
	})
	groups.out.SearchEnd = end
	return groups.toAPI(search.Limit), err
}

// groupMatchingLines searches the output of a range of runs. It passes each line that matches the pattern to the
// grouper.
func (s *Summarizer) groupMatchingLines(
	ctx context.Context, search *Search, scope searchRunRange, pattern *grep.Pattern, groups *outputLineGrouper,
) (api.SearchEnd, error) {
	scanner := runOutputScanner[runLineGroups]{
		includesReasons: true, // also search the recorded reasons for failures
		onLine: func(runGroups *runLineGroups, r *model.Run, t *model.Target, line *grep.MatchedLine) bool {
			return groups.addLine(runGroups, newMatchingLine(r, t, line, pattern))
		},
		onRun: func(r *model.Run, runGroups *runLineGroups) bool {
			groups.addRun(r, runGroups)
			return true
		},
		keepAlive: func(uint64) bool { return true }, // there is no stream to keep alive
	}
	return scanner.scan(ctx, s, search, scope, pattern)
}

// groupLastOutputLines goes through the runs that match the search. For each matching machine, it adds the last line of
// output to the given groups.
func (s *Summarizer) groupLastOutputLines(
	ctx context.Context, search *Search, scope searchRunRange, groups *outputLineGrouper,
) (api.SearchEnd, error) {
	deadline := cmp.Or(scope.deadline, time.Now().Add(time.Hour)) // a search without a time limit gets an hour
	// By default, visit only runs with a failed machine. search.Unsuccessful also needs the runs that have none.
	visited := search.RunQuery
	if search.TargetState == nil && !search.Unsuccessful {
		visited.TargetState = model.TargetState.IsUnsuccessful
	}

	// The reader gets extra time, so that it can finish a run after the deadline.
	lastLines := &lastOutputLineReader{
		ctx: ctx, service: s.service, view: s.View, deadline: deadline.Add(maxSearchOvertime),
	}

	// visitRun groups the last lines of one run. It stops the walk at the deadline, or when it sets visitErr.
	var visitErr error
	isFirstRun := true
	visitRun := func(r *model.Run, _ *model.Target) bool {
		// Always read the first run, so that every request makes progress.
		if !isFirstRun && time.Now().After(deadline) {
			return false
		}
		isFirstRun = false
		s.service.searchLimiter.letOtherSearchesRun()
		visitErr = cmp.Or(ctx.Err(), groups.addLastLines(lastLines, &search.RunQuery, r))
		return visitErr == nil
	}

	// Walk the history in batches, newest run first. The next batch begins below the run number in before, which
	// becomes 0 at the end of the history.
	before := search.BeforeRun
	for {
		before = visited.walkOneBatch(s.View, before, visitRun)
		s.service.searchLimiter.letOtherSearchesRun()

		err := cmp.Or(ctx.Err(), visitErr)
		if err != nil || before == 0 || time.Now().After(deadline) {
			end := newSearchProgress(s.View, before, scope.oldest)
			end.Missing = groups.missing
			return end, err
		}
	}
}

// addLastLines adds one line for each of the run's machines: the last line of the machine's output. It skips machines
// that don't match the query.
func (g *outputLineGrouper) addLastLines(lastLines *lastOutputLineReader, q *RunQuery, r *model.Run) (err error) {
	var runGroups runLineGroups // the run's lines, which addRun merges into g
	var anySelected, anyOutputMissing bool
	lastLines.view.TargetStates(r.Num, func(position uint32, machine string, state model.TargetState) bool {
		// Without a filter on outcomes, only failed machines are selected.
		isSelected := q.MatchesMachine(machine, state) && (q.TargetState != nil || isMachineFailure(r, state))
		if !isSelected {
			return true
		}
		anySelected = true

		// TargetsOf yields the targets from this position on. Stop after the first, which is this machine's.
		lastLines.view.TargetsOf(r.Num, position, func(t model.Target) bool {
			anyOutputMissing = anyOutputMissing || hasLostAllOutput(&t)
			err = g.addLastLineOfMachine(&runGroups, lastLines, r, &t)
			return false
		})
		return err == nil
	})

	// A run can be unsuccessful without a failed machine. Its line is then the reason why it ended. If the query
	// names machines, only a kill counts as such a reason.
	reasonApplies := len(q.Machines) == 0 || r.State == model.RunKilled
	if !anySelected && q.Unsuccessful && reasonApplies {
		g.addLine(&runGroups, runEndReasonAsFoundLine(r))
	}

	if anyOutputMissing && r.OutputDropped {
		countRunWithMissingOutput(&g.missing, r)
	}
	g.addRun(r, &runGroups)
	return err
}

// addLastLineOfMachine adds one machine's last line of output to runGroups. It returns an error if the output can't be
// read.
func (g *outputLineGrouper) addLastLineOfMachine(
	runGroups *runLineGroups, lastLines *lastOutputLineReader, r *model.Run, t *model.Target,
) error {
	if _, isReadable := lastLines.outputTailOf(t); !isReadable {
		return model.Errorf(model.CodeUnavailable,
			"this node can't read the output of %s in run %s", t.Machine, r.ID).
			WithHint("try again, or ask another node")
	}

	line := lastLines.wholeMessageOf(t)
	if line == "" && hasLostAllOutput(t) {
		runGroups.ungrouped++
		if r.OutputDropped {
			g.out.UngroupedMissing++
		}
		return nil
	}
	g.addLine(runGroups, newFoundLine(r, t, cmp.Or(t.EndedMillis, r.ClaimedMillis), line))
	return nil
}

// hasLostAllOutput reports whether a machine printed output, but none of it is stored.
func hasLostAllOutput(t *model.Target) bool {
	// The run's OutputDropped flag is not enough, because restores before Rules5 didn't set it.
	return t.StoredBytes == 0 && t.LeftOutBytes > 0 // both count bytes of output
}

// runEndReasonAsFoundLine returns a search result line that says why the run ended, such as "killed by alice". Use it
// for an unsuccessful run in which no machine failed.
func runEndReasonAsFoundLine(r *model.Run) api.FoundLine {
	reason := r.Text
	if r.State == model.RunKilled {
		reason = "killed by " + r.KilledBy
	}
	line := newFoundLine(r, &model.Target{}, cmp.Or(r.EndedMillis, r.ClaimedMillis), sanitizeLine(reason))
	line.State = r.State.String()
	return line
}
