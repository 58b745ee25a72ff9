package scheduler

import (
	"fmt"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/plain"
)

// silentTargetAction is what the leader should do about a silent target: whether to end the target or ping its machine,
// and when to check it next.
type silentTargetAction struct {
	end       *saltpeter.TargetEnd
	ping      bool
	nextCheck time.Duration
}

// outcomeRetryDelay is how long to wait for a proposed target outcome to be applied before proposing it again.
const outcomeRetryDelay = 5 * time.Second

// decideSilentTargetAction decides whether a silent target should be ended, pinged or checked again later. It has no
// side effects. A target that has permission to start is considered lost once its silence reaches lostAfter.
//
// All times are activeTimeClock readings, so none is earlier than the moment this node became leader.
func decideSilentTargetAction(
	target *watchedTarget, state saltpeter.TargetState, settings *saltpeter.Settings, lostAfter, now time.Duration,
) silentTargetAction {
	if state == saltpeter.Launched {
		return decideUnstartedTargetAction(target, settings, lostAfter, now)
	}
	if deadline := target.lastContact + lostAfter; now < deadline {
		return silentTargetAction{nextCheck: deadline}
	}
	text := fmt.Sprintf("no sign of sp_wrapper on %s for %s; the command may still run there",
		target.machine.name, lostAfter)
	if target.batch.wrapperless {
		text = fmt.Sprintf("no result from %s and no sign of the command for %s; it may still be running there",
			target.machine.name, lostAfter)
		if target.publishFailure != "" {
			text += "; publish: " + target.publishFailure
		}
	}
	if state.Final() {
		// The grant holder had reconnected and is silent again, so it no longer counts as running.
		return newEndTargetAction(target, state, state, now, text)
	}
	return newEndTargetAction(target, state, saltpeter.Lost, now, text)
}

// decideUnstartedTargetAction decides what to do about a silent target: end it, ping its machine or check again later.
// It covers the time between the launch and the grant (the permission to start).
func decideUnstartedTargetAction(
	target *watchedTarget, settings *saltpeter.Settings, lostAfter, now time.Duration,
) silentTargetAction {
	if target.failReason != "" && !target.reported {
		return newEndTargetAction(target, saltpeter.Launched, target.failState, now, target.failReason)
	}
	windowEnd := max(target.batch.startedAt, target.lastContact, target.splayEnd) + settings.StartWindow
	if now >= windowEnd {
		return newEndTargetAction(target, saltpeter.Launched, saltpeter.NotStarted, now,
			notStartedReason(target, settings))
	}
	// The target may get the grant and then go silent, so check again within lostAfter.
	latestCheck := min(windowEnd, now+lostAfter)
	if target.reachedAt == never || target.reported {
		return silentTargetAction{nextCheck: latestCheck}
	}
	silentSince := max(target.machine.lastContact, target.reachedAt)
	pingAt := silentSince + settings.SilenceToPing
	unreachableAt := silentSince + settings.SilenceToPing + settings.PingTimeout
	ping := &target.machine.ping
	switch {
	case now < pingAt:
		return silentTargetAction{nextCheck: min(pingAt, latestCheck)}
	case ping.running:
		return silentTargetAction{
			nextCheck: min(max(ping.startedAt+settings.PingTimeout, now)+silenceSweepInterval, latestCheck),
		}
	case ping.startedAt < target.reachedAt:
		return silentTargetAction{ping: true, nextCheck: min(unreachableAt+silenceSweepInterval, latestCheck)}
	case ping.answered:
		// The machine is up, so only the end of the start window can end the target.
		return silentTargetAction{nextCheck: latestCheck}
	case !ping.conclusive || ping.startedAt < silentSince:
		if now < ping.endedAt+settings.SilenceToPing {
			return silentTargetAction{nextCheck: min(ping.endedAt+settings.SilenceToPing, latestCheck)}
		}
		return silentTargetAction{
			ping: true, nextCheck: min(now+settings.PingTimeout+silenceSweepInterval, latestCheck),
		}
	case now < unreachableAt:
		return silentTargetAction{nextCheck: min(unreachableAt, latestCheck)}
	default:
		return newEndTargetAction(target, saltpeter.Launched, saltpeter.Unreachable, now, fmt.Sprintf(
			"%s did not respond: no answer to ping within %s, no sign of any kind for %s",
			target.machine.name, settings.PingTimeout, settings.SilenceToPing+settings.PingTimeout))
	}
}

// newEndTargetAction returns an action that ends a target by moving it to a final state.
func newEndTargetAction(
	target *watchedTarget, from, to saltpeter.TargetState, now time.Duration, text string,
) silentTargetAction {
	return silentTargetAction{
		nextCheck: now + outcomeRetryDelay,
		end:       &saltpeter.TargetEnd{Target: target.ref.Target, From: from, State: to, Text: text},
	}
}

// notStartedReason explains to the user why a target did not start within the start window, and what to check.
func notStartedReason(target *watchedTarget, settings *saltpeter.Settings) string {
	name := target.machine.name
	ping := &target.machine.ping
	switch {
	case target.reported:
		return fmt.Sprintf("sp_wrapper on %s reported but did not start the command within %s",
			name, settings.StartWindow)
	case target.publishFailure != "":
		return "launch failed: " + target.publishFailure
	case ping.answered && ping.startedAt >= target.reachedAt:
		return fmt.Sprintf(
			"%s answered ping but sp_wrapper did not report within %s: check that it is installed there, "+
				"can reach a node's wrapper port and was not rejected; run %s",
			name, settings.StartWindow, plain.SpctlCommand("doctor", name))
	default:
		return fmt.Sprintf("sp_wrapper on %s did not report within %s of the launch", name, settings.StartWindow)
	}
}
