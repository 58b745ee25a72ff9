package fsm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/backup"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

// A backup is restored through the log, so that all nodes switch to it at the same entry. RestorePart commands upload
// the backup in numbered parts, which are collected in state.restoreDraft. Parts of the backed-up state are kept in
// memory. Parts with command output go straight to the output store, under new keys. A final Restore command then
// replaces the state, and links the restored runs to their output.
//
// Each restore or recovery begins a new epoch of the cluster.

// restoredKeyBit is set in the storage key of all output that was restored from a backup. Other output is keyed by run
// number, so the bit prevents collisions.
const restoredKeyBit = 1 << 63

// apply adds one part of a backup to the upload in progress.
func (c *RestorePart) apply(a *applier) any {
	s := a.s
	if c.ID == "" || c.Part < 0 {
		return newRefusal(model.CodeInvalid, "invalid restore id or part number")
	}

	draft := s.restoreDraft
	isSameUpload := draft != nil && draft.id == c.ID
	alreadyReceived := isSameUpload && c.Part < draft.nextPart
	alreadyRestored := c.ID == s.lastRestore.ID
	if alreadyReceived || alreadyRestored {
		return RestorePartResult{Next: c.Part + 1} // the command is a repeat
	}

	// Part 0 starts a new upload. Any other part must be the next one of the current upload.
	if c.Part == 0 {
		// c.Epoch is the epoch in which the user asked for the restore, or 0 to skip this check.
		if c.Epoch != 0 && c.Epoch != s.Epoch {
			return newRefusal(model.CodeConflict, "the cluster was restored or recovered during this restore").
				withHint("check what was restored, then start again")
		}
		a.discardPartialRestore()
		draft = &partialRestoreUpload{id: c.ID, outputKeys: newOrderedMap[uint64, uint64]()}
	} else if !isSameUpload || c.Part != draft.nextPart {
		return newRefusal(model.CodeConflict, "another restore began, or a part is missing").withHint("begin again")
	}

	updated := *draft // s.restoreDraft is replaced only if the part is accepted
	updated.nextPart++
	updated.lastPartMillis = a.env.Millis
	switch c.Kind {
	case backup.KindSnapshot:
		updated.stateChunks = append(updated.stateChunks, slices.Clone(c.Data))
	case backup.KindOutput:
		frames, err := backup.DecodeFrames(c.Data)
		if err != nil {
			return newRefusal(model.CodeInvalid, "part %d can't be read: %v", c.Part, err)
		}
		if !canStoreFrames(frames) {
			return newRefusal(model.CodeInvalid, "part %d has frames that can't be stored", c.Part)
		}
		a.stageBackupOutput(&updated, frames)
	default:
		return newRefusal(model.CodeInvalid, "unknown part kind %d", c.Kind)
	}
	s.restoreDraft = &updated
	return RestorePartResult{Next: updated.nextPart}
}

// canStoreFrames reports whether the output store can hold all these frames (chunks of output) from a backup.
func canStoreFrames(frames []backup.Frame) bool {
	for i := range frames {
		f := &frames[i]
		hasValidSeq := f.Seq > 0 && f.Seq < model.MaxSeq
		if !hasValidSeq || f.Skipped > model.MaxSkipped || len(f.Data) > outlog.MaxData {
			return false
		}
	}
	return true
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

// discardPartialRestore discards everything that an unfinished restore has uploaded, including job output.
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

// apply replaces the state with the uploaded backup, and begins a new epoch.
func (c *Restore) apply(a *applier) any {
	s := a.s
	if c.ID != "" && c.ID == s.lastRestore.ID {
		return s.lastRestore.Restored // the command is a repeat
	}
	draft := s.restoreDraft
	if draft == nil || draft.id != c.ID || draft.nextPart != c.Parts {
		return newRefusal(model.CodeConflict, "another restore began, or parts are missing").withHint("begin again")
	}

	restored, err := readBackupState(draft.stateChunks, s.runs.runPackingConfig, a.effects.reportProgress)
	if errors.Is(err, ErrNewer) {
		// Nodes with a newer version accept this backup. Rejecting it here would make the states diverge, so halt.
		err = fmt.Errorf("restore a backup: %w", err)
		a.effects.halt(err)
		return err
	}
	if err != nil {
		a.discardPartialRestore()
		return newRefusal(model.CodeInvalid, "the backup can't be read: %v", err)
	}
	allowOtherCluster := c.AllowOtherCluster
	isForeign := restored.ClusterID != s.ClusterID
	if isForeign && !allowOtherCluster {
		a.discardPartialRestore()
		return newRefusal(model.CodeConflict, "the backup is of cluster %s, this is %s",
			restored.ClusterID, s.ClusterID)
	}

	holdsBackProblems := isForeign && s.holdsBackForeignProblems()
	if holdsBackProblems {
		for _, j := range slices.All(restored.jobs.Values()) {
			j.Alert = nil // the other cluster may still be reporting it
		}
	}

	result := Restored{Index: a.changed.Index, Epoch: max(s.Epoch, restored.Epoch) + 1}
	origin, historyID := restored.lineage()
	result.LeftOut = a.swapInRestoredState(restored) // overwrites *s, so s is the restored state from here on
	a.branchHistory(origin, historyID)
	a.delayDeletionAfterRestore()
	s.Epoch = result.Epoch
	if s.recordsRestoredRevision() {
		s.RestoredRevision = s.revision.Number
	}
	result.Ended = a.resetAfterRestoreOrRecovery("restored from a backup")
	if holdsBackProblems {
		a.holdBackUnreportedProblems()
	}
	s.lastRestore = lastRestoreResult{ID: c.ID, Restored: result}
	return result
}

// swapInRestoredState replaces the current state with one from a backup. It returns how many bytes of command output
// could not be restored, because they are in neither the backup nor the output store.
func (a *applier) swapInRestoredState(restored *state) (missingBytes uint64) {
	a.discardPartialOutputPack()
	if restored.usesStarts() {
		a.s.raiseHighestCommandCode(CodeRules6)
	}
	if a.s.usesStarts() {
		a.abandonStarts() // the backup may lack their runs
	}
	old := *a.s

	usedKeys, missingBytes := a.linkRestoredRunsToOutput(restored, &old)
	a.discardReplacedRuns(&old, usedKeys)

	restored.carryOverJobProgress(&old)
	restored.carryOverPlannedStarts(&old)
	restored.carryOverClusterData(&old)
	if restored.windowsHaveOwners() {
		restored.carryOverWindows(&old, a.env.Millis)
	}
	if restored.usesStarts() {
		restored.carryOverProblems(&old)
		for _, j := range slices.All(restored.jobs.Values()) {
			restored.updateUnreportedIndex(j)
		}
	}

	// Abandon any retention pass or upload that was in progress.
	restored.RetainCursor = ""
	restored.restoreDraft = nil
	restored.configDraft = nil

	*a.s = *restored
	return missingBytes
}

// linkRestoredRunsToOutput gives each restored run the storage key of its output. It returns the set of those keys, and
// how many bytes of output could not be found. old.restoreDraft must still hold the upload of the backup.
func (a *applier) linkRestoredRunsToOutput(restored, old *state) (usedKeys map[uint64]bool, missingBytes uint64) {
	usedKeys = make(map[uint64]bool)
	// Scan a copy, because the loop modifies the runs.
	restored.immutableCopy().runs.Scan(func(r *run) bool {
		a.effects.reportProgress()

		// Prefer the output that came with the backup. Failing that, this cluster may still have the same output.
		key, inBackup := old.restoreDraft.outputKeys.Get(r.Num)
		current, _ := old.runs.Get(r.Num)
		stillStored := !inBackup && restored.ClusterID == old.ClusterID && hasSameOutput(r, current)
		if stillStored {
			key = current.OutputKey
			// The targets' outputs may have been merged into a pack since the backup, which changes their stored size.
			if current.PackedBytes != r.PackedBytes {
				restored.setPackedOutputSize(restored.mutableRun(r.Num), current.PackedBytes, current.OutputOverhead)
			}
		}

		// The key is 0 if the output is stored under the run's number, or was not found.
		if key != r.OutputKey {
			restored.mutableRun(r.Num).OutputKey = key
		}

		if inBackup || stillStored {
			usedKeys[cmp.Or(key, r.Num)] = true
		} else if r.outputSize() > 0 {
			incomplete := restored.mutableRun(r.Num)
			missingBytes += restored.markOutputMissing(incomplete)
			// Clusters that haven't activated Rules5 don't set these flags.
			if old.rulesActive(marksUnrestoredOutput) || restored.rulesActive(marksUnrestoredOutput) {
				incomplete.OutputDropped = true
				incomplete.OutputNotRestored = true
			}
		}

		// Modifying a run loads it into memory. Move finished runs back to disk along the way, to limit memory use.
		restored.packSomeFinishedRuns()
		return true
	})
	return usedKeys, missingBytes
}

// discardReplacedRuns cleans up the old state after a backup has been restored. It deletes the old state's output,
// except for the keys in usedKeys. It also marks the old state's unfinished runs as changed.
func (a *applier) discardReplacedRuns(old *state, usedKeys map[uint64]bool) {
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

	// The backup itself may have contained output that no restored run uses.
	old.restoreDraft.outputKeys.Scan(func(_, key uint64) bool {
		if !usedKeys[key] {
			a.effects.dropOutput(key)
		}
		return true
	})
}

// carryOverJobProgress preserves each job's progress across a restore. It copies the job's last scheduled time, last
// success and current alert from the old state to s.
//
// It modifies the jobs in place, so call it before any View of s exists.
func (s *state) carryOverJobProgress(old *state) {
	old.jobs.Scan(func(name string, oldJob *job) bool {
		j, ok := s.jobs.Get(name)
		if !ok {
			// The backup lacks this job. Keep it as a removed job, in case it is added again.
			j = &job{Name: name, Group: oldJob.Group, Digest: oldJob.Digest}
			s.jobs.Set(name, j)
			s.markRemovedJobForPruning(j)
		}

		// The job may have run since the backup. Keeping its last scheduled time (HighWaterMark) prevents a repeat of
		// those runs, even if the clock goes back.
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

// carryOverClusterData copies data such as members, tokens and counters from the old state into the restored state s.
// Restoring a backup must not roll back that data.
func (s *state) carryOverClusterData(old *state) {
	// Use a copy-on-write generation that no existing object has. No view shares the restored state.
	s.gen = max(old.gen, s.gen) + 1

	// Keep the cluster's identity, members and keys. Keeping the tokens ensures that a revoked one doesn't come back.
	s.ClusterID = old.ClusterID
	s.nodes = old.nodes
	s.Voters = old.Voters
	s.ShrunkMillis = old.ShrunkMillis
	s.tokens = old.tokens
	s.LaunchKeys = old.LaunchKeys

	// Keep the counters, so that no number is reused.
	s.Index = old.Index
	s.FeedNext = old.FeedNext
	s.LastRun = max(old.LastRun, s.LastRun)
	s.LastLaunch = max(old.LastLaunch, s.LastLaunch)
	s.LastOutputKey = old.LastOutputKey
	s.LastLossRound = old.LastLossRound
	s.LastLossMillis = old.LastLossMillis
	s.Commands = old.Commands

	// Keep the progress of retention and of the change feed's readers.
	s.LastRetain = old.LastRetain
	s.RetentionClock = old.RetentionClock
	s.DroppedEarly = old.DroppedEarly
	s.Readers = old.Readers
	s.PackDraft = old.PackDraft

	// Keep the rules that the cluster has activated, its alerts and its disk limit.
	s.raiseHighestCommandCode(old.HighestCode)
	s.Rules10Millis = cmp.Or(old.Rules10Millis, s.Rules10Millis)
	s.AlertEvents = old.AlertEvents
	s.ClusterAlerts = old.ClusterAlerts
	s.UnreachedGateways = old.UnreachedGateways
	s.Reminders = old.Reminders
	s.DiskLimit = old.DiskLimit
}

// hasSameOutput reports whether a run has the same output in a backup as in the current state. If so, the output does
// not need to be restored. It returns false if backupRun is unfinished or currentRun is nil.
func hasSameOutput(backupRun, currentRun *run) bool {
	if currentRun == nil || currentRun.ID != backupRun.ID || currentRun.numTargets() != backupRun.numTargets() {
		return false
	}
	if backupRun.isActive() {
		return false
	}

	// Shortcut: older runs keep their targets in a compact encoding, whose tail has everything but the machine names.
	// Equal tails mean equal output.
	bothCompact := backupRun.packed != nil && currentRun.packed != nil
	if bothCompact && bytes.Equal(backupRun.packed.columns().tail, currentRun.packed.columns().tail) {
		return true
	}

	for i := range backupRun.numTargets() {
		backedUp := backupRun.targetAt(i)
		current := currentRun.targetAt(i)
		sameSize := backedUp.StoredBytes == current.StoredBytes && backedUp.TruncatedBytes == current.TruncatedBytes
		if !sameSize || backedUp.NextSeq != current.NextSeq {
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
		// The compact encoding has a column for each field of a target. The mask has a bit for each nonzero column.
		return r.packed.columns().mask&(1<<colTruncated) != 0
	}
	for i := range r.numTargets() {
		if r.targetAt(i).TruncatedBytes > 0 {
			return true
		}
	}
	return false
}

// UploadedBackupParts returns how many parts of a backup have been uploaded for a restore that is not complete.
func (v *View) UploadedBackupParts() int {
	if v.s.restoreDraft == nil {
		return 0
	}
	return v.s.restoreDraft.nextPart
}
