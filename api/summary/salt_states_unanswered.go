package summary

import (
	"cmp"
	"context"
	"fmt"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/saltstate"
)

// signalExitCodeBase is the offset of exit codes that stand for signals. A command killed by signal N exits with 128+N.
// A reboot is recorded as SIGKILL.
const signalExitCodeBase = 128

// addMissingStateReports adds an error entry to c for each machine that failed before reporting its Salt states. For
// example, the machine may have rebooted while applying them.
//
// It checks only the runs already searched, up to the position in end. The caller must have acquired the searchLimiter.
func (s *Summarizer) addMissingStateReports(ctx context.Context, c *saltStateCollector, end api.SearchEnd) error {
	addRun := func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		if r.Num < end.Before {
			return false
		}
		if r.Counts.NotAllOK() {
			c.addMissingStateReportsOfRun(s.View, r, r.OutputDropped || end.Unreadable > 0)
		}
		return true
	}
	for before := c.search.Before; ctx.Err() == nil; {
		before = c.search.walkOneBatch(s.View, before, addRun)
		if before <= end.Before {
			return nil
		}
		s.service.searchLimiter.yieldWorkerSlotWhile(func() {})
	}
	return ctx.Err()
}

// addMissingStateReportsOfRun adds an error entry for each machine in r that started, but failed before reporting its
// Salt states.
//
// The states are read from the run's output. Set mayLackOutput if that output may be deleted or unreadable. A missing
// report then proves nothing, so commands that exited by themselves get no entry.
func (c *saltStateCollector) addMissingStateReportsOfRun(v View, r *saltpeter.Run, mayLackOutput bool) {
	var states runSaltStates
	answered := cmp.Or(c.answeredByRun[r.Num], new(bitSet))
	addTarget := func(t saltpeter.Target) bool {
		mayHaveStarted := t.StartedMillis != 0 || t.Presumed
		exitedNormally := t.State == saltpeter.Failed && t.Code < signalExitCodeBase
		mayHaveAnswered := mayLackOutput && exitedNormally
		if mayHaveStarted && !mayHaveAnswered {
			c.addState(&states, t.Machine,
				saltstate.SummaryLine{Outcome: saltstate.Error, Cause: describeMissingSaltResponse(&t)})
		}
		return false
	}
	v.Outcomes(r.Num, func(index uint32, machine string, state saltpeter.TargetState) bool {
		if isUnsuccessfulEnd(state) && !answered.has(int(index)) && c.search.MatchesMachine(machine, state) {
			v.TargetsOf(r.Num, index, addTarget)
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
