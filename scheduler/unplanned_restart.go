package scheduler

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sets"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// This file detects machines that rebooted while a command was running. Every wrapper sends its machine's boot ID when
// it connects. If the wrapper that runs a command goes silent and the machine then sends a new boot ID, the command is
// gone. Its target can be recorded as failed instead of being assumed lost.
//
// A machine may have no other reason to start a wrapper, so the leader probes it by sending the original launch again.
// A probe never starts the command twice.

const (
	// rebootText is the explanation that is stored with a target whose machine rebooted.
	rebootText = "the machine was restarted while the command ran"
	// minRebootProbeInterval is the shortest time between two checks of whether a machine has rebooted.
	minRebootProbeInterval = 10 * time.Second
	// maxRebootProbeInterval is the longest time between two checks of whether a machine has rebooted.
	maxRebootProbeInterval = 2 * time.Minute
	// rebootCheckPeriod is how long the leader keeps checking whether a lost machine has rebooted. The period begins
	// when the machine's run ends.
	rebootCheckPeriod = time.Hour
	// minSilenceToSuspectReboot is the minimum time that a wrapper must be silent before the scheduler suspects a
	// reboot. It applies even if the lost_after setting is very short.
	minSilenceToSuspectReboot = 5 * time.Second
	// maxRebootProbesAtOnce is the maximum number of targets that are checked for a reboot at a time.
	maxRebootProbesAtOnce = 500
)

// rebootSuspect tracks a target whose wrapper has stopped responding, which may mean that the machine has rebooted. The
// times in this struct come from the leader's activeTimeClock.
type rebootSuspect struct {
	target      model.Target
	newBootID   string        // latest boot ID received since the wrapper went silent, if any
	lastProbe   time.Duration // when the machine was last probed, or never
	suspectedAt time.Duration // when the target became a suspect
}

// rebootDetector detects machines that rebooted while a command was running on them.
type rebootDetector struct {
	leader *leaderTermState
	wake   chan struct{} // signals that a suspect has a new boot ID; capacity 1

	mu       sync.Mutex // guards suspects
	suspects map[model.TargetRef]*rebootSuspect
}

func newRebootDetector(l *leaderTermState) *rebootDetector {
	return &rebootDetector{
		leader:   l,
		wake:     make(chan struct{}, 1),
		suspects: make(map[model.TargetRef]*rebootSuspect),
	}
}

// recordBootID records the boot ID of a newly connected wrapper, so that a reboot of its machine can be detected.
//
// It returns true if the wrapper is a duplicate: an earlier wrapper for the same launch and machine got permission to
// start and then went silent.
func (r *rebootDetector) recordBootID(info *model.WrapperInfo) (isDuplicate bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, suspect := range r.suspects {
		if suspect.target.Machine != info.Machine {
			continue
		}
		if suspect.target.Launch == info.Launch {
			isDuplicate = true
		}
		if suspect.newBootID != info.BootID {
			suspect.newBootID = info.BootID
			sleep.NotifyNonBlocking(r.wake)
		}
	}
	return isDuplicate
}

func (r *rebootDetector) isRebootSuspected(ref model.TargetRef) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.suspects[ref] != nil
}

// run checks for reboots until ctx is done.
func (r *rebootDetector) run(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()

	// Only one round of probes runs at a time, because a machine that is down makes a round last the full ping timeout.
	probing := make(chan struct{}, 1)
	ticker := time.NewTicker(minRebootProbeInterval / 2)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-r.wake:
		}

		view := r.leader.state.View()
		r.endRebootedTargets(ctx, view)

		select {
		case probing <- struct{}{}:
			probes.Go(func() {
				defer func() { <-probing }()
				r.probeBootIDs(ctx, view, r.takeTargetsDueForProbe(r.leader.clock.now()))
			})
		default: // the previous round of probes is still running
		}
	}
}

// endRebootedTargets records a failure for each target whose machine has rebooted.
func (r *rebootDetector) endRebootedTargets(ctx context.Context, view View) {
	for run, ends := range r.findRebootedTargets(view, r.leader.clock.now()) {
		err := r.leader.state.EndTargets(ctx, run, ends)
		if err != nil && ctx.Err() == nil {
			r.leader.log.Warn("can't yet record that a machine restart ended a command", "run", run, "err", err)
		}
	}
}

// findRebootedTargets finds the targets whose machine has rebooted, and returns a Failed outcome for each. The map's
// keys are run numbers.
//
// It also updates r.suspects, the set of targets that are currently silent.
func (r *rebootDetector) findRebootedTargets(view View, now time.Duration) map[uint64][]model.TargetEnd {
	silent := r.findSilentTargets(view, now)
	ends := make(map[uint64][]model.TargetEnd)
	r.mu.Lock()
	defer r.mu.Unlock()

	for ref := range r.suspects {
		if _, stillSilent := silent[ref]; !stillSilent {
			delete(r.suspects, ref)
		}
	}

	for ref, t := range silent {
		suspect := r.suspects[ref]
		if suspect == nil {
			suspect = &rebootSuspect{lastProbe: never, suspectedAt: now}
			r.suspects[ref] = suspect
		}
		suspect.target = t
		rebooted := suspect.newBootID != "" && suspect.newBootID != t.BootID
		if rebooted {
			ends[ref.Run] = append(ends[ref.Run], model.TargetEnd{
				Target: ref.Target, From: t.State, State: model.Failed, Text: rebootText,
			})
		}
	}
	return ends
}

// findSilentTargets returns the targets whose wrapper has gone silent while the command may still be running. The
// caller checks whether their machines have rebooted.
func (r *rebootDetector) findSilentTargets(view View, now time.Duration) map[model.TargetRef]model.Target {
	silent := make(map[model.TargetRef]model.Target)
	consider := func(t model.Target) {
		mayBeRunning := t.State == model.Granted || t.State == model.Started || t.State == model.Lost
		// HasGrantHolder means that the wrapper may run the command and has sent no result. Reconnected means that it
		// has reconnected.
		awaitsResult := t.HasGrantHolder && !t.Reconnected && t.Reboot == nil
		// If two hosts have used the same machine name, a different boot ID doesn't prove a reboot.
		hasReliableBootID := t.BootID != "" && !t.HasDuplicateHost
		if mayBeRunning && awaitsResult && hasReliableBootID {
			silent[t.Ref] = t
		}
	}

	// Check the watched targets that have missed several heartbeats. By then, a wrapper's time to start the command
	// (GrantTTL) has also run out.
	maxSilence := func(num uint64) time.Duration {
		if run, ok := view.Run(num); ok {
			return max(model.GrantTTL(run.LostAfter()), 3*run.HeartbeatInterval())
		}
		return 0
	}
	for _, ref := range r.leader.silence.silentTargets(now, maxSilence) {
		if t, ok := view.Target(ref); ok {
			consider(t)
		}
	}

	// Also check recently finished runs in which a result was only assumed. RunsWithAssumedResults yields those runs.
	since := r.leader.options.WallClock().Add(-rebootCheckPeriod).UnixMilli()
	view.RunsWithAssumedResults(since, func(run *model.Run) bool {
		const firstTarget = 0
		view.TargetsOf(run.Num, firstTarget, func(t model.Target) bool {
			if t.Assumed {
				consider(t)
			}
			return true
		})
		return true
	})
	return silent
}

// takeTargetsDueForProbe returns the targets whose machines should be probed now, and records the time of the probe.
// One target stands for its whole machine.
func (r *rebootDetector) takeTargetsDueForProbe(now time.Duration) (targets []model.Target) {
	limit := maxRebootProbesAtOnce
	if r.leader.haveHandshakesQueued(minRebootProbeInterval) {
		limit = minSaltWindowSize // most silent wrappers are just reconnecting
	}
	isProbed := map[string]bool{}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, suspect := range r.suspects {
		// Probes slow down over time. After four minutes of suspicion, for example, they are one minute apart.
		suspectedFor := now - suspect.suspectedAt
		interval := clamp(suspectedFor/4, minRebootProbeInterval, maxRebootProbeInterval)
		due := suspect.lastProbe == never || now >= suspect.lastProbe+interval
		machine := suspect.target.Machine
		if due && !isProbed[machine] && len(targets) < limit {
			isProbed[machine] = true
			targets = append(targets, suspect.target)
		}
		if due && isProbed[machine] {
			suspect.lastProbe = now
		}
	}
	return targets
}

// probeBootIDs makes the targets' machines report their boot IDs, which reveal a reboot.
func (r *rebootDetector) probeBootIDs(ctx context.Context, view View, targets []model.Target) {
	settings := view.Settings()
	launcher := r.leader.launcherFor(settings)
	if len(targets) == 0 || launcher == nil {
		return
	}

	// Find out which machines are up.
	var machines []string
	for _, t := range targets {
		machines = append(machines, t.Machine)
	}
	slices.Sort(machines)
	pingCtx, cancel := context.WithTimeout(ctx, settings.PingTimeout)
	answered, err := PingAndWait(pingCtx, launcher, slices.Compact(machines))
	cancel()
	if err != nil {
		return // a later round probes again
	}

	// Send them the original launch again. This starts a new wrapper, which reports the boot ID when it connects.
	isUp := sets.Of(answered)
	targets = slices.DeleteFunc(targets, func(t model.Target) bool { return !isUp[t.Machine] })
	for _, launch := range rebuildLaunches(view, targets) {
		run, _ := view.Run(launch.Run)
		job, ok := view.Definition(run.Digest)
		if !ok || ctx.Err() != nil {
			continue
		}
		publishCtx, cancel := context.WithTimeout(ctx, publishTimeout(settings))
		err := launcher.Publish(publishCtx, launch, job, settings.StartWindow)
		cancel()
		r.leader.log.Debug("checking whether machines with a silent wrapper have restarted",
			"run", launch.RunID, "machines", len(launch.Machines), "err", err)
	}
}

// rebuildLaunches reconstructs the launch requests that started the given targets.
func rebuildLaunches(view View, targets []model.Target) map[model.LaunchID]*model.Launch {
	launches := make(map[model.LaunchID]*model.Launch)
	for _, t := range targets {
		run, ok := view.Run(t.Ref.Run)
		if !ok {
			continue
		}
		launch := launches[t.Launch]
		if launch == nil {
			launch = &model.Launch{ID: t.Launch, Run: run.Num, RunID: run.ID, Job: run.Job}
			launches[t.Launch] = launch
		}
		launch.Machines = append(launch.Machines, t.Machine)
		launch.Targets = append(launch.Targets, t.Ref.Target)
	}
	return launches
}
