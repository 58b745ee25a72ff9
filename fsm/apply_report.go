package fsm

import (
	"math"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

// A wrapper runs a job's command on one machine, and reports what happens as a series of updates. Updates with output
// or a result are numbered, and are accepted only in order. The response tells the wrapper which number comes next, so
// nothing is lost or stored twice.
//
// If a machine falls silent, the leader assumes that it is lost. The wrapper's own result replaces that assumption if
// it arrives later.

// Reasons for rejecting a report.
const (
	rejectUnknownRun     = "unknown run"
	rejectNotGrantHolder = "not the winner"
)

// apply applies the wrappers' reports, and returns one response for each.
func (c *Report) apply(a *applier) any {
	a.seqGaps = nil // a gap counts only within one command; see checkUpdateInSequence
	for i := range c.Reports {
		a.applyReport(&c.Reports[i])
	}

	// Build the responses after applying all reports, so that a repeated command returns the same responses.
	result := ReportResult{Answers: make([]model.ReportResponse, len(c.Reports))}
	for i := range c.Reports {
		result.Answers[i] = a.reportResponse(&c.Reports[i])
	}
	return result
}

// applyReport applies the updates that one wrapper has reported, unless the report must be rejected.
func (a *applier) applyReport(report *model.Report) {
	if a.reasonToRejectReport(report) != "" {
		return
	}

	r := a.s.mutableRun(report.Ref.Run)
	i := report.Ref.Target
	for k := range report.Updates {
		if r.targetAt(i).hasFlag(flagDone) {
			break
		}
		if p := r.rebootOf(i); p == nil {
			a.applyWrapperUpdate(r, i, &report.Updates[k])
		} else if r.holdsStepGrant(i, report.Nonce) {
			a.applyStepUpdate(r, *p, report.Updates[k])
		}
	}
	a.finishRunIfDone(r)
}

// reasonToRejectReport returns why a wrapper's report is rejected, or "" if it is accepted.
func (a *applier) reasonToRejectReport(report *model.Report) string {
	r, ok := a.s.runs.Get(report.Ref.Run)
	if !ok || report.Ref.Target >= r.numTargets() {
		return rejectUnknownRun
	}

	t := r.targetAt(report.Ref.Target)
	// Once the command's result is final, accept every report, so that its wrapper gets the response "done".
	if t.hasFlag(flagDone) || r.rebootOf(report.Ref.Target) != nil {
		return ""
	}
	// Only one wrapper has permission to run the command. The report must carry the nonce that identifies that wrapper.
	if t.nonce == nil || *t.nonce != report.Nonce {
		return rejectNotGrantHolder
	}
	return ""
}

// reportResponse tells a wrapper how far its updates have been accepted, and whether it must kill its command.
func (a *applier) reportResponse(report *model.Report) model.ReportResponse {
	resp := model.ReportResponse{Ref: report.Ref, Refused: a.reasonToRejectReport(report)}
	if resp.Refused != "" {
		return resp
	}

	r, _ := a.s.runs.Get(report.Ref.Run)
	t := r.targetAt(report.Ref.Target)
	resp.NextSeq = t.NextSeq
	resp.Done = t.hasFlag(flagDone)
	resp.Started = t.StartedMillis != 0
	resp.Kill = t.hasFlag(flagKilling)
	if p := r.rebootOf(report.Ref.Target); p != nil {
		resp.NextSeq -= p.SeqOffset
		resp.Done = !r.holdsStepGrant(report.Ref.Target, report.Nonce)
	}
	return resp
}

// applyWrapperUpdate applies one update from the wrapper of r's i-th target. It ignores output and results that arrive
// out of order. The response then tells the wrapper which sequence number to send next.
func (a *applier) applyWrapperUpdate(r *run, i uint32, update *model.Update) {
	switch update.Kind {
	case model.UpdateStarted:
		a.recordStarted(r, i, update)
	case model.UpdateOutput, model.UpdateSkip: // a skip stands for output that the wrapper left out
		if a.checkUpdateInSequence(r, i, update) && canStoreChunk(update) {
			a.recordStarted(r, i, update)
			a.recordOutput(r, i, update)
		}
	case model.UpdateResult:
		if a.checkUpdateInSequence(r, i, update) {
			a.recordStarted(r, i, update)
			result := resultFromUpdate(update)
			mayReboot := result.state == model.OK && a.s.definitionOfRun(r).Reboot != nil
			if mayReboot && a.continueAfterCommand(r, i, &result) {
				return
			}
			a.s.explainInterruption(r.targetAt(i).machineName(), &result)
			r.mutableTarget(i).NextSeq++
			a.recordConfirmedResult(r, i, result)
			a.correctTimesOfDelayedResult(r, i, update)
		}
	case model.UpdateDeclined:
		a.recordCommandNotStarted(r, i, update)
	case model.UpdateRemark:
		r.mutableTarget(i).Text = update.Text
		a.markRunChanged(r.Num)
	case model.UpdateSoftTimeout:
		// Wrappers repeat this update after they reconnect.
		if r.targetAt(i).hasFlag(flagSoftTimeout) {
			return
		}
		r.mutableTarget(i).Flags |= flagSoftTimeout
		a.emitTargetEvent(r, i, model.Event{Type: model.EventSoftTimeout, Text: update.Text})
	}
}

// checkUpdateInSequence reports whether an update has the next expected sequence number for target i of the run. After
// a gap in the numbers, it rejects that target's remaining updates in the same Report command.
func (a *applier) checkUpdateInSequence(r *run, i uint32, update *model.Update) bool {
	ref := r.targetRef(i)
	next := r.targetAt(i).NextSeq
	// Remember the gap. If later updates in this command could fill it, applying the command a second time would accept
	// an update that was rejected the first time.
	if update.Seq > next {
		if a.seqGaps == nil {
			a.seqGaps = make(map[model.TargetRef]bool)
		}
		a.seqGaps[ref] = true
	}
	return update.Seq == next && !a.seqGaps[ref]
}

// recordStarted records that the command is running on the run's i-th machine. If the leader had given up on that
// machine as lost, the machine is marked as reconnected.
func (a *applier) recordStarted(r *run, i uint32, update *model.Update) {
	t := r.targetAt(i)
	wasAssumedLost := t.State.Final() && t.hasFlag(flagAssumed)
	switch {
	case t.State == model.Granted:
		t = a.setTargetState(r, i, model.Started)
		t.StartedMillis = a.commandStartMillis(t, update)
	case wasAssumedLost && !t.hasFlag(flagReconnected):
		t = r.mutableTarget(i)
		if t.StartedMillis == 0 {
			t.StartedMillis = a.commandStartMillis(t, update)
		}
		const reconnected = true
		a.setReconnected(r, t, reconnected)
		a.updateLostHolder(r, i)
	}
}

// commandStartMillis returns when t's command started, in Unix milliseconds. update must be the first update for t.
func (a *applier) commandStartMillis(t *target, update *model.Update) int64 {
	// A wrapper reports the start at once, unless the cluster was down. Clusters that haven't activated Rules5 assume
	// this for every command.
	isWrapperless := t.nonce != nil && t.nonce.IsWrapperless()
	if !isWrapperless && update.AtMillis >= minResultDelayMillis && a.s.usesReportedDurations() {
		return max(t.GrantedMillis, a.env.Millis-int64(min(update.AtMillis, maxMillis)))
	}
	if !isWrapperless || !a.s.rulesActive(datesWrapperlessStarts) {
		return a.env.Millis
	}

	// A command without a wrapper may report nothing until it ends. Use the time at which it was sent through Salt.
	sentMillis := t.GrantedMillis
	if update.Kind == model.UpdateStarted {
		// The update says how long after the permission the command was sent.
		sentMillis += int64(min(update.AtMillis, math.MaxInt32))
	}
	return min(sentMillis, a.env.Millis)
}

// minResultDelayMillis is the delay from which an update's arrival no longer represents the time of its event.
const minResultDelayMillis = 5000

// correctTimesOfDelayedResult sets target i's duration to what its wrapper measured, if the result or the start had
// to wait for the cluster. A kill keeps its time, which orders it among the other kills.
func (a *applier) correctTimesOfDelayedResult(r *run, i uint32, result *model.Update) {
	t := r.mutableTarget(i)
	if !a.s.usesReportedDurations() || result.AtMillis == 0 || t.State == model.Killed || t.hasFlag(flagReplaced) {
		return
	}
	duration := int64(min(result.AtMillis, maxMillis))
	switch delay := t.EndedMillis - t.StartedMillis - duration; {
	case delay >= minResultDelayMillis:
		t.EndedMillis -= delay
	case delay <= -minResultDelayMillis:
		t.StartedMillis = max(t.GrantedMillis, t.EndedMillis-duration)
	}
}

// canStoreChunk reports whether a chunk of output is within the limits of the output store.
func canStoreChunk(update *model.Update) bool {
	return update.Seq < model.MaxSeq && update.SeqSpan <= model.MaxSkipSpan &&
		update.SkippedBytes <= model.MaxSkipped && len(update.Data) <= outlog.MaxData
}

// recordOutput stores a chunk of output for target i. Output beyond the target's limits is not stored, and is only
// counted as truncated.
func (a *applier) recordOutput(r *run, i uint32, update *model.Update) {
	t := r.mutableTarget(i)
	job := a.s.definitionOfRun(r)
	withinChunkLimit := !a.s.rulesActive(limitsOutputChunks) || update.Seq <= maxStoredChunks(job)

	frame := outlog.Frame{Seq: update.Seq, Kind: outlog.Data, AtMillis: update.AtMillis, Data: update.Data}
	switch {
	case update.Kind == model.UpdateSkip:
		// The wrapper has left out some output. The gap may cover several sequence numbers, and is stored under the
		// last one.
		frame = outlog.Frame{
			Seq:      update.Seq + max(update.SeqSpan, 1) - 1,
			Kind:     outlog.Skip,
			AtMillis: update.AtMillis,
			Skipped:  update.SkippedBytes,
		}
	case !withinChunkLimit || t.StoredBytes+uint64(len(update.Data)) > MaxStoredOutput(job):
		// A correct wrapper never exceeds these limits. Replace the chunk with a gap.
		frame = outlog.Frame{
			Seq: update.Seq, Kind: outlog.Skip, AtMillis: update.AtMillis, Skipped: uint64(len(update.Data)),
		}
	}
	if job.Function != "" && !r.State.Final() && a.s.usesStarts() {
		r.recordSaltStateLines(i, frame.Data)
	}
	if withinChunkLimit { // beyond that limit, not even a gap is stored
		a.storeOutputFrame(r, t, i, &frame)
	}

	t.TruncatedBytes += frame.Skipped
	t.NextSeq = frame.Seq + 1
	// Change.NewOutput lists the targets that have new output.
	a.changed.NewOutput = append(a.changed.NewOutput, r.targetRef(i))
}

// storeOutputFrame writes a frame of t's output to the output store, and updates the output sizes. i is t's index in r.
func (a *applier) storeOutputFrame(r *run, t *target, i uint32, frame *outlog.Frame) {
	key := outlog.Key{Run: r.outputStoreKey(), Target: i}
	a.effects.appendOutput(key, *frame)

	oldSize := r.outputSize()
	t.StoredBytes += uint64(len(frame.Data))
	r.storedBytes += uint64(len(frame.Data))
	if a.s.rulesActive(countsOutputOverhead) {
		r.OutputOverhead += uint64(outlog.FrameOverhead(key, frame))
	}
	a.s.updateOutputTotals(r, oldSize)
}

// resultFromUpdate converts the result that a wrapper has reported into a target's result.
func resultFromUpdate(update *model.Update) targetResult {
	result := targetResult{
		text:  update.Text,
		final: true,
		// Clamp both numbers to the types in which a target stores them.
		code:   min(max(update.Code, math.MinInt32), math.MaxInt32),
		signal: min(max(update.Signal, 0), math.MaxUint8),
	}
	switch {
	case update.Cause == model.EndKill:
		result.state = model.Killed
	case update.Cause == model.EndTimeout:
		result.state = model.TimedOut
	case update.Code == 0:
		result.state = model.OK
	default:
		result.state = model.Failed
	}
	return result
}

// recordCommandNotStarted records that a wrapper declined to run the command after getting permission. It does nothing
// if the command is known to have started.
func (a *applier) recordCommandNotStarted(r *run, i uint32, update *model.Update) {
	t := r.targetAt(i)
	if t.StartedMillis != 0 {
		return
	}

	result := targetResult{text: update.Text, final: true}
	switch {
	case update.Cause == model.EndKill:
		result.state = model.Killed
	case update.Cause == model.EndUnmatched && a.s.rulesActive(letsMachinesDecline):
		result.state = model.Unmatched
	case update.Cause == model.EndRepeated && a.s.recordsRepeatedStarts():
		result.state = model.NotStarted
		result.reason = model.ReasonRepeated
	default:
		result.state = model.NotStarted
		result.reason = model.ReasonDeclined
	}
	a.recordConfirmedResult(r, i, result)
}

// recordConfirmedResult records the result that a wrapper reported for the run's i-th machine, and marks that machine
// as finished. If the leader had stopped waiting and guessed a result, the reported result replaces the guess.
func (a *applier) recordConfirmedResult(r *run, i uint32, result targetResult) {
	t := r.targetAt(i)
	switch {
	case !t.State.Final():
		if a.s.usesStarts() {
			r.creditKill(i, &result)
		}
		a.endTarget(r, i, result)
	case t.hasFlag(flagAssumed):
		a.replaceAssumedResult(r, i, result)
	}
}
