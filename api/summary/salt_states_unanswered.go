package summary

import (
	"cmp"
	"context"
	"fmt"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/saltstate"
)

// A job that applies Salt states prints their results only when Salt has answered. If the command dies before that, its
// output has no results, and the machine would look as if all its states were correct. This file finds such machines,
// and reports an error for each.

// signalExitCodeBase is the offset for signals in exit codes: a command killed by signal N exits with 128+N. If a
// reboot interrupts a command, the signal is taken to be SIGKILL.
const signalExitCodeBase = 128

// addMissingStateReports adds an error entry to the collector for each machine that failed before reporting its Salt
// states. For example, the machine may have rebooted while applying them.
//
// It checks only the runs that the output search has already covered. The end argument says where that search stopped.
// The caller must have acquired the searchLimiter.
func (s *Summarizer) addMissingStateReports(ctx context.Context, c *saltStateCollector, end api.SearchEnd) error {
	oldestSearched := end.Before
	addRun := func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		if r.Num < oldestSearched {
			return false
		}
		if r.Counts.NotAllOK() {
			mayLackOutput := r.OutputDropped || end.Unreadable > 0
			c.addMissingStateReportsOfRun(s.View, r, mayLackOutput)
		}
		return true
	}

	before := c.search.Before
	for ctx.Err() == nil {
		before = c.search.walkOneBatch(s.View, before, addRun)
		if before <= oldestSearched {
			return nil
		}
		s.service.searchLimiter.letOtherSearchesRun()
	}
	return ctx.Err()
}

// addMissingStateReportsOfRun adds an error entry for each machine in the run that started the command, but failed
// without reporting the results of its Salt states. Pass true for mayLackOutput if some of the run's output may be
// deleted or unreadable.
func (c *saltStateCollector) addMissingStateReportsOfRun(v View, r *saltpeter.Run, mayLackOutput bool) {
	var states runSaltStates
	addError := func(t *saltpeter.Target) {
		// Presumed means that the machine went silent after it got permission to start.
		mayHaveStarted := t.StartedMillis != 0 || t.Presumed

		// A command that exited by itself may have reported its states in output that is now missing.
		exitedByItself := t.State == saltpeter.Failed && t.Code < signalExitCodeBase
		mayHaveAnswered := mayLackOutput && exitedByItself

		if mayHaveStarted && !mayHaveAnswered {
			line := saltstate.SummaryLine{Outcome: saltstate.Error, Cause: describeMissingSaltResponse(t)}
			c.addState(&states, t.Machine, line)
		}
	}

	answered := cmp.Or(c.answeredByRun[r.Num], new(bitSet))
	v.Outcomes(r.Num, func(position uint32, machine string, state saltpeter.TargetState) bool {
		if isUnsuccessfulEnd(state) && !answered.has(int(position)) && c.search.MatchesMachine(machine, state) {
			v.TargetsOf(r.Num, position, func(t saltpeter.Target) bool {
				addError(&t)
				return false // read only this machine
			})
		}
		return true
	})
	c.addRun(r, &states)
}

// isUnsuccessfulEnd reports whether s is a state in which a started command ends without success: failed, timed out,
// killed or lost.
func isUnsuccessfulEnd(s saltpeter.TargetState) bool {
	return s == saltpeter.Failed || s == saltpeter.TimedOut || s == saltpeter.Killed || s == saltpeter.Lost
}

func describeMissingSaltResponse(t *saltpeter.Target) string {
	cause := "no answer from Salt: " + t.State.String()
	if t.State == saltpeter.Failed {
		cause += fmt.Sprintf(" with %d", t.Code)
	}
	if t.Text != "" {
		cause += " (" + sanitizeLine(t.Text) + ")"
	}
	return cause
}
