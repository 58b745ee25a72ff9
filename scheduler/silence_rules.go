package scheduler

import (
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// These rules decide what a target's silence means. A target is one machine in one run, and it is silent while its
// wrapper sends no sign of life. Silence can end a target in three ways:
//
//   - Unreachable: no wrapper has connected, and the machine doesn't answer a ping.
//   - NotStarted: the target didn't get permission to start within the time allowed (the start window).
//   - Lost: the target got permission to start, so its command may still be running.

// silentTargetAction describes what the leader should do about a silent target.
type silentTargetAction struct {
	end       *model.TargetEnd // outcome to record; nil if the target should not be ended
	ping      bool             // whether to ping the target's machine
	nextCheck time.Duration    // when to check the target again
}

// outcomeRetryDelay is how long to wait for a proposed target outcome to be applied before proposing it again.
const outcomeRetryDelay = 5 * time.Second

// decideSilentTargetAction decides what to do when a target's wrapper is silent. The action is to end the target, to
// ping its machine, or to check again later. The function has no side effects.
//
// The lostAfter argument is how long a wrapper may be silent once it has permission to start the command. All times,
// including now, come from activeTimeClock.
func decideSilentTargetAction(
	target *watchedTarget, state model.TargetState, settings *model.Settings, lostAfter, now time.Duration,
) silentTargetAction {
	if state == model.Launched { // the target has no permission to start yet
		return decideUnstartedTargetAction(target, settings, lostAfter, now)
	}
	if deadline := target.lastContact + lostAfter; now < deadline {
		return silentTargetAction{nextCheck: deadline}
	}

	text := lostReason(target, lostAfter)
	if state.Final() {
		// A target in a final state is watched only if its wrapper came back after the leader had given up on it. It is
		// now silent again. Ending it in its current state records that it no longer counts as running.
		return newEndTargetAction(target, state, state, now, text)
	}
	return newEndTargetAction(target, state, model.Lost, now, text)
}

// decideUnstartedTargetAction decides what to do about a target that has gone silent before starting its command. The
// target was launched, but has not yet received permission to start.
func decideUnstartedTargetAction(
	target *watchedTarget, settings *model.Settings, lostAfter, now time.Duration,
) silentTargetAction {
	// Don't wait if the machine is known to have started no wrapper. failState is the final state for that case.
	if target.failReason != "" && (!target.wrapperSeen || target.wait == awaitsRuling) {
		return newEndTargetAction(target, model.Launched, target.failState, now, target.failReason)
	}

	if target.wait != notWaiting {
		return silentTargetAction{nextCheck: now + min(settings.StartWindow, lostAfter)}
	}

	// The start window opens at the target's turn, the last contact or the end of the start delay (splay), whichever is
	// latest.
	windowStart := max(target.batch.startedAt+target.queueTime, target.lastContact, target.splayEnd)
	windowEnd := windowStart + settings.StartWindow
	if now >= windowEnd {
		text := notStartedReason(target, settings)
		return newEndTargetAction(target, model.Launched, model.NotStarted, now, text)
	}

	// The target may get permission to start and then go silent, so check again within lostAfter.
	latestCheck := min(windowEnd, now+lostAfter)
	launchReachedMachine := target.reachedAt != never
	if !launchReachedMachine || target.wrapperSeen {
		// Pings are only for machines that were told to start a wrapper, but whose wrapper has not connected.
		return silentTargetAction{nextCheck: latestCheck}
	}
	return decideMissingWrapperAction(target, settings, latestCheck, now)
}

// decideMissingWrapperAction decides what to do when a machine was told to start a wrapper, but the wrapper has not
// connected. The action is to wait, to ping the machine, or to mark it unreachable. When waiting or pinging, the action
// schedules another check no later than latestCheck.
func decideMissingWrapperAction(
	target *watchedTarget, settings *model.Settings, latestCheck, now time.Duration,
) silentTargetAction {
	waitUntil := func(at time.Duration) silentTargetAction {
		return silentTargetAction{nextCheck: min(at, latestCheck)}
	}
	// The extra sweep interval leaves time to record the ping's result.
	pingAndWaitUntil := func(pingEnd time.Duration) silentTargetAction {
		return silentTargetAction{ping: true, nextCheck: min(pingEnd+silenceSweepInterval, latestCheck)}
	}

	// A machine is pinged after SilenceToPing without a sign of life. It is unreachable if it then stays silent for
	// PingTimeout. Silence counts only from the time when the launch reached the machine.
	launchReachedAt := target.reachedAt
	silentSince := max(target.machine.lastContact, launchReachedAt)
	pingDueAt := max(silentSince+settings.SilenceToPing, target.batch.busyUntil(launchReachedAt, settings))
	if target.batch.lastConnect == 0 && len(target.batch.targets) > maxThrottledBatchSize {
		pingDueAt += settings.SilenceToPing // a busy Salt needs longer for the first wrapper of a large launch
	}
	unreachableAt := pingDueAt + settings.PingTimeout

	lastPing := &target.machine.ping // shared by all targets on the machine
	if at := target.machine.unansweredPingAt; at > silentSince {
		lastPing = &lastPingState{startedAt: at, conclusive: true}
	}
	pingedSinceLaunch := lastPing.startedAt >= launchReachedAt
	switch {
	case now < pingDueAt:
		return waitUntil(pingDueAt)
	case lastPing.running:
		pingEnd := max(lastPing.startedAt+settings.PingTimeout, now)
		return waitUntil(pingEnd + silenceSweepInterval)
	case !pingedSinceLaunch:
		return pingAndWaitUntil(unreachableAt)
	case lastPing.answered:
		// The machine is up, so only the end of the start window can end the target.
		return waitUntil(latestCheck)
	case !lastPing.conclusive || lastPing.startedAt < silentSince:
		// The last ping proves nothing: it failed, or the machine has shown a sign of life since. Repeat it.
		repeatAt := lastPing.endedAt + settings.SilenceToPing
		if now < repeatAt {
			return waitUntil(repeatAt)
		}
		return pingAndWaitUntil(now + settings.PingTimeout)
	case now < unreachableAt:
		// The machine didn't answer the ping, but it hasn't been silent for long enough.
		return waitUntil(unreachableAt)
	default:
		text := fmt.Sprintf("%s did not respond: no answer to ping within %s, no sign of any kind for %s",
			target.machine.name, settings.PingTimeout, settings.SilenceToPing+settings.PingTimeout)
		if target.lastRuling.Text != "" {
			text += "; " + target.lastRuling.Text
		}
		return newEndTargetAction(target, model.Launched, model.Unreachable, now, text)
	}
}

// newEndTargetAction returns an action that ends a target by moving it from its current state to a final one.
// text explains the outcome to the user.
func newEndTargetAction(
	target *watchedTarget, from, to model.TargetState, now time.Duration, text string,
) silentTargetAction {
	return silentTargetAction{
		nextCheck: now + outcomeRetryDelay,
		end:       &model.TargetEnd{Target: target.ref.Target, From: from, State: to, Text: text},
	}
}

// lostReason explains to the user why a target is assumed lost.
func lostReason(target *watchedTarget, lostAfter time.Duration) string {
	name := target.machine.name
	if !target.batch.wrapperless {
		return fmt.Sprintf("no sign of sp_wrapper on %s for %s; the command may still run there", name, lostAfter)
	}
	text := fmt.Sprintf("no result from %s and no sign of the command for %s; it may still be running there",
		name, lostAfter)
	if target.publishFailure != "" { // why the launch did not reach the machine
		text += "; publish: " + target.publishFailure
	}
	return text
}

// notStartedReason explains to the user why a target did not start within the start window, and what to check.
func notStartedReason(target *watchedTarget, settings *model.Settings) string {
	name := target.machine.name
	lastPing := &target.machine.ping
	switch {
	case target.wrapperSeen:
		return fmt.Sprintf("sp_wrapper on %s reported but did not start the command within %s",
			name, settings.StartWindow)
	case target.publishFailure != "":
		return target.describePublishFailure()
	case lastPing.answered && lastPing.startedAt >= target.reachedAt: // answered since the launch reached it
		return fmt.Sprintf(
			"%s answered ping but sp_wrapper did not report within %s: check that it is installed there, "+
				"can reach a node's wrapper port and was not rejected; run %s",
			name, settings.StartWindow, plain.SpctlCommand("doctor", name))
	default:
		return fmt.Sprintf("sp_wrapper on %s did not report within %s of the launch", name, settings.StartWindow)
	}
}
