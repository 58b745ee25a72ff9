package fsm

import (
	"fmt"
	"hash/crc32"
	"math"

	"github.com/syscollective/saltpeter/internal/model"
)

// After a restore from a backup, or a recovery from a lost majority, the state may be out of date. Jobs may have run
// that the state doesn't know about. The cluster then begins a new epoch: it abandons all work in progress, and puts
// every job under maintenance until a user has checked the situation.

// epochRunNumberGap is added to the run counter after a restore or recovery. The newest runs may have been lost, but
// wrappers may still refer to them by number. The gap keeps new runs from reusing those numbers.
const epochRunNumberGap = 1 << 32

// apply abandons all work in progress after a restore or a recovery. Each restore or recovery has a new, higher epoch
// number. The command does nothing if the cluster has already reached c.Epoch.
func (c *BeginEpoch) apply(a *applier) any {
	s := a.s
	if c.Epoch <= s.Epoch {
		return Done{}
	}
	a.branchHistory(s.lineage())
	s.Epoch = c.Epoch
	a.resetAfterRestoreOrRecovery(c.Reason)
	return Done{}
}

// Lineage returns the ID of the cluster in which this state's history began, and an ID of the branch that the last
// restore or recovery has made. By these, machines recognize two clusters that continue the same history. The epoch
// can't do that, because two recoveries of one cluster both add one to it.
func (v *View) Lineage() (origin string, historyID uint16) { return v.s.lineage() }

func (s *state) lineage() (origin string, historyID uint16) {
	if s.Origin == "" {
		return s.ClusterID, uint16(s.Epoch)
	}
	return s.Origin, s.HistoryID
}

// branchHistory makes the state a new branch of the given history. Wrappers store only 16 bits of its ID. It always
// differs from its parent's, and equals that of another branch once in 65,535 times.
func (a *applier) branchHistory(origin string, parentID uint16) {
	if a.s.distinguishesHistories() {
		hash := crc32.ChecksumIEEE(fmt.Append(nil, a.env.Millis, a.env.Origin, a.s.ClusterID))
		a.s.Origin = origin
		a.s.HistoryID = parentID + 1 + uint16(hash%math.MaxUint16)
	}
}

// resetAfterRestoreOrRecovery abandons all work in progress, and returns the number of targets that were still
// unfinished. It also opens a maintenance window for all jobs, with the given reason.
func (a *applier) resetAfterRestoreOrRecovery(reason string) (ended int) {
	s := a.s
	s.LastRun += epochRunNumberGap
	if s.usesStarts() {
		a.abandonStarts()
	}

	// End the unfinished runs, and cancel every start that is still pending.
	var nums []uint64
	s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		nums = append(nums, num)
		return true
	})
	a.changingEpoch = true // keeps the ended runs from triggering alerts, retries and dependent jobs
	for _, num := range nums {
		ended += a.endRunInterruptedByRestore(s.mutableRun(num))
	}
	a.cancelAllRetries(restoredText)
	a.cancelPlannedStartsAfterRestore()
	s.endAllCatchUps("the cluster was restored or recovered")
	a.changingEpoch = false

	// Start nothing for past scheduled times, and nothing new until the maintenance is lifted.
	a.advanceSchedulesToNow()
	stop := model.Window{Scope: model.ScopeAll, FromMillis: a.env.Millis, Actor: a.env.Actor, Reason: reason}
	if s.windowsHaveOwners() {
		stop.Owner = model.ClusterOwner
	}
	s.setWindow(stop)

	a.changed.NeedsReplan = true
	a.changed.NewEpoch = true
	a.emitEvent(model.Event{Type: model.EventEpochBegun, Actor: a.env.Actor, Text: reason})
	return ended
}

// endRunInterruptedByRestore finishes a run that a restore or recovery interrupted. It marks the run's unfinished
// targets as lost, and returns how many there were.
func (a *applier) endRunInterruptedByRestore(r *run) (ended int) {
	for i := range r.numTargets() {
		if !r.targetAt(i).State.Final() {
			a.endTarget(r, i, targetResult{
				state: model.Lost, reason: model.ReasonRestored, text: restoredText, assumed: true,
			})
			ended++
		}
	}

	// A run in state RunClaimed has no targets yet, so it fails as a whole.
	if r.State == model.RunClaimed {
		a.s.setRunEndReason(r, model.ReasonRestored, restoredText)
		a.finishRun(r, model.RunLaunchFailed)
	}
	a.finishRunIfDone(r)
	return ended
}

// advanceSchedulesToNow advances every job's schedule to the current time. After a restore, this keeps jobs from
// running for scheduled times in the past.
func (a *applier) advanceSchedulesToNow() {
	var names []string
	a.s.jobs.Scan(func(name string, j *job) bool {
		// HighWaterMark is the newest scheduled time that was handled, and Tick is now. Both are in Unix seconds.
		if j.HighWaterMark < a.env.Tick() {
			names = append(names, name)
		}
		return true
	})
	for _, name := range names {
		a.s.mutableJob(name).restartScheduleAt(a.env.Tick())
	}
}
