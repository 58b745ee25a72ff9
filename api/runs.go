package api

import (
	"github.com/syscollective/saltpeter"
)

// Run is one execution of a job.
type Run struct {
	ID         string            `json:"id"`
	Num        uint64            `json:"num"`
	Job        string            `json:"job"`
	Group      string            `json:"group"`
	State      string            `json:"state"`
	Scheduled  Time              `json:"scheduled"` // the tick; null for a start by hand
	Claimed    Time              `json:"claimed"`
	Started    Time              `json:"started"` // first launch
	Ended      Time              `json:"ended"`
	Parameters map[string]string `json:"parameters,omitempty"`
	Command    string            `json:"command,omitempty"` // of spctl exec: its beginning
	Cause      string            `json:"cause"`             // "tick", "misfire", "manual", "rerun", "retry", "after", "exec"
	Actor      string            `json:"actor"`
	Origin     string            `json:"origin"`
	Note       string            `json:"note"`
	Parent     string            `json:"parent,omitempty"`
	Retry      *Attempt          `json:"retry,omitempty"` // the other runs of the same start, where the job is tried again
	Key        string            `json:"idempotency_key,omitempty"`
	Subset     []string          `json:"subset,omitempty"` // machines that a start by hand was restricted to
	Counts     map[string]int    `json:"counts"`           // targets by state, with "total", "counted" (those that decide) and "ignored" (unreachable ones that don't)
	Text       string            `json:"text,omitempty"`   // why it ended without targets, or how where not all had to be ok
	KilledBy   string            `json:"killed_by,omitempty"`
	Killed     Time              `json:"killed"`
	Back       int               `json:"back,omitempty"` // machines whose command was taken for lost and still runs
	Digest     string            `json:"digest"`         // of the definition that it executes
	Term       uint64            `json:"term"`
	// OutputDropped reports that its output is gone: it was deleted to make room, unless OutputNotRestored is set.
	OutputDropped bool `json:"output_dropped,omitempty"`
	// OutputNotRestored reports that the run came from a backup that lacked its output.
	OutputNotRestored bool `json:"output_not_restored,omitempty"`
	// Machine is one machine's own result, in a list that is filtered by that machine alone.
	Machine *Machine `json:"machine,omitempty"`
}

// Attempt tells how a run belongs to others of the same start: the last of them decides.
type Attempt struct {
	Number  int    `json:"number"`            // 0 is the first run, 1 the first retry
	First   string `json:"first"`             // the first run
	At      Time   `json:"at"`                // when the machines that failed are tried again; null if they are not, or have been
	Next    string `json:"next,omitempty"`    // the run that tried them again
	Dropped string `json:"dropped,omitempty"` // why none did
}

// TriedAgain reports whether another run decides in this one's place, or will.
func (r *Run) TriedAgain() bool { return r.Retry != nil && (r.Retry.At != 0 || r.Retry.Next != "") }

// Final reports whether the run is finished.
func (r *Run) Final() bool {
	s, ok := saltpeter.ParseRunState(r.State)
	return ok && s.Final()
}

// Killed is the answer to a kill.
type Killed struct {
	Run    string `json:"run"`
	Killed int    `json:"killed"` // machines that were marked
}

// RunWords gives the states of runs as the API writes them.
func RunWords() (words []string) {
	for s := saltpeter.RunClaimed; s <= saltpeter.RunNoTargets; s++ {
		words = append(words, s.String())
	}
	return words
}

// MachineWords gives the states of a run's machines as the API writes them.
func MachineWords() (words []string) {
	for _, s := range saltpeter.TargetStates() {
		words = append(words, s.String())
	}
	return words
}

// CauseWords gives the causes of runs.
func CauseWords() []string {
	return []string{saltpeter.CauseTick, saltpeter.CauseMisfire, saltpeter.CauseManual, saltpeter.CauseRerun, saltpeter.CauseRetry, saltpeter.CauseAfter, saltpeter.CauseExec}
}
