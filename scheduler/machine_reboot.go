package scheduler

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// This file detects machines that rebooted while a command was running. If a grant holder has been silent for a while,
// a new boot ID from its machine proves that the command is gone, so the target can be ended as failed instead of being
// assumed lost.
//
// Every wrapper sends its boot ID when it connects. In case no wrapper is started for other reasons, the launch is
// published again to machines that respond to a ping. That never starts the command twice.

const (
	// rebootText is the explanation that is stored with a target whose machine rebooted.
	rebootText = "the machine was restarted while the command ran"
	// minRebootProbeInterval is the shortest time between two checks of whether a machine has rebooted. The checks
	// begin when a wrapper goes silent, and slow down over time. The interval is a quarter of the time so far, such as
	// one minute after four minutes.
	minRebootProbeInterval = 10 * time.Second
	// maxRebootProbeInterval is the longest time between two checks of whether a machine has rebooted.
	maxRebootProbeInterval = 2 * time.Minute
	// rebootCheckPeriod limits how long the leader keeps checking whether a lost machine has rebooted. The period
	// starts when the run ends.
	rebootCheckPeriod = time.Hour
	// minSilenceToSuspectReboot is how long a wrapper must be silent before a reboot is suspected, however short
	// lost_after is.
	minSilenceToSuspectReboot = 5 * time.Second
	// maxRebootProbesAtOnce is the maximum number of targets that are checked for a reboot at a time.
	maxRebootProbesAtOnce = 500
)

// rebootSuspect is a target whose machine may have rebooted, because the wrapper that runs its command is silent.
type rebootSuspect struct {
	target      saltpeter.Target
	newBootID   string        // boot ID that the machine last sent since the silence; empty if it sent none
	lastProbe   time.Duration // when the machine was last probed, or never
	suspectedAt time.Duration
}

// rebootDetector detects machines that rebooted while a command was running on them.
type rebootDetector struct {
	leader *leaderTermState
	wake   chan struct{} // capacity 1

	mu       sync.Mutex // guards suspects
	suspects map[saltpeter.TargetRef]*rebootSuspect
}

func newRebootDetector(l *leaderTermState) *rebootDetector {
	return &rebootDetector{
		leader:   l,
		wake:     make(chan struct{}, 1),
		suspects: make(map[saltpeter.TargetRef]*rebootSuspect),
	}
}

// recordBootID records the boot ID of a newly connected wrapper. A changed boot ID means that the machine has rebooted.
//
// It returns true if the wrapper is a duplicate: the machine's original wrapper for this launch got permission to start
// and then went silent. A duplicate is no evidence that the command is still running.
func (r *rebootDetector) recordBootID(info *saltpeter.WrapperInfo) (isDuplicate bool) {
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

func (r *rebootDetector) isRebootSuspected(ref saltpeter.TargetRef) bool {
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
		if !view.EndsRestarted() {
			continue // an older node could not apply the outcome
		}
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

// findRebootedTargets returns a Failed outcome for each target whose machine has rebooted, keyed by run number. A
// reboot shows as a silent wrapper, followed by a new boot ID from the same machine. It also refreshes r.suspects, the
// set of silent targets.
func (r *rebootDetector) findRebootedTargets(view View, now time.Duration) map[uint64][]saltpeter.TargetEnd {
	silent := r.findSilentTargets(view, now)
	ends := make(map[uint64][]saltpeter.TargetEnd)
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
			ends[ref.Run] = append(ends[ref.Run], saltpeter.TargetEnd{
				Target: ref.Target, From: t.State, State: saltpeter.Failed, Text: rebootText,
			})
		}
	}
	return ends
}

// findSilentTargets returns the targets to check for a reboot. Their command may still be running, but their wrapper
// has gone silent.
//
// The check needs a reliable boot ID, so targets without one are omitted. A boot ID is unreliable if two hosts have
// used the same machine name.
func (r *rebootDetector) findSilentTargets(view View, now time.Duration) map[saltpeter.TargetRef]saltpeter.Target {
	silent := make(map[saltpeter.TargetRef]saltpeter.Target)
	consider := func(t saltpeter.Target) {
		mayBeRunning := t.State == saltpeter.Granted || t.State == saltpeter.Started || t.State == saltpeter.Lost
		awaitsResult := t.Won && !t.Back
		hasReliableBootID := t.BootID != "" && !t.TwoHosts
		if mayBeRunning && awaitsResult && hasReliableBootID {
			silent[t.Ref] = t
		}
	}
	maxSilence := func(num uint64) time.Duration {
		if run, ok := view.Run(num); ok {
			return max(saltpeter.GrantTTL(run.LostAfter()), 3*run.HeartbeatInterval())
		}
		return 0
	}
	for _, ref := range r.leader.silence.silentTargets(now, maxSilence) {
		if t, ok := view.Target(ref); ok {
			consider(t)
		}
	}
	since := r.leader.options.Wall().Add(-rebootCheckPeriod).UnixMilli()
	view.Doubtful(since, func(run *saltpeter.Run) bool {
		view.TargetsOf(run.Num, 0, func(t saltpeter.Target) bool {
			if t.Presumed {
				consider(t)
			}
			return true
		})
		return true
	})
	return silent
}

// takeTargetsDueForProbe returns the targets whose machines should be probed now, and records the time of the probe.
func (r *rebootDetector) takeTargetsDueForProbe(now time.Duration) (targets []saltpeter.Target) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, suspect := range r.suspects {
		// Probes slow down over time. After four minutes of suspicion, for example, they are one minute apart.
		suspectedFor := now - suspect.suspectedAt
		interval := clamp(suspectedFor/4, minRebootProbeInterval, maxRebootProbeInterval)
		due := suspect.lastProbe == never || now >= suspect.lastProbe+interval
		if due && len(targets) < maxRebootProbesAtOnce {
			suspect.lastProbe = now
			targets = append(targets, suspect.target)
		}
	}
	return targets
}

// probeBootIDs makes the targets' machines report their boot IDs, which reveal a reboot.
func (r *rebootDetector) probeBootIDs(ctx context.Context, view View, targets []saltpeter.Target) {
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
	answered, err := launcher.Ping(pingCtx, slices.Compact(machines))
	cancel()
	if err != nil {
		return // a later round probes again
	}

	// Send them the original launch again. This starts a new wrapper, which reports the boot ID when it connects.
	for _, launch := range rebuildLaunches(view, targets, toSet(answered)) {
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

// rebuildLaunches returns the launches that started the given targets. Each launch lists only the targets whose machine
// is up.
func rebuildLaunches(
	view View, targets []saltpeter.Target, up map[string]bool,
) map[saltpeter.LaunchID]*saltpeter.Launch {
	launches := make(map[saltpeter.LaunchID]*saltpeter.Launch)
	for _, t := range targets {
		run, ok := view.Run(t.Ref.Run)
		if !up[t.Machine] || !ok {
			continue
		}
		launch := launches[t.Launch]
		if launch == nil {
			launch = &saltpeter.Launch{ID: t.Launch, Run: run.Num, RunID: run.ID, Job: run.Job}
			launches[t.Launch] = launch
		}
		launch.Machines = append(launch.Machines, t.Machine)
		launch.Targets = append(launch.Targets, t.Ref.Target)
	}
	return launches
}
