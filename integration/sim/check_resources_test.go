package sim

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// resource is the simulation's model of a resource that limits how many commands run at once.
type resource struct {
	slots      int
	perMachine bool // the limit applies to each machine separately
}

// usesResource reports whether the job's commands occupy a slot of the named resource. Every job uses the resource "*".
func (j testJob) usesResource(name string) bool { return name == "*" || slices.Contains(j.uses, name) }

// checkResourceLimits checks that no more commands run at once than a resource has slots.
func (w *world) checkResourceLimits(log []*committedEntry) {
	histories := w.historiesByTarget()
	w.executions.mu.Lock()
	defer w.executions.mu.Unlock()
	for _, name := range sortedKeys(w.plan.resources) {
		limit := w.plan.resources[name]
		// running holds the end times of the commands that have started, by machine. The key is empty for a
		// cluster-wide limit.
		running := map[string]map[*execution]time.Time{}
		for _, exec := range w.executions.execs { // ordered by start time
			i := slices.IndexFunc(w.plan.jobs, func(j testJob) bool { return j.name == exec.spec.Job })
			if i < 0 || !w.plan.jobs[i].usesResource(name) {
				continue
			}
			machine := ""
			if limit.perMachine {
				machine = exec.machine
			}
			if running[machine] == nil {
				running[machine] = map[*execution]time.Time{}
			}
			holders := running[machine]
			maps.DeleteFunc(holders, func(_ *execution, end time.Time) bool {
				return !end.IsZero() && !end.After(exec.startedAt)
			})
			holders[exec] = exec.endedAt
			target := histories[targetKey{exec.run, exec.machine}]
			for _, change := range target.changesSince(exec.startedAt) {
				if change.state == model.Lost {
					holders[exec] = earliestOf(holders[exec], w.earliestReleaseOfLost(log, exec, target, change))
				}
			}
			if len(holders) == limit.slots {
				w.history.countEvent("full")
			}
			if len(holders) > limit.slots {
				w.history.failf("limit", "%s on %s is command %d at once that uses %s, of which there are %d",
					exec.run, exec.machine, len(holders), name, limit.slots)
			}
		}
	}
}

// earliestOf returns the earlier of two times, where zero means never.
func earliestOf(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

// earliestReleaseOfLost returns when a command that was assumed lost may lose its slots, or zero for never.
// docs/states.md: "once the machine reports or reboots, the timeout passes, or you kill the run"
// docs/states.md: "A lost machine of any job keeps its slots of resources for just as long."
// fsm/DESIGN.md: "each change of behavior waits for a command that activates it"
func (w *world) earliestReleaseOfLost(
	log []*committedEntry, exec *execution, target *targetHistory, lost stateChange,
) time.Time {
	release := target.replacedAt
	if exec.spec.Timeout > 0 {
		release = earliestOf(release, exec.startedAt.Add(exec.spec.Timeout-2*w.plan.maxClockOffset))
	}
	hadRules := false
	for _, entry := range log {
		for _, cmd := range entry.cmds {
			hadRules = hadRules || (entry.index < lost.index && cmd.Code() >= fsm.CodeRules10)
			kill, isKill := cmd.(*fsm.Kill)
			beginsEpoch := cmd.Code() == fsm.CodeRestore || cmd.Code() == fsm.CodeBeginEpoch
			if (isKill && kill.Run == target.ref.Run) || (beginsEpoch && entry.index >= lost.index) {
				release = earliestOf(release, entry.appliedAt)
			}
		}
	}
	if !hadRules || w.plan.clocksJump || (!release.IsZero() && release.Before(lost.at)) {
		return lost.at
	}
	return release
}

// changesSince returns the target's state changes at or after the given time. It returns nil if h is nil.
func (h *targetHistory) changesSince(at time.Time) (changes []stateChange) {
	if h == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(h.changes), func(c stateChange) bool { return c.at.Before(at) })
}

// killedByNextStartPrefix begins the KilledBy field of a run that was killed to make way for its job's next run. The ID
// of that run follows the prefix.
const killedByNextStartPrefix = "the next start, "

// checkQueuedStarts checks that a start that waits for an earlier run ends in a way that its job allows, and records
// the reason.
func (w *world) checkQueuedStarts(view *fsm.View) {
	for _, j := range w.plan.jobs {
		view.RunsOfJob(j.name, 0, func(run *model.Run) bool {
			due := time.UnixMilli(run.ClaimedMillis)
			if second := max(run.Tick, run.PlannedFor); second != 0 {
				due = time.Unix(second, 0)
			}
			// With "overlap: replace", docs/jobs.md: "kills the previous command on its machines, and then runs"
			if strings.HasPrefix(run.KilledBy, killedByNextStartPrefix) {
				w.history.countEvent("replaced")
				replacement, ok := view.RunByID(strings.TrimPrefix(run.KilledBy, killedByNextStartPrefix))
				if j.queue != model.QueueReplace || !ok || replacement.Num < run.Num || replacement.Job != run.Job {
					w.history.failf("wait", "%s was killed by %s", run.ID, run.KilledBy)
				}
			}
			if run.State == model.RunNoTargets && run.Counts.Total() == 0 {
				w.history.countEvent("needless")
				// docs/stopping.md: "Maintenance of a job, a group or everything prevents new starts"
				// docs/stopping.md: "A paused job starts neither on schedule nor after another job."
				// docs/stopping.md: "Maintenance of a machine makes every job leave that machine out."
				blocked := strings.HasPrefix(run.Text, "maintenance") || strings.HasPrefix(run.Text, "pause") ||
					(j.queue == model.QueueReplace && strings.HasSuffix(run.Text, "is under maintenance"))
				// A new leader may accept a start just before it applies a deletion that was waiting for it.
				// For a deleted job, docs/stopping.md: "no further batch or retry starts"
				jobRemoved := w.files.wasRemoved(j.name) &&
					(run.EndReason == model.ReasonCanceled || strings.HasPrefix(run.Text, "the job was deleted"))
				// docs/states.md: "A job with number_of_targets doesn't start anywhere while one of its machines is
				// lost"
				behindLost := slices.Contains(j.extraYAML, "number_of_targets: 1") && followsLostCommand(view, run)
				if !blocked && !jobRemoved && !behindLost && !w.mayMatchNoMachine(view, run) {
					w.history.failf("wait", "%s was not started: %s", run.ID, run.Text)
				}
			}
			// docs/jobs.md: "A machine that misses this deadline fails, and isn't retried"
			if strings.Contains(run.Text, "start_within") {
				w.history.countEvent("given-up")
				early := due.Add(j.startWithin).Sub(time.UnixMilli(run.EndedMillis))
				// docs/promises.md: "With a wrong clock on the leader, starts can be early, late or missed."
				tooEarly := early > 2*w.plan.maxClockOffset && !w.plan.clocksJump
				if j.startWithin == 0 || tooEarly {
					w.history.failf("wait", "%s was given up %s too early: %s", run.ID, early, run.Text)
				}
			}
			view.TargetsOf(run.Num, 0, func(target model.Target) bool {
				delays := time.Duration(w.plan.splaysBeforeLaunch(j, run, target)) * j.splay
				late := time.UnixMilli(target.LaunchedMillis).Sub(due.Add(j.startWithin + delays))
				tooLate := late > 2*w.plan.maxClockOffset+time.Second && !w.plan.clocksJump
				if j.startWithin > 0 && target.LaunchedMillis != 0 && tooLate {
					w.history.failf("wait", "%s was launched on %s %s after start_within", run.ID, target.Machine, late)
				}
				if strings.Contains(target.Text, "start_within") {
					w.history.countEvent("given-up-target")
				}
				return true
			})
			return true
		})
	}
}

// followsLostCommand reports whether the run's text names an earlier run that had lost a machine by then.
func followsLostCommand(view *fsm.View, run *model.Run) (found bool) {
	id, _, _ := strings.Cut(run.Text, " ")
	if earlier, ok := view.RunByID(id); ok && earlier.Job == run.Job {
		view.TargetsOf(earlier.Num, 0, func(t model.Target) bool {
			found = (t.Assumed || t.AssumptionReplaced) && t.EndedMillis <= run.EndedMillis
			return !found
		})
	}
	return found
}

// splaysBeforeLaunch returns how many splay delays may pass before a machine is launched: one for each earlier batch,
// and its own if the job uses resources.
// docs/rollouts.md: "The wait doesn't count toward the job's timeout or start_within."
func (p *plan) splaysBeforeLaunch(j testJob, run *model.Run, target model.Target) int {
	_, limitsAllJobs := p.resources["*"]
	if len(j.uses) == 0 && !limitsAllJobs {
		return slices.IndexFunc(run.Batches, func(b model.RunBatch) bool { return b.Launch == target.Launch })
	}
	if slices.Contains(j.extraYAML, "batch_size: 1") {
		return int(target.Ref.Target) + 1
	}
	return 1
}

// checkAfterFailure checks that each failed run starts the jobs that name it in after_failure exactly once, unless the
// run is retried.
// docs/concepts.md: "The start has failed only if db-2 still fails in the last retry."
func (w *world) checkAfterFailure(view *fsm.View) {
	for _, j := range w.plan.jobs {
		if j.afterFailure == "" {
			continue
		}
		startsByParent := w.countStartsByParent(view, j.name)
		nextClaimedMillis := int64(0) // when the next newer run with a success was claimed
		view.RunsOfJob(j.afterFailure, 0, func(run *model.Run) bool {
			starts := startsByParent[run.ID]
			if starts > 0 {
				w.history.countEvent("after-failure")
			}
			// A run that is ok now may have been failed for a while.
			// docs/states.md: "A machine counts as failed if it is lost"
			// docs/states.md: "If the machine comes back, its real result replaces it."
			succeeded := func() bool { return run.State == model.RunOK && !hasCorrectedResult(view, run) }
			unexpectedStart := starts == 1 && (succeeded() || run.HasRetry())
			if starts > 1 || unexpectedStart {
				w.history.failf("after", "%s (%s) has started %s %d times after a failure",
					run.ID, run.State, j.name, starts)
			}
			// A newer run that was claimed before this run ended may have repaired it.
			// docs/states.md: "A later success on a machine repairs the failure there."
			noNewerRun := nextClaimedMillis == 0 || (nextClaimedMillis > run.EndedMillis && !w.plan.clocksJump)
			failed := run.State == model.RunFailed && !run.HasRetry()
			// docs/chains.md: "A start and its catch-up runs count as one failure."
			if run.Cause == model.CauseCatchUp {
				starts += startsByParent[run.Parent]
			}
			// docs/stopping.md: "To stop a job for good, delete it from its file."
			wasRemoved := w.files.wasRemoved(j.name, j.afterFailure)
			if starts == 0 && !wasRemoved && noNewerRun && failed && !hasCorrectedResult(view, run) {
				w.history.failf("after", "%s has failed and has not started %s", run.ID, j.name)
			}
			if run.Counts[model.OK] > 0 {
				nextClaimedMillis = run.ClaimedMillis
			}
			return true
		})
	}
}
