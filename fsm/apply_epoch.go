package fsm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/backup"
	"github.com/syscollective/saltpeter/internal/outlog"
	"github.com/tidwall/btree"
)

// epochRunNumberGap is added to the run counter after a restore or recovery. The newest runs may have been lost, but
// wrappers may still refer to them by number. The gap keeps new runs from reusing those numbers.
const epochRunNumberGap = 1 << 32

func (c *BeginEpoch) apply(a *applier) any {
	s := a.s
	if c.Epoch <= s.Epoch {
		return Done{}
	}
	s.Epoch = c.Epoch
	a.resetAfterRestoreOrRecovery(c.Reason)
	return Done{}
}

// resetAfterRestoreOrRecovery abandons all work in progress after a restore or recovery. The state may be out of date,
// so what has run in the meantime is unknown. It:
//
//   - ends unfinished runs
//   - cancels retries, planned manual starts and pending catch-up runs
//   - marks all past scheduled times as handled
//   - puts all jobs under maintenance
//
// It returns the number of targets that it ended.
func (a *applier) resetAfterRestoreOrRecovery(reason string) (ended int) {
	s := a.s
	s.LastRun += epochRunNumberGap
	var nums []uint64
	s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		nums = append(nums, num)
		return true
	})
	a.changingEpoch = true
	for _, num := range nums {
		ended += a.endRunInterruptedByRestore(s.mutableRun(num))
	}
	a.cancelAllRetries(restoredText)
	a.cancelPlannedStartsAfterRestore()
	s.endAllCatchUps("the cluster was restored or recovered")
	a.changingEpoch = false
	a.advanceSchedulesToNow()
	s.setWindow(saltpeter.Window{
		Scope: saltpeter.ScopeAll, FromMillis: a.env.Millis, Actor: a.env.Actor, Reason: reason,
	})
	a.changed.Plan, a.changed.Epoch = true, true
	a.emitEvent(saltpeter.Event{Type: saltpeter.EventEpochBegun, Actor: a.env.Actor, Text: reason})
	return ended
}

// endRunInterruptedByRestore finishes a run that a restore or recovery interrupted. It marks the run's unfinished
// targets as lost, and returns how many there were.
func (a *applier) endRunInterruptedByRestore(r *run) (ended int) {
	for i := range r.numTargets() {
		if !r.targetAt(i).State.Final() {
			a.endTarget(r, i, targetResult{
				state: saltpeter.Lost, reason: saltpeter.ReasonRestored, text: restoredText, assumed: true,
			})
			ended++
		}
	}
	if r.State == saltpeter.RunClaimed {
		a.s.setRunEndReason(r, saltpeter.ReasonRestored, restoredText)
		a.finishRun(r, saltpeter.RunLaunchFailed)
	}
	a.finishRunIfDone(r)
	return ended
}

// advanceSchedulesToNow advances every job's schedule to the current time. After a restore, this keeps jobs from
// running for scheduled times in the past.
func (a *applier) advanceSchedulesToNow() {
	var names []string
	a.s.jobs.Scan(func(name string, j *job) bool {
		if j.HighWaterMark < a.env.Tick() {
			names = append(names, name)
		}
		return true
	})
	for _, name := range names {
		a.s.mutableJob(name).restartScheduleAt(a.env.Tick())
	}
}

// restoredKeyBit is set in the storage key of all output that was restored from a backup. Other output is keyed by run
// number, so the bit prevents collisions.
const restoredKeyBit = 1 << 63

func (c *RestorePart) apply(a *applier) any {
	s, draft := a.s, a.s.restoreDraft
	if c.ID == "" || c.Part < 0 {
		return newRefusal(saltpeter.CodeInvalid, "invalid restore id or part number")
	}
	switch {
	case draft != nil && draft.id == c.ID && c.Part < draft.nextPart, c.ID == s.lastRestore.ID:
		return RestorePartResult{Next: c.Part + 1} // this part was already received, or the restore is complete
	case c.Part == 0 && c.Epoch != 0 && c.Epoch != s.Epoch:
		return newRefusal(saltpeter.CodeConflict, "the cluster was restored or recovered during this restore").
			withHint("check what was restored, then start again")
	case c.Part == 0:
		a.discardPartialRestore()
		draft = &partialRestoreUpload{id: c.ID, outputKeys: new(btree.Map[uint64, uint64])}
	case draft == nil || draft.id != c.ID || c.Part != draft.nextPart:
		return newRefusal(saltpeter.CodeConflict, "another restore began, or a part is missing").withHint("begin again")
	}
	updated := *draft
	updated.nextPart++
	updated.lastPartMillis = a.env.Millis
	switch c.Kind {
	case backup.KindSnapshot:
		updated.stateChunks = append(updated.stateChunks, slices.Clone(c.Data))
	case backup.KindOutput:
		frames, err := backup.DecodeFrames(c.Data)
		if err != nil {
			return newRefusal(saltpeter.CodeInvalid, "part %d can't be read: %v", c.Part, err)
		}
		if !canStoreFrames(frames) {
			return newRefusal(saltpeter.CodeInvalid, "part %d has frames that can't be stored", c.Part)
		}
		a.stageBackupOutput(&updated, frames)
	default:
		return newRefusal(saltpeter.CodeInvalid, "unknown part kind %d", c.Kind)
	}
	s.restoreDraft = &updated
	return RestorePartResult{Next: updated.nextPart}
}

// canStoreFrames reports whether all frames are within the limits of the output store.
func canStoreFrames(frames []backup.Frame) bool {
	return !slices.ContainsFunc(frames, func(f backup.Frame) bool {
		return f.Seq == 0 || f.Seq >= saltpeter.MaxSeq || f.Skipped > saltpeter.MaxSkipped ||
			len(f.Data) > outlog.MaxData
	})
}

// stageBackupOutput writes output from a backup to the output store. It uses new keys, which no run refers to until the
// restore completes.
func (a *applier) stageBackupOutput(draft *partialRestoreUpload, frames []backup.Frame) {
	for i := range frames {
		f := &frames[i]
		key, ok := draft.outputKeys.Get(f.Run)
		if !ok {
			a.s.LastOutputKey++
			key = restoredKeyBit | a.s.LastOutputKey
			draft.outputKeys.Set(f.Run, key)
		}
		frame := outlog.Frame{Seq: f.Seq, Kind: outlog.Data, AtMillis: f.AtMillis, Data: f.Data}
		if f.Skip {
			frame = outlog.Frame{Seq: f.Seq, Kind: outlog.Skip, AtMillis: f.AtMillis, Skipped: f.Skipped}
		}
		a.effects.appendOutput(outlog.Key{Run: key, Target: f.Target}, frame)
	}
}

// discardPartialRestore discards the parts and the output that an unfinished restore has uploaded.
func (a *applier) discardPartialRestore() {
	if a.s.restoreDraft == nil {
		return
	}
	a.s.restoreDraft.outputKeys.Scan(func(_, key uint64) bool {
		a.effects.dropOutput(key)
		return true
	})
	a.s.restoreDraft = nil
}

func (c *Restore) apply(a *applier) any {
	s, draft := a.s, a.s.restoreDraft
	if c.ID != "" && c.ID == s.lastRestore.ID {
		return s.lastRestore.Restored
	}
	if draft == nil || draft.id != c.ID || draft.nextPart != c.Parts {
		return newRefusal(saltpeter.CodeConflict, "another restore began, or parts are missing").withHint("begin again")
	}
	restored, err := readBackupState(draft.stateChunks, s.runs.runPackingConfig, a.effects.reportProgress)
	// Halt, because rejecting a backup that newer nodes accept would make the nodes' states diverge.
	if errors.Is(err, ErrNewer) {
		err = fmt.Errorf("restore a backup: %w", err)
		a.effects.halt(err)
		return err
	}
	if err != nil {
		a.discardPartialRestore()
		return newRefusal(saltpeter.CodeInvalid, "the backup can't be read: %v", err)
	}
	if restored.ClusterID != s.ClusterID && !c.Foreign {
		a.discardPartialRestore()
		return newRefusal(saltpeter.CodeConflict, "the backup is of cluster %s, this is %s",
			restored.ClusterID, s.ClusterID)
	}
	result := Restored{Index: a.changed.Index, Epoch: max(s.Epoch, restored.Epoch) + 1}
	result.LeftOut = a.swapInRestoredState(restored)
	a.delayDeletionAfterRestore()
	s.Epoch = result.Epoch
	result.Ended = a.resetAfterRestoreOrRecovery("restored from a backup")
	s.lastRestore = lastRestoreResult{ID: c.ID, Restored: result}
	return result
}

// swapInRestoredState replaces the current state with one from a backup. It keeps the cluster's ID, nodes and tokens.
// It also keeps the counters, so that no number is reused.
//
// Some output of the restored runs may be in neither the backup nor the output store. missingBytes is the size of that
// output.
func (a *applier) swapInRestoredState(restored *state) (missingBytes uint64) {
	s := a.s
	a.discardPartialOutputPack()
	old := *s
	usedKeys := make(map[uint64]bool) // output keys that the restored state uses
	restored.immutableCopy().runs.Scan(func(r *run) bool {
		a.effects.reportProgress()
		key, hasOutput := old.restoreDraft.outputKeys.Get(r.Num)
		current, _ := old.runs.Get(r.Num)
		if !hasOutput && restored.ClusterID == old.ClusterID && hasSameOutput(r, current) {
			key, hasOutput = current.OutputKey, true
			// The output store has this output in its current form, packed or not.
			if current.PackedBytes != r.PackedBytes {
				restored.setPackedOutputSize(restored.mutableRun(r.Num), current.PackedBytes, current.OutputOverhead)
			}
		}
		if key != r.OutputKey {
			restored.mutableRun(r.Num).OutputKey = key
		}
		if hasOutput {
			usedKeys[cmp.Or(key, r.Num)] = true
		} else if r.outputSize() > 0 {
			incomplete := restored.mutableRun(r.Num)
			missingBytes += restored.markOutputMissing(incomplete)
			if old.rulesActive(CodeRules5) || restored.rulesActive(CodeRules5) {
				incomplete.OutputDropped = true
				incomplete.OutputNotRestored = true
			}
		}
		restored.packSomeFinishedRuns()
		return true
	})
	old.runs.Scan(func(r *run) bool {
		a.effects.reportProgress()
		if !usedKeys[r.outputStoreKey()] && r.hasOutput() {
			a.effects.dropOutput(r.outputStoreKey())
		}
		if !r.State.Final() {
			a.changed.Runs = append(a.changed.Runs, r.Num)
		}
		return true
	})
	old.restoreDraft.outputKeys.Scan(func(_, key uint64) bool {
		if !usedKeys[key] {
			a.effects.dropOutput(key)
		}
		return true
	})
	restored.carryOverJobProgress(&old)
	restored.carryOverPlannedStarts(&old)
	// Use a generation that no existing object has. No view shares the restored state.
	restored.gen = max(old.gen, restored.gen) + 1
	restored.Index = old.Index
	restored.ClusterID = old.ClusterID
	restored.nodes = old.nodes
	restored.FeedNext = old.FeedNext
	restored.LastRun = max(old.LastRun, restored.LastRun)
	restored.LastLaunch = max(old.LastLaunch, restored.LastLaunch)
	restored.LastRetain = old.LastRetain
	restored.RetainCursor = ""
	restored.RetentionClock = old.RetentionClock
	restored.DroppedEarly = old.DroppedEarly
	restored.Readers = old.Readers
	restored.PackDraft = old.PackDraft
	restored.raiseHighestCommandCode(old.HighestCode)
	restored.AlertEvents = old.AlertEvents
	restored.ClusterAlerts = old.ClusterAlerts
	restored.DiskLimit = old.DiskLimit
	// Keep the current tokens, so that a revoked token does not come back.
	restored.tokens = old.tokens
	restored.LaunchKeys = old.LaunchKeys
	restored.LastOutputKey = old.LastOutputKey
	restored.LastLossRound = old.LastLossRound
	restored.restoreDraft = nil
	restored.configDraft = nil
	*s = *restored
	return missingBytes
}

// carryOverJobProgress copies each job's progress from the old state into the restored state s. Progress means the
// position in the schedule (HighWaterMark), the last success and the alert.
//
// A job may have run since the backup was taken. Keeping its position prevents a repeat of those runs, even if the
// clock goes back or a removed job is added again.
//
// s is modified in place, so no View may refer to s yet.
func (s *state) carryOverJobProgress(old *state) {
	old.jobs.Scan(func(name string, oldJob *job) bool {
		j, ok := s.jobs.Get(name)
		if !ok {
			j = &job{Name: name, Group: oldJob.Group, Digest: oldJob.Digest}
			s.jobs.Set(name, j)
			s.markRemovedJobForPruning(j)
		}
		j.HighWaterMark = max(j.HighWaterMark, oldJob.HighWaterMark)
		j.LastSuccessMillis = max(j.LastSuccessMillis, oldJob.LastSuccessMillis)
		// Keep this cluster's alerts, not the backup's, because those are the ones that users received.
		j.Alert = nil
		j.FailureStreak = 0
		if j.Active {
			j.Alert = oldJob.Alert
			j.FailureStreak = oldJob.FailureStreak
		}
		return true
	})
}

// hasSameOutput reports whether backupRun is finished and has the same output as currentRun, its counterpart in the
// current state. If so, the output store already has that output.
func hasSameOutput(backupRun, currentRun *run) bool {
	if currentRun == nil || currentRun.ID != backupRun.ID || !backupRun.State.Final() || backupRun.Backs > 0 ||
		currentRun.numTargets() != backupRun.numTargets() {
		return false
	}
	if backupRun.packed != nil && currentRun.packed != nil &&
		bytes.Equal(backupRun.packed.columns().tail, currentRun.packed.columns().tail) {
		return true
	}
	for i := range backupRun.numTargets() {
		restoredTarget := backupRun.targetAt(i)
		currentTarget := currentRun.targetAt(i)
		if restoredTarget.NextSeq != currentTarget.NextSeq || restoredTarget.StoredBytes != currentTarget.StoredBytes ||
			restoredTarget.TruncatedBytes != currentTarget.TruncatedBytes {
			return false
		}
	}
	return true
}

// hasOutput reports whether r has any output. Output that was discarded by truncation counts too.
func (r *run) hasOutput() bool {
	if r.outputSize() > 0 {
		return true
	}
	if r.packed != nil {
		return r.packed.columns().mask>>colTruncated&1 != 0
	}
	for i := range r.numTargets() {
		if r.targetAt(i).TruncatedBytes > 0 {
			return true
		}
	}
	return false
}
