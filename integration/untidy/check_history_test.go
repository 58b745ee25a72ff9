package untidy

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// instant is the time since the simulation began. Each log entry has its own instant, so instants also define the
// order.
type instant = time.Duration

const never instant = math.MaxInt64 / 2

// period includes both of its ends.
type period struct{ from, to instant }

func (p period) contains(t instant) bool { return p.from <= t && t <= p.to }

func (p period) overlaps(other period) bool { return p.from <= other.to && other.from <= p.to }

// history is everything that the checker knows.
type history struct {
	jobs     []*jobHistory
	outages  []period  // there was no leader
	restores []instant // the cluster was restored or recovered
	windows  []*window
	// checkedFrom is when the rules under test became active.
	checkedFrom instant
	end         instant
}

// window is maintenance or a pause. With neither a job nor a machine, it covers everything.
type window struct {
	period
	job, machine string
	isPause      bool
}

type jobHistory struct {
	name     string
	versions []jobKeys // oldest first
	starts   []*start  // oldest first
	missed   []instant // when a scheduled start was found to have had no leader
	ticks    []tick
	marks    []*period
	actions  []instant // when an operator did anything to the job
	messages []message // oldest first
	answers  []answer
	// work returns how long a command takes. If it is nil, the time is short and launches can fail. The
	// checker doesn't use it.
	work func() time.Duration
}

// jobKeys is a job as an operator wrote it.
type jobKeys struct {
	since     instant
	isRemoved bool

	every                      time.Duration // 0 if the job has no schedule
	targets, channels          []string
	numberOfTargets, batchSize int
	stopAfterFailures          int
	successPercent             int
	unreachablePercent         int
	retries, notifyAfter       int
	retryDelay                 time.Duration
	retriesLost, hasParameters bool
	catchUp, finishWithin      time.Duration
	timeout                    time.Duration
	overlap                    string // a value of the key overlap, or "allow"
	after, afterFailure        string
}

// tick is a scheduled start. Its start is nil if it was skipped.
type tick struct {
	at    instant
	start *start
	// lostCommand is set if the start was skipped, and the job had nothing in progress but a lost command.
	lostCommand *period
}

// start is a first run with its retries.
type start struct {
	index         int    // position among the job's starts
	cause         string // "tick", "manual", "rerun", "after" or "catch-up"
	afterRun      string // the value of SP_AFTER
	named         []string
	hasParameters bool
	hasOlderRules bool
	due           instant
	attempts      []*attempt
}

// attempt is one run.
type attempt struct {
	id           string
	keys         jobKeys
	began, ended instant
	matchedAt    instant  // when Salt named the machines
	matched      []string // all machines that Salt named
	killedAt     instant  // when an operator killed the whole run
	wasCutShort  bool     // a kill or a timeout has ended one of its commands
	commands     map[string]*period
	results      []result // oldest first; a lost machine can have two
}

func (a *attempt) hasOutcome(o outcome) bool {
	return slices.ContainsFunc(a.results, func(r result) bool { return r.outcome == o })
}

// wholeJob replaces a machine's name if a run failed before it had machines.
const wholeJob = "*"

type result struct {
	at      instant
	machine string
	outcome outcome
}

type outcome string

const (
	succeeded     outcome = "ok"
	failed        outcome = "failed" // includes timeouts, reboots, and commands that were killed on single machines
	off           outcome = "off"
	lost          outcome = "lost"
	notStarted    outcome = "not started"
	spared        outcome = "spared"  // the run was canceled before it got to the machine
	stopped       outcome = "stopped" // by a kill of the whole run
	interrupted   outcome = "interrupted by a restore"
	busy          outcome = "busy"
	inMaintenance outcome = "in maintenance"
	notTargeted   outcome = "not targeted"
)

func (o outcome) isFailure() bool {
	return slices.Contains([]outcome{failed, off, lost, notStarted, spared}, o)
}

// isSkip reports whether the run left the machine out.
// docs/states.md: "A machine counts as neither ok nor failed if its state is maintenance, overlap or unmatched."
func (o outcome) isSkip() bool { return o == busy || o == inMaintenance || o == notTargeted }

// message is one entry of "changes" in the body that a webhook received.
type message struct {
	at      instant
	channel string

	Job        string   `json:"job"`
	Run        string   `json:"run"`
	Kind       string   `json:"kind"`
	Title      string   `json:"title"`
	Reason     string   `json:"reason"`
	NotStarted int      `json:"not_started"`
	Over       bool     `json:"over"`
	Update     bool     `json:"update"`
	Unsteady   bool     `json:"unsteady"`
	FailedOn   []string `json:"failed_on"`
	EndedOn    []string `json:"ended_on"`
}

func (s *start) first() *attempt { return s.attempts[0] }

func (s *start) last() *attempt { return s.attempts[len(s.attempts)-1] }

func (s *start) String() string { return s.first().id }

// isFull reports whether the start was for all of the job's machines.
func (s *start) isFull() bool { return len(s.named) == 0 && s.cause != "catch-up" }

// needsDefaults reports whether only a start with the default parameters repairs this one.
func (s *start) needsDefaults() bool {
	return !s.hasParameters && s.cause != "manual" && s.cause != "rerun"
}

// mayBeFull also accepts a rerun on as many machines as the job needs. Older rules accept any start on that many.
// docs/concepts.md: "A full start runs the job on all of its machines. spctl start backup -m db-1 is not a full start."
func (s *start) mayBeFull() bool {
	keys := &s.first().keys
	if keys.numberOfTargets > 0 && len(s.named) >= keys.numberOfTargets && (s.cause != "manual" || s.hasOlderRules) {
		return true
	}
	isLeftOut := func(machine string) bool { return !slices.Contains(s.named, machine) }
	return s.isFull() || (s.cause != "catch-up" && !slices.ContainsFunc(keys.targets, isLeftOut))
}

// wasKilledBy reports whether an operator killed a whole run of the start at or before t.
func (s *start) wasKilledBy(t instant) bool {
	return slices.ContainsFunc(s.attempts, func(a *attempt) bool { return a.killedAt <= t })
}

// hasLateResultBy reports whether a lost machine had delivered its result by t.
func (s *start) hasLateResultBy(t instant) bool {
	for a, r := range s.results {
		if r.at > a.ended && r.at <= t {
			return true
		}
	}
	return false
}

func (s *start) skippedBusyMachine() bool { return s.first().hasOutcome(busy) }

func (s *start) isRunningAt(t instant) bool {
	return slices.ContainsFunc(s.attempts, func(a *attempt) bool { return a.began <= t && t < a.ended })
}

// results yields the results of all attempts, oldest attempt first.
func (s *start) results(yield func(*attempt, result) bool) {
	for _, a := range s.attempts {
		for _, r := range a.results {
			if !yield(a, r) {
				return
			}
		}
	}
}

func (j *jobHistory) keysAt(t instant) *jobKeys {
	for i := len(j.versions) - 1; i > 0; i-- {
		if j.versions[i].since <= t {
			return &j.versions[i]
		}
	}
	return &j.versions[0]
}

// anyKeys reports whether a version of the job that was active during p meets the condition.
func (j *jobHistory) anyKeys(p period, condition func(*jobKeys) bool) bool {
	for i := range j.versions {
		if p.contains(j.versions[i].since) && condition(&j.versions[i]) {
			return true
		}
	}
	return condition(j.keysAt(p.from))
}

func (j *jobHistory) wasRemovedDuring(p period) bool {
	return j.anyKeys(p, func(keys *jobKeys) bool { return keys.isRemoved })
}

// grace is how long a leader may take to act on something.
const grace = time.Minute

// deadline returns the time by which a leader has had the chance to act on something that became due at t.
func (h *history) deadline(t instant) instant {
	for _, outage := range h.outages {
		if outage.overlaps(period{t, t + grace}) {
			t = outage.to
		}
	}
	return t + grace
}

func formatInstant(t instant) string {
	return fmt.Sprintf("%02d:%02d:%06.3f", int(t.Hours()), int(t.Minutes())%60, (t % time.Minute).Seconds())
}
