package summary

import (
	"cmp"
	"context"
	"fmt"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/saltstate"
)

// signalExitCodeBase is added to a signal's number in the exit code of a command that the signal ended. A reboot is
// recorded as SIGKILL.
const signalExitCodeBase = 128

// addUnansweredMachines adds an error for each machine whose state run started and ended without success, but printed
// no state line. Such a machine was lost or rebooted, for example. It covers the runs that the output scan has read, as
// described by end. The caller must have acquired the searchLimiter.
func (s *Summarizer) addUnansweredMachines(ctx context.Context, c *saltStateCollector, end api.SearchEnd) error {
	addRun := func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		if r.Num < end.Before {
			return false
		}
		if r.Counts.NotAllOK() {
			c.addUnansweredMachinesOfRun(s.View, r, r.OutputDropped || end.Unreadable > 0)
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

// addUnansweredMachinesOfRun handles one run. If mayLackOutput is true, a machine whose command exited normally is
// assumed to have printed its states.
func (c *saltStateCollector) addUnansweredMachinesOfRun(v View, r *saltpeter.Run, mayLackOutput bool) {
	var states runSaltStates
	answered := cmp.Or(c.answeredByRun[r.Num], new(bitSet))
	addTarget := func(t saltpeter.Target) bool {
		mayHaveStarted := t.StartedMillis != 0 || t.Presumed
		exitedNormally := t.State == saltpeter.Failed && t.Code < signalExitCodeBase
		mayHaveAnswered := mayLackOutput && exitedNormally
		if mayHaveStarted && !mayHaveAnswered {
			c.addState(&states, t.Machine, saltstate.Line{Outcome: saltstate.Error, Cause: describeUnanswered(&t)})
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

// isUnsuccessfulEnd reports whether a command that has started can end in the given state without having succeeded.
func isUnsuccessfulEnd(s saltpeter.TargetState) bool {
	return s == saltpeter.Failed || s == saltpeter.TimedOut || s == saltpeter.Killed || s == saltpeter.Lost
}

func describeUnanswered(t *saltpeter.Target) string {
	cause := "no answer from Salt: " + t.State.String()
	if t.State == saltpeter.Failed {
		cause += fmt.Sprintf(" with %d", t.Code)
	}
	if t.Text != "" {
		cause += " (" + sanitizeLine(t.Text) + ")"
	}
	return cause
}
