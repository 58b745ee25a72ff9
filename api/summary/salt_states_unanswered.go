package summary

import (
	"cmp"
	"context"
	"fmt"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/salt/saltstate"
)

// A job that applies Salt states prints their results only when Salt has answered. If the command dies before that, its
// output has no results, and the machine would look as if all its states were correct. This file finds such machines,
// and reports an error for each.

// signalExitCodeBase is the offset for signals in exit codes: a command killed by signal N exits with 128+N. If a
// reboot interrupts a command, the signal is taken to be SIGKILL.
const signalExitCodeBase = 128

// addMissingStateReports adds an error entry to the collector for each machine that failed before Salt answered. For
// example, the machine may have rebooted while applying its states.
//
// It checks only the runs that the output search has already covered. The end argument says where that search stopped.
// The caller must have acquired the searchLimiter.
func (s *Summarizer) addMissingStateReports(ctx context.Context, c *saltStateCollector, end api.SearchEnd) error {
	oldestSearched := end.Before // the search did not reach the runs with lower numbers
	checkRun := func(r *model.Run, _ *model.Target) bool {
		if r.Num < oldestSearched {
			return false
		}
		if r.Counts.HasUnsuccessful() {
			mayLackOutput := r.OutputDropped || end.Unreadable > 0 // Unreadable counts damaged output files
			c.addMissingStateReportsOfRun(s.View, r, mayLackOutput)
		}
		return true
	}

	// Walk the runs newest first, from where the search began. Each batch continues below the run number in cursor.
	cursor := c.search.BeforeRun
	for ctx.Err() == nil {
		cursor = c.search.walkOneBatch(s.View, cursor, checkRun) // 0 if no runs remain
		if cursor <= oldestSearched {
			return nil
		}
		s.service.searchLimiter.letOtherSearchesRun()
	}
	return ctx.Err()
}

// addMissingStateReportsOfRun adds an error entry for each machine on which the command started, but then failed
// without an answer from Salt. Set mayLackOutput if some of the run's output may have been deleted or may be
// unreadable.
func (c *saltStateCollector) addMissingStateReportsOfRun(v View, r *model.Run, mayLackOutput bool) {
	// The search has noted the positions in the run of the unsuccessful machines on which Salt did answer.
	answered := cmp.Or(c.answeredByRun[r.Num], new(bitSet))

	var errorsOfRun runSaltStates
	v.TargetStates(r.Num, func(position uint32, machine string, state model.TargetState) bool {
		if !isUnsuccessfulEnd(state) || answered.has(int(position)) || !c.search.MatchesMachine(machine, state) {
			return true
		}
		// Outcomes gives only the name and the state, so read the full target at this position.
		v.TargetsOf(r.Num, position, func(t model.Target) bool {
			if endedBeforeSaltAnswered(&t, mayLackOutput) {
				line := saltstate.SummaryLine{Outcome: saltstate.Error, Cause: describeMissingSaltResponse(&t)}
				c.addState(&errorsOfRun, t.Machine, line)
			}
			return false // don't go on to the next target
		})
		return true
	})
	c.addRun(r, &errorsOfRun) // merges them into the totals of all runs
}

// endedBeforeSaltAnswered reports whether the target's command probably died before Salt returned any results. Call it
// only if the command was unsuccessful and its output contains no results from Salt.
func endedBeforeSaltAnswered(t *model.Target, mayLackOutput bool) bool {
	// Presumed means that the machine went silent after it got permission to start.
	mayHaveStarted := t.StartedMillis != 0 || t.Assumed

	// If the command exited by itself, Salt's answer may be in output that is now missing.
	exitedByItself := t.State == model.Failed && t.Code < signalExitCodeBase
	mayHaveAnswered := (mayLackOutput && exitedByItself) || t.EndReason.IsRebootFailure()

	return mayHaveStarted && !mayHaveAnswered
}

// isUnsuccessfulEnd reports whether s is a state in which a started command ends without success: failed, timed out,
// killed or lost.
func isUnsuccessfulEnd(s model.TargetState) bool {
	return s == model.Failed || s == model.TimedOut || s == model.Killed || s == model.Lost
}

func describeMissingSaltResponse(t *model.Target) string {
	cause := "no answer from Salt: " + t.State.String()
	if t.State == model.Failed {
		cause += fmt.Sprintf(" with %d", t.Code)
	}
	if t.Text != "" {
		cause += " (" + sanitizeLine(t.Text) + ")"
	}
	return cause
}
