package ingest

import (
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// The state machine limits the bytes of output per machine and run (fsm.MaxStoredOutput), but a broken or hostile
// machine could still fill the Raft log with tiny chunks. The leader therefore limits the rate of small chunks. A
// correct wrapper stays far below that limit: it merges the small chunks that are waiting, and sends at most ten per
// second.
//
// Updates with output or a result have a sequence number, and are committed in that order. If the leader postpones one,
// the wrapper sends it again later. Other updates have the number 0, and are never sent again.

const (
	// chunksExemptFromLimit is how many chunks of output a command may send before the rate limit applies. Most
	// commands send fewer.
	chunksExemptFromLimit = 1000
	// chunkInterval sets the rate limit for a command's output. On average, a command may send one chunk per interval.
	chunkInterval = 50 * time.Millisecond
	// chunkBurst is how many chunks of output the rate limit allows a command to send at once.
	chunkBurst = 500
	// largeChunkBytes is the size at which a chunk of output becomes exempt from the rate limit. The exemption is safe
	// because a job's output_limit already restricts the number of large chunks.
	largeChunkBytes = 4 << 10
)

// committableReportPart is the part of a wrapper's report that may be committed now.
type committableReportPart struct {
	updates   []model.Update
	cost      int  // number of chunks to charge to the rate limit after the commit
	postponed bool // some updates were left out, and the wrapper must send them again
}

// throttleReport applies the output limits to a wrapper's report, and returns the updates to commit now. Updates over
// the rate limit are postponed. Output over the storage limit is discarded, and only its size is recorded.
func (l *Leader) throttleReport(view *fsm.View, report *model.Report) (result committableReportPart) {
	target, targetExists := targetForWrapper(view, report.Ref, report.Nonce)
	// Won means that some wrapper has permission to run the command, and Nonce identifies that wrapper.
	grantedToOtherWrapper := target.HasGrantHolder && target.Nonce != report.Nonce
	if target.HasWrapperResult || grantedToOtherWrapper {
		return committableReportPart{} // the state machine would reject all updates
	}

	maxStoredBytes := maxStoredOutputBytes(view, report.Ref)
	allowance := l.chunkLimiter.Available(report.Ref)
	storedBytes := target.StoredBytes
	nextSeq := target.NextSeq
	for _, update := range report.Updates {
		// Once a numbered update is postponed, all later ones must wait too.
		isNumbered := update.Seq != 0
		if isNumbered && result.postponed {
			continue
		}

		// Apply the storage limit.
		if targetExists && storedBytes+uint64(len(update.Data)) > maxStoredBytes {
			update = model.Update{
				Kind:         model.UpdateSkip,
				Seq:          update.Seq,
				AtMillis:     update.AtMillis,
				SkippedBytes: uint64(len(update.Data)),
			}
		}

		// Apply the rate limit.
		cost := outputRateLimitCost(&update, nextSeq)
		if cost > 0 && result.cost+cost > allowance {
			result.postponed = true
			continue
		}

		if isNumbered {
			result.cost += cost
			numbersUsed := max(update.SeqSpan, 1) // a skip update can represent several chunks
			nextSeq = max(nextSeq, update.Seq+numbersUsed)
			storedBytes += uint64(len(update.Data))
		}
		result.updates = append(result.updates, update)
	}
	return result
}

// outputRateLimitCost returns how many chunks to charge against the output rate limit for an update from a wrapper.
// nextSeq is the sequence number that the update should have if it arrived in order.
func outputRateLimitCost(update *model.Update, nextSeq uint64) int {
	if update.Seq == 0 {
		return 0
	}

	// A command's first chunks are free, and so are large ones, but only if they arrive in order.
	exempt := update.Seq <= chunksExemptFromLimit || len(update.Data) >= largeChunkBytes
	if update.Seq == nextSeq && exempt {
		return 0
	}
	return 1 + len(update.Data)/largeChunkBytes
}

// maxStoredOutputBytes returns the storage limit for one machine's output, or 0 if the run or its job is unknown.
func maxStoredOutputBytes(view *fsm.View, ref model.TargetRef) uint64 {
	if _, job, ok := lookupRunAndJob(view, ref); ok {
		return fsm.MaxStoredOutput(job)
	}
	return 0
}

// keepUpdatesBeforeOutput selects the updates that can be committed while the disk has no room for output. It cuts the
// list off at the first update that carries output, except that it keeps all updates without a sequence number.
// postponed reports whether it found any output.
func keepUpdatesBeforeOutput(updates []model.Update) (kept []model.Update, postponed bool) {
	for i := range updates {
		if len(updates[i].Data) > 0 {
			postponed = true
		}
		// Always keep an update without a sequence number, because the wrapper would not send it again.
		if !postponed || updates[i].Seq == 0 {
			kept = append(kept, updates[i])
		}
	}
	return kept, postponed
}
