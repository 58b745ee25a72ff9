package scheduler

import (
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
)

// These types hold what the silenceTracker knows about targets, machines and batches. The tracker's lock guards them.
// All times are activeTimeClock readings.

// never is a sentinel time that means that an event has not happened.
const never = time.Duration(-1)

// launchWait says what a target's launch waits for on the leader. That time doesn't count as silence.
type launchWait uint8

const (
	notWaiting launchWait = iota
	awaitsStandbyTurn
	awaitsSaltTurn
	awaitsRuling // only a ruling ends this wait; see disputes.go
)

// watchedTarget holds the liveness information for one launched target (a machine in a job run).
type watchedTarget struct {
	ref     model.TargetRef
	machine *watchedMachine
	batch   *watchedLaunchBatch
	// lastContact is the time of the wrapper's last sign of life, or the time when watching began.
	lastContact time.Duration
	// splayEnd is the time when the wrapper's start delay ends, if the job staggers its starts (splay).
	splayEnd time.Duration
	// wait is what the launch has waited for since waitingSince. queueTime is how long it has waited before.
	wait         launchWait
	waitingSince time.Duration
	queueTime    time.Duration
	// isPublished is true once the launch was given to the launcher, which then has its own repeats.
	isPublished bool
	// hasTriedStandby is true once a standby wrapper was requested in place of that.
	hasTriedStandby bool
	// declines counts how often the minion has declined the launch, because its own data doesn't match.
	declines int
	// isRechecked is true once the wrapper's request to start has led to a new ruling.
	isRechecked bool
	// lastRuling has allowed the start. It is zero unless the machine was a suspect.
	lastRuling targeting.Ruling
	// firstRequestAt is when the wrapper first asked to start without having a place in the launch window, or 0.
	firstRequestAt time.Duration
	// wrapperSeen is true once the wrapper has made contact.
	wrapperSeen bool
	// isConfirmedRunning is true once the wrapper, or else Salt, has confirmed to this leader that the command runs.
	isConfirmedRunning bool
	// failReason explains why the machine started no wrapper. It is empty if no such failure is known.
	failReason string
	// failState is the state in which to end the target if failReason is set.
	failState model.TargetState
	// admittedAt is the time when the launch began to count toward the machine's limit of pending launches, or never.
	admittedAt time.Duration
	// reachedAt is the time when the launch first reached the machine, or never.
	reachedAt time.Duration
	// publishFailure explains why the last attempt to send the launch did not reach the machine. It is empty once an
	// attempt has succeeded.
	publishFailure string
	// nextCheck is the time when the target is next checked for silence.
	nextCheck time.Duration
	// heapIndex is the target's position in the tracker's heap, which is ordered by nextCheck.
	heapIndex int
}

func (w *watchedTarget) less(other *watchedTarget) bool { return w.nextCheck < other.nextCheck }

func (w *watchedTarget) heapIndexPtr() *int { return &w.heapIndex }

// isUnreached reports whether neither the launcher nor a wrapper has reached the machine with this launch.
func (w *watchedTarget) isUnreached() bool { return w.reachedAt == never && !w.wrapperSeen }

func (w *watchedTarget) describePublishFailure() string { return "launch failed: " + w.publishFailure }

func (w *watchedTarget) addTo(part *model.Launch) {
	part.Machines = append(part.Machines, w.machine.name)
	part.Targets = append(part.Targets, w.ref.Target)
}

func (w *watchedTarget) setWait(wait launchWait, now time.Duration) {
	if w.wait != notWaiting {
		w.queueTime += now - w.waitingSince
	}
	w.wait = wait
	w.waitingSince = now
}

// recordContact records a sign of life for the target and its machine. It does nothing if w is nil, which stands for a
// target that is not watched.
func (w *watchedTarget) recordContact(now time.Duration) {
	if w == nil {
		return
	}
	w.lastContact = max(w.lastContact, now)
	w.wrapperSeen = true
	if w.wait != awaitsRuling {
		w.wait = notWaiting
	}
	w.machine.lastContact = max(w.machine.lastContact, now)
}

// watchedMachine holds the liveness information for one machine, across all runs.
type watchedMachine struct {
	name        string
	lastContact time.Duration    // last sign of life of any kind, or never
	targets     []*watchedTarget // watched targets on this machine
	ping        lastPingState
	// unansweredPingAt is when the last ping began that certainly got no answer, or 0. With a frequent job, the next
	// ping is always under way.
	unansweredPingAt time.Duration

	lastLaunch    model.LaunchID // launch of the wrapper that connected most recently
	lastConnect   time.Duration  // when a wrapper last connected, or never
	connectedUpTo time.Duration  // latest admittedAt of any target whose wrapper connected, or never
}

// lastPingState describes the most recent ping of a machine.
type lastPingState struct {
	running    bool
	startedAt  time.Duration // never if the machine has not been pinged
	endedAt    time.Duration
	conclusive bool // whether the ping worked, so that a missing response is meaningful
	answered   bool
}

// watchedLaunchBatch is a group of machines that were launched together and are being watched for silence.
type watchedLaunchBatch struct {
	launch      model.LaunchID
	startedAt   time.Duration // when this leader began to send the launch, or took it over
	lastConnect time.Duration // when one of its wrappers last connected, or 0
	wrapperless bool          // whether the command runs without a wrapper
	reconnected bool          // whether the batch represents a single target that reconnected after it was assumed lost
	targets     []*watchedTarget
	publisher   *launchPublisher // nil if this leader is not sending the launch
}
