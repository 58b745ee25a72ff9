package sim

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

// targetKey identifies a target by run ID and machine name.
type targetKey struct{ run, machine string }

// targetHistories returns a copy of the current history of every target, ordered by run and target number.
func (c *commitLog) targetHistories() []*targetHistory {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := make([]*targetHistory, 0, len(c.targets))
	for _, target := range c.targets {
		clone := *target
		out = append(out, &clone)
	}
	slices.SortFunc(out, func(a, b *targetHistory) int {
		if a.ref.Run != b.ref.Run {
			return int(a.ref.Run) - int(b.ref.Run)
		}
		return int(a.ref.Target) - int(b.ref.Target)
	})
	return out
}

// ackedSeq returns the highest sequence number that was acknowledged to the target's wrapper.
func (c *commitLog) ackedSeq(ref model.TargetRef) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.acked[ref]
}

func (w *world) historiesByTarget() map[targetKey]*targetHistory {
	out := map[targetKey]*targetHistory{}
	for _, target := range w.commits.targetHistories() {
		out[targetKey{target.run, target.machine}] = target
	}
	return out
}

func (w *world) executionsByTarget() map[targetKey]*execution {
	w.executions.mu.Lock()
	defer w.executions.mu.Unlock()
	out := map[targetKey]*execution{}
	for _, exec := range w.executions.execs {
		out[targetKey{exec.run, exec.machine}] = exec
	}
	return out
}

// checkExecutions checks that no command ran twice, and that each command started while its target was in the state
// Granted (G1, G4). A command must not start before the grant, or after a result was recorded.
func (w *world) checkExecutions() {
	histories := w.historiesByTarget()
	w.executions.mu.Lock()
	defer w.executions.mu.Unlock()
	seen := map[targetKey]*execution{}
	for _, exec := range w.executions.execs {
		key := targetKey{exec.run, exec.machine}
		if first := seen[key]; first != nil {
			w.history.failf("G1", "%s on %s was executed by wrapper %d at %s and by wrapper %d at %s",
				exec.run, exec.machine,
				first.wrapperID, w.history.formatTime(first.startedAt), exec.wrapperID,
				w.history.formatTime(exec.startedAt))
		}
		seen[key] = exec
		target := histories[key]
		if target == nil {
			w.history.failf("G1", "%s on %s was executed and is not in the replicated state", exec.run, exec.machine)
			continue
		}
		if change, ok := target.stateAt(exec.startedAt); !ok || change.state != model.Granted {
			w.history.failf("G1", "%s on %s was executed at %s while the replicated state said %s",
				exec.run, exec.machine, w.history.formatTime(exec.startedAt), change.state)
		}
	}
}

// checkSplay checks that no machine starts before its splay delay has passed. A machine's delay is the same in every
// run of a job.
func (w *world) checkSplay() {
	splayByJob, usesResources := map[string]time.Duration{}, map[string]bool{}
	for _, j := range w.plan.jobs {
		_, limitsAll := w.plan.resources["*"]
		splayByJob[j.name] = j.splay
		usesResources[j.name] = len(j.uses) > 0 || limitsAll
	}
	histories := w.historiesByTarget()
	for key, exec := range w.executionsByTarget() {
		target, splay := histories[key], splayByJob[exec.spec.Job]
		// docs/promises.md: "With a wrong clock on the leader, starts can be early, late or missed."
		if splay == 0 || target == nil || w.plan.clocksJump {
			continue
		}
		w.history.countEvent("spread")
		from := time.UnixMilli(target.latest.LaunchedMillis)
		// For a job that uses resources, the delay comes before the launch.
		if usesResources[exec.spec.Job] {
			w.history.countEvent("spread-limited")
			from = target.claimedAt
		}
		due := from.Add((&model.Job{Name: exec.spec.Job, Splay: splay}).SplayDelay(exec.machine))
		// Allow for the clock skew between two leaders.
		if early := due.Sub(exec.startedAt); early > 2*w.plan.maxClockOffset+10*time.Millisecond {
			w.history.failf("splay", "%s on %s started %s before its moment", exec.run, exec.machine, early)
		}
	}
}

// checkLocks checks that the commands of a job that forbids overlap never run at the same time on one machine,
// regardless of the replicated state.
func (w *world) checkLocks() {
	w.executions.mu.Lock()
	defer w.executions.mu.Unlock()
	forbidsOverlap := map[string]bool{}
	for _, j := range w.plan.jobs {
		forbidsOverlap[j.name] = !j.allowsOverlap()
	}
	// last holds the latest command of each job on each machine. Its keys have the job name in place of the run ID.
	last := map[targetKey]*execution{}
	for _, exec := range w.executions.execs {
		// docs/jobs.md: "With allow_overlap, nothing is locked"
		if !forbidsOverlap[exec.spec.Job] {
			continue
		}
		key := targetKey{exec.spec.Job, exec.machine}
		previous := last[key]
		if previous != nil && (previous.endedAt.IsZero() || exec.startedAt.Before(previous.endedAt)) {
			w.history.failf("overlap", "%s and %s ran together on %s", previous.run, exec.run, exec.machine)
		}
		last[key] = exec
	}
}

// checkResults compares the recorded result of every target with what its command really did (G4).
func (w *world) checkResults() {
	executions := w.executionsByTarget()
	for _, target := range w.commits.targetHistories() {
		exec := executions[targetKey{target.run, target.machine}]
		recorded := &target.latest
		fail := func(reason string) {
			w.history.failf("G4", "%s on %s is %s, code %d, assumed %v: %s",
				target.run, target.machine, recorded.State, recorded.Code, recorded.Assumed, reason)
		}
		if !w.plan.usesWrapper(target.job) { // see checkCommandsWithoutWrapper
			continue
		}
		switch {
		case endedByReboot(recorded):
			stillRunning := exec != nil && exec.endedAt.IsZero()
			if stillRunning || w.bootCount(target.machine) < 2 {
				fail("it was not")
			}
			w.history.countEvent("restarted")
		case exec == nil:
			executedStates := []model.TargetState{model.OK, model.Failed, model.TimedOut}
			if slices.Contains(executedStates, recorded.State) {
				fail("it was never executed")
			}
		case recorded.State == model.NotStarted, recorded.State == model.Unreachable,
			recorded.State.IsSkipped():
			fail("it was executed")
		case recorded.State == model.Lost:
			// docs/states.md: "After the grant, the command may still be running, so the result lost is only assumed."
			if !exec.orphaned && exec.endedBy != "power" {
				fail("its wrapper lives and has received everything")
			}
		case target.job == patchJobName && exec.succeeded(): // see checkReboots
		case exec.endedBy == "itself" && len(exec.signals) == 0:
			w.checkUnsignaledExit(exec, recorded, fail)
		case recorded.State == model.OK && exec.code != 0,
			recorded.State == model.Failed && recorded.Code != exec.code:
			fail("that is not how it ended")
		}
		if recorded.Assumed != (recorded.State == model.Lost) {
			fail("that can't be")
		}
	}
}

// endedByReboot reports whether the recorded result is that the command ended because its machine rebooted.
// docs/states.md: "If the machine has rebooted, the result becomes failed with code 137, and keeps the output that had
// arrived."
func endedByReboot(t *model.Target) bool {
	return t.Text == "the machine was restarted while the command ran"
}

// bootCount returns how many times the named machine has booted.
func (w *world) bootCount(name string) int {
	for _, m := range w.machines {
		if m.name == name {
			m.mu.Lock()
			defer m.mu.Unlock()
			return m.boots
		}
	}
	return 0
}

// checkUnsignaledExit checks the recorded result of a command that exited without receiving a signal.
func (w *world) checkUnsignaledExit(exec *execution, recorded *model.Target, fail func(string)) {
	succeeded := recorded.State == model.OK && exec.code == 0
	failed := recorded.State == model.Failed && exec.code != 0 && recorded.Code == exec.code
	// A command may exit at the same time as its timeout expires.
	timedOut := recorded.State == model.TimedOut &&
		exec.spec.Timeout > 0 && exec.endedAt.Sub(exec.startedAt) >= exec.spec.Timeout
	if !succeeded && !failed && !timedOut {
		fail("it ended by itself, with another code")
	}
}

// checkOutput compares the output stored on n with what each command wrote, allowing for truncated ranges (G3).
// docs/promises.md: "Output above the limit is counted."
func (w *world) checkOutput(n *node) {
	executions := w.executionsByTarget()
	store := n.proc.Load().state.Output()
	hasAllSegments := func() bool { return len(store.Missing()) == 0 }
	if !w.waitFor(2*time.Minute, "node "+n.name+" to have all segments", hasAllSegments) {
		return
	}
	for _, target := range w.commits.targetHistories() {
		exec := executions[targetKey{target.run, target.machine}]
		if !w.plan.usesWrapper(target.job) { // see checkCommandsWithoutWrapper
			continue
		}
		var frames []outlog.Frame
		key := outlog.Key{Run: target.ref.Run, Target: target.ref.Target}
		err := store.Frames(key, 0, func(frame outlog.Frame) bool {
			frame.Data = bytes.Clone(frame.Data)
			frames = append(frames, frame)
			return true
		})
		noOutput := errors.Is(err, outlog.ErrNoOutput) && target.latest.StoredBytes == 0 &&
			target.latest.LeftOutBytes == 0
		if err != nil && !noOutput {
			w.history.failf("G3", "output of %s on %s on node %s: %v", target.run, target.machine, n.name, err)
			continue
		}
		if exec == nil {
			if len(frames) > 0 {
				w.history.failf("G3", "%s on %s has output and was never executed", target.run, target.machine)
			}
			continue
		}
		if steps := w.stepsOf(exec); len(steps) > 0 {
			w.compareRebootOutput(target, append([]*execution{exec}, steps...), frames)
			continue
		}
		w.compareOutput(target, exec, frames)
	}
}

func (w *world) compareOutput(target *targetHistory, exec *execution, frames []outlog.Frame) {
	pos := 0
	stored := 0
	truncated := 0
	var lastSeq uint64
	for _, frame := range frames {
		if frame.Seq <= lastSeq {
			w.history.failf("G3", "%s on %s: number %d follows %d", target.run, target.machine, frame.Seq, lastSeq)
		}
		lastSeq = frame.Seq
		if frame.Kind == outlog.Skip {
			pos += int(frame.Skipped)
			truncated += int(frame.Skipped)
			continue
		}
		if pos+len(frame.Data) > len(exec.output) || !bytes.Equal(frame.Data, exec.output[pos:pos+len(frame.Data)]) {
			w.history.failf("G3", "%s on %s: frame %d is not what was written at byte %d",
				target.run, target.machine, frame.Seq, pos)
			return
		}
		pos += len(frame.Data)
		stored += len(frame.Data)
	}
	if uint64(stored) != target.latest.StoredBytes || uint64(truncated) != target.latest.LeftOutBytes {
		w.history.failf("G3", "%s on %s: %d bytes stored and %d left out, the replicated state says %d and %d",
			target.run, target.machine, stored, truncated, target.latest.StoredBytes, target.latest.LeftOutBytes)
	}
	// A wrapper that never finished may have had output that was not acknowledged.
	// docs/promises.md: "Acknowledged output is never lost"
	complete := target.latest.HasWrapperResult && target.latest.State != model.NotStarted &&
		!endedByReboot(&target.latest)
	if complete && pos != len(exec.output) {
		w.history.failf("G3", "%s on %s: the replicated state accounts for %d bytes of %d",
			target.run, target.machine, pos, len(exec.output))
	}
}

// checkSignals checks that a command receives a signal only because of a timeout, a kill, or a later start that
// replaces its run (G8).
func (w *world) checkSignals(log []*committedEntry, view *fsm.View) {
	kills := map[uint64]time.Time{} // time of the first kill, by run number
	for _, entry := range log {
		for i, cmd := range entry.cmds {
			kill, ok := cmd.(*fsm.Kill)
			_, rejected := entry.results[i].(*fsm.Refusal)
			if ok && !rejected && kills[kill.Run].IsZero() {
				kills[kill.Run] = entry.appliedAt
			}
		}
	}
	view.Runs(0, func(r *model.Run) bool {
		if strings.HasPrefix(r.KilledBy, killedByNextStartPrefix) {
			killedAt := time.UnixMilli(r.KilledMillis).Add(-w.plan.maxClockOffset)
			if w.plan.clocksJump {
				killedAt = w.history.startedAt
			}
			kills[r.Num] = killedAt
		}
		return true
	})
	histories := w.historiesByTarget()
	for key, exec := range w.executionsByTarget() {
		target := histories[key]
		for _, received := range exec.signals {
			if received.sig != syscall.SIGTERM && received.sig != syscall.SIGKILL {
				w.history.failf("G8", "%s on %s got %s", exec.run, exec.machine, received.sig)
			}
			// docs/jobs.md: "after this time, the command is killed and gets the exit code 124"
			timedOut := exec.spec.Timeout > 0 && received.at.Sub(exec.startedAt) >= exec.spec.Timeout
			// docs/stopping.md: "A kill sends SIGTERM to the command and its descendants"
			killed := target != nil && !kills[target.ref.Run].IsZero() && !kills[target.ref.Run].After(received.at)
			// With "overlap: replace", docs/jobs.md: "kills the previous command on its machines, and then runs"
			replaced := target != nil && !target.replacedAt.IsZero() && !target.replacedAt.After(received.at)
			if !timedOut && !killed && !replaced {
				w.history.failf("G8", "%s on %s got %s at %s without a timeout or a kill",
					exec.run, exec.machine, received.sig, w.history.formatTime(received.at))
			}
		}
		if exec.endedBy == "" {
			w.history.failf("liveness", "%s on %s still runs", exec.run, exec.machine)
		}
	}
}
