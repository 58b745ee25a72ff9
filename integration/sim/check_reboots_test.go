package sim

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

const (
	eventRebooted       = "rebooted"
	eventRebootTimedOut = "reboot-timed-out"
)

func (e *execution) succeeded() bool { return e.exitedWith(0) }

// exitedWith reports whether the command ran, and ended by itself with the code.
func (e *execution) exitedWith(code int) bool {
	return e != nil && e.endedBy == "itself" && e.code == code
}

// stepsOf returns the commands under the key "reboot" that ran for the same target as command, oldest first.
func (w *world) stepsOf(command *execution) []*execution {
	w.executions.mu.Lock()
	defer w.executions.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.executions.steps), func(e *execution) bool {
		return e.run != command.run || e.machine != command.machine
	})
}

// rebootTurn holds what happened on one machine in one run of patchJob, after the job's command had succeeded.
type rebootTurn struct {
	w       *world
	target  *targetHistory
	command *execution
	last    map[string]*execution // the last execution of each step
	end     stateChange           // when the result was recorded
}

func (turn *rebootTurn) failf(format string, args ...any) {
	turn.w.history.failf("reboot", "%s on %s is %s (%q): %s", turn.target.run, turn.target.machine,
		turn.target.latest.State, turn.target.latest.Text, fmt.Sprintf(format, args...))
}

// hasBootedBy reports whether the machine booted between the job's command and the given time.
func (turn *rebootTurn) hasBootedBy(at time.Time) bool {
	m := turn.w.machineByName(turn.target.machine)
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.bootTimes) > turn.command.boot && !m.bootTimes[turn.command.boot].After(at)
}

// isBackBy reports whether, at the given time, the machine had booted if it needed to, and had then passed its check.
func (turn *rebootTurn) isBackBy(at time.Time) bool {
	needsBoot := !turn.last[stepIf].exitedWith(1)
	if !turn.w.plan.jobs[0].reboot.hasCheck {
		return !needsBoot || turn.hasBootedBy(at)
	}
	check := turn.last[stepCheck]
	return check.succeeded() && !check.endedAt.After(at) && (!needsBoot || check.boot > turn.command.boot)
}

// checkReboots compares the results of patchJob with what its commands and machines really did.
func (w *world) checkReboots(log []*committedEntry) {
	commands := w.executionsByTarget()
	for _, step := range w.executions.steps {
		command := commands[targetKey{step.run, step.machine}]
		if !command.succeeded() || command.endedAt.After(step.startedAt) {
			w.history.failf("reboot", "%s ran its %s on %s without a successful command",
				step.run, step.step, step.machine)
		}
	}

	var turns []*rebootTurn
	for _, target := range w.commits.targetHistories() {
		command := commands[targetKey{target.run, target.machine}]
		if target.job != patchJobName || !command.succeeded() {
			continue
		}
		turn := &rebootTurn{
			w: w, target: target, command: command, last: map[string]*execution{},
			end: target.changes[len(target.changes)-1],
		}
		for _, step := range w.stepsOf(command) {
			turn.checkStep(step)
			turn.last[step.step] = step
		}
		turn.checkResult()
		turn.checkRebootTimeout(log)
		turns = append(turns, turn)
	}
	for _, turn := range turns {
		turn.checkBatchSize(turns)
	}
}

// checkStep checks that the step was allowed to run after those in turn.last.
func (turn *rebootTurn) checkStep(step *execution) {
	switch {
	// For an orphaned step, docs/promises.md: "The next wrapper on that machine reports that they may still be
	// running."
	case step.endedBy == "" && !step.orphaned:
		turn.failf("its %s still runs", step.step)
	case step.step != stepReboot:
	case turn.last[stepReboot] != nil:
		turn.failf("it was rebooted twice")
	case turn.w.plan.jobs[0].reboot.hasIf && !turn.last[stepIf].succeeded():
		turn.failf("it was rebooted although reboot.if had not succeeded")
	}
}

func (turn *rebootTurn) checkResult() {
	result := turn.target.latest
	isOK := result.State == model.OK
	saysRebooted := result.EndReason == model.ReasonRebooted || strings.HasPrefix(result.Text, "rebooted")
	switch {
	case isOK && !turn.isBackBy(turn.end.at):
		turn.failf("it had not booted and passed its check")
	// docs/rollouts.md: "A machine isn't rebooted if it was killed, lost or put under maintenance before its reboot
	// began, or if the job was removed. It doesn't count as ok then."
	case !isOK && turn.w.plan.onlyNodesFail && !strings.Contains(result.Text, lastMaintenanceReason):
		turn.failf("the machine is healthy")
	case saysRebooted && !turn.hasBootedBy(turn.end.at):
		turn.failf("it had not booted")
	case strings.Contains(result.Text, "not rebooted") && turn.last[stepReboot] != nil:
		turn.failf("it ran reboot.command")
	case result.HasDuplicateHost && turn.last[stepReboot] != nil:
		turn.failf("its reboot was mistaken for a second host")
	case isOK && saysRebooted:
		turn.w.history.countEvent(eventRebooted)
	}
}

// checkRebootTimeout checks that a machine whose time ran out had all of that time, under one leader.
func (turn *rebootTurn) checkRebootTimeout(log []*committedEntry) {
	if !strings.Contains(turn.target.latest.Text, " within ") {
		return
	}
	turn.w.history.countEvent(eventRebootTimedOut)
	ending := log[slices.IndexFunc(log, func(e *committedEntry) bool { return e.index == turn.end.index })]
	firstOfTerm := log[slices.IndexFunc(log, func(e *committedEntry) bool { return e.term == ending.term })]
	waited := min(turn.end.at.Sub(turn.command.endedAt), turn.end.at.Sub(firstOfTerm.appliedAt))
	if waited < rebootTimeout {
		turn.failf("the leader waited for only %s", waited)
	}
}

// checkBatchSize checks that the turn's reboot left at most a batch of machines down or unchecked. A machine that an
// earlier run has given up on counts toward stop_after_failures instead.
// docs/rollouts.md: "Each later run begins with the machines whose turn has failed, and counts them as failures while
// they are down."
func (turn *rebootTurn) checkBatchSize(all []*rebootTurn) {
	own := turn.last[stepReboot]
	if own == nil {
		return
	}
	var down []string
	for _, other := range all {
		reboot := other.last[stepReboot]
		hasBegun := reboot != nil && !reboot.startedAt.After(own.startedAt)
		isGivenUp := other.target.run != own.run && other.end.at.Before(own.startedAt)
		if hasBegun && !isGivenUp && !other.isBackBy(own.startedAt) {
			down = append(down, reboot.machine)
		}
	}
	if len(down) > turn.w.plan.jobs[0].reboot.batchSize {
		turn.failf("%v were down together", down)
	}
}

// compareRebootOutput checks that the frames hold the output of execs, in order (G3). The end of a step's output may be
// missing only if its wrapper died or was cut off, or if the cluster gave up on the machine during that step.
// docs/promises.md: "Output that hasn't reached a node can be lost if its wrapper dies or its machine goes down."
func (w *world) compareRebootOutput(target *targetHistory, execs []*execution, frames []outlog.Frame) {
	wasCutOff := slices.ContainsFunc(w.plan.events, func(ev event) bool {
		isOnMachine := w.machines[ev.choice1%uint64(len(w.machines))].name == target.machine
		return isOnMachine && (ev.kind == "machine-cut" || strings.HasPrefix(ev.kind, "machine-pause"))
	})
	for i, exec := range execs {
		rest := exec.output
		for len(frames) > 0 && bytes.HasPrefix(rest, frames[0].Data) {
			rest = rest[len(frames[0].Data):]
			frames = frames[1:]
		}
		wasAbandoned := i == len(execs)-1 && target.latest.State != model.OK
		mayBeIncomplete := exec.step != "" && (exec.orphaned || wasCutOff || wasAbandoned)
		if len(rest) > 0 && !mayBeIncomplete {
			w.history.failf("G3", "%s on %s: %d bytes from wrapper %d are missing",
				target.run, target.machine, len(rest), exec.wrapperID)
		}
	}
	if len(frames) > 0 {
		w.history.failf("G3", "%s on %s: frame %d is not what was written next",
			target.run, target.machine, frames[0].Seq)
	}
}
