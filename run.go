package saltpeter

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// RunState is the state of a run.
type RunState uint8

// The states of a run. The numbers are in snapshots and log entries: append only.
const (
	RunClaimed      RunState = iota // claimed; its targets are not known yet
	RunRunning                      // targets are known, not all have an outcome
	RunOK                           // as many counted targets are ok as the job asks for: all, if it says nothing
	RunFailed                       // fewer are
	RunKilled                       // killed by a person
	RunLaunchFailed                 // the launcher could not say what the targets are
	RunNoTargets                    // nothing matched, or everything that did is under maintenance
)

var runStates = [...]string{
	RunClaimed: "claimed", RunRunning: "running", RunOK: "ok", RunFailed: "failed", RunKilled: "killed",
	RunLaunchFailed: "launch-failed", RunNoTargets: "no-targets",
}

// String gives the word for people, the API and the documents.
func (s RunState) String() string {
	if int(s) < len(runStates) {
		return runStates[s]
	}
	return fmt.Sprintf("state %d", uint8(s))
}

// ParseRunState is the inverse of String.
func ParseRunState(word string) (RunState, bool) {
	for i, w := range runStates {
		if w == word {
			return RunState(i), true
		}
	}
	return 0, false
}

// Heartbeat gives how often the run's wrappers send one.
func (r *Run) Heartbeat() time.Duration { return time.Duration(r.HeartbeatMillis) * time.Millisecond }

// LostAfter gives the shortest silence after which a wrapper of the run is taken for lost.
func (r *Run) LostAfter() time.Duration { return time.Duration(r.LostAfterMillis) * time.Millisecond }

// Final reports whether the run is finished.
func (s RunState) Final() bool { return s >= RunOK }

// Counts counts a run's targets by state; index it with a TargetState.
type Counts [Unmatched + 1]uint32

// Total counts all targets.
func (c *Counts) Total() int {
	var n uint32
	for _, v := range c {
		n += v
	}
	return int(n)
}

// Unfinished counts the targets without an outcome.
func (c *Counts) Unfinished() int { return int(c[Waiting] + c[Launched] + c[Granted] + c[Started]) }

// LeftOut counts the targets that took no part.
func (c *Counts) LeftOut() int { return int(c[InMaintenance] + c[Overlapping] + c[Unmatched]) }

// Counted counts the targets that decide about success: all with an outcome but those that were left out.
func (c *Counts) Counted() int { return c.Total() - c.Unfinished() - c.LeftOut() }

// NotAllOK reports whether a target that counts has an outcome other than ok.
func (c *Counts) NotAllOK() bool { return c.Counted() > int(c[OK]) }

// Run is one execution of a job. Snapshots have it under these numbers (fsm has more of the series).
type Run struct {
	Num    uint64   `cbor:"1,keyasint"` // the run's number in the cluster; never reused
	ID     string   `cbor:"2,keyasint"` // "<job>_<unix seconds>", unique
	Job    string   `cbor:"3,keyasint"`
	Group  string   `cbor:"4,keyasint,omitempty"`
	Digest Digest   `cbor:"5,keyasint"` // of the definition that this run executes, whatever the configuration says later
	State  RunState `cbor:"6,keyasint,omitempty"`

	// Tick is the second at which the job was due; 0 for a manual start.
	Tick int64 `cbor:"7,keyasint,omitempty"`
	// Key, Note and Machines belong to a manual start: its idempotency key, what the person wrote, and the subset of
	// machines (empty = all that the job matches).
	Key      string   `cbor:"8,keyasint,omitempty"`
	Note     string   `cbor:"9,keyasint,omitempty"`
	Machines []string `cbor:"10,keyasint,omitempty"`
	Actor    string   `cbor:"11,keyasint,omitempty"` // who: "schedule", or a person
	Origin   string   `cbor:"12,keyasint,omitempty"` // from where: node, socket, address
	Parent   string   `cbor:"13,keyasint,omitempty"` // the run that this one repeats or comes after, if any
	Cause    string   `cbor:"14,keyasint,omitempty"` // "tick", "misfire", "manual", "rerun", "retry", "after", "exec"
	Followed bool     `cbor:"38,keyasint,omitempty"` // the jobs that come after this one were started for it; since Rules3 also where there are none
	// Parameters are what a manual start has set; retries keep them.
	Parameters map[string]string `cbor:"40,keyasint,omitempty"`
	// Command is the beginning of the command that a person gave (spctl exec). That of a job is in its definition.
	Command string `cbor:"43,keyasint,omitempty"`
	// OutputDropped reports that its output is gone: it was deleted to make room, unless OutputNotRestored is set.
	// A machine that was assumed lost may have sent more since.
	OutputDropped bool `cbor:"44,keyasint,omitempty"`
	// OutputNotRestored reports that the run came from a backup that lacked its output; since Rules5.
	OutputNotRestored bool `cbor:"51,keyasint,omitempty"`
	// After is set on a retry or rerun of a run that was started after another job's run, and names that run.
	After string `cbor:"48,keyasint,omitempty"`
	// Splay is set on an unfinished run whose machines are launched only after their splay delay.
	Splay *SplayProgress `cbor:"49,keyasint,omitempty"`
	// Attempt tells of the other runs of the same start; nil where there is none, and none will be.
	Attempt *Attempt `cbor:"36,keyasint,omitempty"`

	// HeartbeatMillis and LostAfterMillis are the settings under which it was claimed. Its wrappers keep that heartbeat whatever the
	// settings say later, so none of them is lost before that time.
	HeartbeatMillis int64 `cbor:"33,keyasint,omitempty"`
	LostAfterMillis int64 `cbor:"34,keyasint,omitempty"`

	ClaimedMillis int64      `cbor:"15,keyasint,omitempty"`
	StartedMillis int64      `cbor:"16,keyasint,omitempty"` // the first target's launch; 0 = not yet
	EndedMillis   int64      `cbor:"17,keyasint,omitempty"`
	Term          uint64     `cbor:"18,keyasint,omitempty"`
	Counts        Counts     `cbor:"-"`
	Batches       []RunBatch `cbor:"19,keyasint,omitempty"`
	Ignored       int        `cbor:"35,keyasint,omitempty"` // unreachable machines that don't count, as the job has it; known at its end
	Text          string     `cbor:"20,keyasint,omitempty"` // why it ended without targets, or as it did where not all had to be ok
	KilledBy      string     `cbor:"21,keyasint,omitempty"` // empty = not killed
	KilledMillis  int64      `cbor:"22,keyasint,omitempty"`
	// Backs counts the targets whose winner came back after an assumed outcome: while > 0 the run counts for overlap.
	Backs int `cbor:"23,keyasint,omitempty"`
}

// StartedAfter returns the other job's run that this one, or the run that it repeats, was started after.
func (r *Run) StartedAfter() string {
	if r.Cause == CauseAfter {
		return r.Parent
	}
	return r.After
}

// Variables returns the environment variables that a run adds to those of its job: its parameters and SP_AFTER.
func (r *Run) Variables() map[string]string {
	after := r.StartedAfter()
	if after == "" && r.Cause != CauseAfter {
		return r.Parameters
	}
	variables := make(map[string]string)
	maps.Copy(variables, r.Parameters)
	variables["SP_AFTER"] = after
	return variables
}

// RunBatch is one launched batch.
type RunBatch struct {
	_       struct{} `cbor:",toarray"`
	Launch  LaunchID
	Millis  int64
	Targets []uint32 // positions in the run's drawn order; finished runs may lack them
}

// RunFilter chooses among runs. What is zero lets all pass.
type RunFilter struct {
	Before                   uint64 // only lower numbers
	Lowest                   uint64 // only this number and higher ones
	Job, Machine             string
	SinceMillis, UntilMillis int64 // claimed from then on, and before then
	State                    func(RunState) bool
	Jobs                     func(name string) bool
	Group                    string
	Causes                   []string
	Person                   string // started or killed it
	NotAllOK                 bool   // a machine that took part has an outcome other than ok
	Killed                   bool   // somebody killed it, whatever its state is
	OutputDropped            bool   // its output is gone
}

// KilledByNextStart begins KilledBy of a run that no person killed: the job's next start replaced it.
const KilledByNextStart = "the next start, "

// Passes reports whether a run passes, whatever its machines are.
func (f *RunFilter) Passes(r *Run) bool {
	return (f.Before == 0 || r.Num < f.Before) && f.PassesJob(r.Job, r.Group) && f.PassesCause(r.Cause) && (f.State == nil || f.State(r.State)) &&
		r.ClaimedMillis >= f.SinceMillis && (f.UntilMillis == 0 || r.ClaimedMillis < f.UntilMillis) &&
		(f.Person == "" || r.Actor == f.Person || r.KilledBy == f.Person) && (!f.NotAllOK || r.Counts.NotAllOK()) &&
		r.Num >= f.Lowest && (!f.Killed || r.KilledBy != "") && (!f.OutputDropped || r.OutputDropped)
}

// PassesJob reports whether runs of a job may pass.
func (f *RunFilter) PassesJob(job, group string) bool {
	return (f.Job == "" || job == f.Job) && (f.Group == "" || group == f.Group) && (f.Jobs == nil || f.Jobs(job))
}

// PassesCause reports whether runs with a cause may pass.
func (f *RunFilter) PassesCause(cause string) bool {
	return len(f.Causes) == 0 || slices.Contains(f.Causes, cause)
}

// SkipReason says why a tick has no run.
type SkipReason uint8

// The reasons. The numbers are in snapshots and log entries: append only.
const (
	SkipMaintenance SkipReason = iota + 1
	SkipOverlap
	SkipPaused
	SkipMissed     // older than misfire_grace when it could be decided
	SkipNoLauncher // nothing is set up that could start wrappers
	SkipShadow     // another scheduler makes the start, and this cluster only notes it
	SkipChanged    // while all nodes were down the job was deleted, or got other times
)

var skipReasons = [...]string{
	SkipMaintenance: "maintenance", SkipOverlap: "overlap", SkipPaused: "paused", SkipMissed: "missed", SkipNoLauncher: "no-launcher",
	SkipShadow: "shadow", SkipChanged: "changed",
}

// String gives the word for people, the API and the documents.
func (r SkipReason) String() string {
	if r > 0 && int(r) < len(skipReasons) {
		return skipReasons[r]
	}
	return fmt.Sprintf("reason %d", uint8(r))
}

// Skip is a series of ticks of one job, in a row, that had no run for one reason.
type Skip struct {
	_      struct{} `cbor:",toarray"`
	Reason SkipReason
	First  int64 // tick
	Last   int64 // tick
	Count  uint64
	Detail string // the run in the way, perhaps with a machine on which it goes on; the window, who is paused
}

// Blocker gives the run that was in the way, of a skip for SkipOverlap.
func (s *Skip) Blocker() string {
	run, _, _ := strings.Cut(s.Detail, " goes on")
	if i := strings.LastIndex(run, " on "); i >= 0 {
		run = run[:i]
	}
	return run
}

// Retry says how often a job is tried again by itself where a run of it failed. The zero value means never.
type Retry struct {
	Times int           `json:"times,omitempty"`
	Delay time.Duration `json:"delay,omitempty"` // after the end of the run that failed
	Lost  bool          `json:"lost,omitempty"`  // also where an outcome is only assumed: the command may run twice there
}

// Attempt tells how a run belongs to others of the same start: one that failed may be followed by another, on the machines on which it
// failed. The last one decides about the start.
type Attempt struct {
	Number int    `cbor:"1,keyasint,omitempty"` // 0 is the first run, 1 the first retry
	First  string `cbor:"2,keyasint,omitempty"` // the first run
	Whole  bool   `cbor:"3,keyasint,omitempty"` // the first run was for all machines that the job matches
	// Before counts the machines of earlier attempts that are not tried again, by the outcome that they have from there.
	Before      Counts `cbor:"4,keyasint,omitzero"`
	RetryMillis int64  `cbor:"5,keyasint,omitempty"` // when the machines that failed are tried again; 0 = they are not, or have been
	Next        string `cbor:"6,keyasint,omitempty"` // the run that tried them again
	Dropped     string `cbor:"7,keyasint,omitempty"` // why none did
	// Instead names the machines in whose place this attempt runs on others: with number_of_targets it picks again.
	Instead []string `cbor:"8,keyasint,omitempty"`
}

// TriedAgain reports whether another run decides in this one's place, or will.
func (r *Run) TriedAgain() bool {
	return r.Attempt != nil && (r.Attempt.RetryMillis != 0 || r.Attempt.Next != "")
}

// Tally counts the machines of a run together with those that earlier attempts have settled.
func (r *Run) Tally() Counts {
	c := r.Counts
	if r.Attempt != nil {
		for state, n := range r.Attempt.Before {
			c[state] += n
		}
	}
	return c
}
