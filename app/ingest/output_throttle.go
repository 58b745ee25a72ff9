package ingest

import (
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/fsm"
)

// The rate limit for small chunks of output.
//
// The state machine limits the bytes stored per machine and run (fsm.MaxStoredOutput), but a broken or hostile machine
// could still fill the Raft log with tiny chunks. A correct wrapper stays far below this limit. It sends at most ten
// chunks per second, even while catching up, because it merges the small chunks that are waiting.
const (
	// chunksExemptFromLimit is how many chunks of output a target may send before the rate limit applies. Most commands
	// send fewer.
	chunksExemptFromLimit = 1000
	chunkInterval         = 50 * time.Millisecond // average time between chunks at the limit
	chunkBurst            = 500
	// Chunks of at least largeChunkBytes are not rate limited, because output_limit already bounds their number.
	largeChunkBytes = 4 << 10
)

// throttledReport is the part of a wrapper's report that the output limits allow to be committed now.
type throttledReport struct {
	updates  []saltpeter.Update
	cost     int  // charged to the rate limit after the commit
	deferred bool // some numbered updates were omitted and must be sent again
}

// throttleReport applies the output limits to a wrapper's report, and returns the updates to commit now. Updates over
// the rate limit are postponed. Output over the storage limit is discarded, and only its size is recorded.
func (l *Leader) throttleReport(view *fsm.View, report *saltpeter.Report) (result throttledReport) {
	target, known := view.Target(report.Ref)
	if target.Done || (target.Won && target.Nonce != report.Nonce) {
		return throttledReport{} // the state machine would reject all updates
	}
	maxStored := maxStoredOutputBytes(view, report.Ref)
	allowance := l.chunkLimiter.Available(report.Ref)
	nextSeq := target.NextSeq
	for _, update := range report.Updates {
		if update.Seq != 0 && result.deferred {
			continue
		}
		if known && target.Stored+uint64(len(update.Data)) > maxStored {
			update = saltpeter.Update{
				Kind:     saltpeter.UpdateSkip,
				Seq:      update.Seq,
				AtMillis: update.AtMillis,
				Skipped:  uint64(len(update.Data)),
			}
		}
		cost := outputRateLimitCost(&update, nextSeq)
		if cost > 0 && result.cost+cost > allowance {
			result.deferred = true
			continue
		}
		if update.Seq != 0 {
			result.cost += cost
			nextSeq = max(nextSeq, update.Seq+max(update.Covers, 1))
			target.Stored += uint64(len(update.Data))
		}
		result.updates = append(result.updates, update)
	}
	return result
}

// outputRateLimitCost returns how many chunks a wrapper's update counts toward the output rate limit.
//
// Large updates are free, and so are a target's first updates. To be free, they must arrive in order: their sequence
// number must be nextSeq.
func outputRateLimitCost(update *saltpeter.Update, nextSeq uint64) int {
	if update.Seq == 0 {
		return 0
	}
	exempt := update.Seq <= chunksExemptFromLimit || len(update.Data) >= largeChunkBytes
	if update.Seq == nextSeq && exempt {
		return 0
	}
	return 1 + len(update.Data)/largeChunkBytes
}

func maxStoredOutputBytes(view *fsm.View, ref saltpeter.TargetRef) uint64 {
	if _, job, ok := lookupRunAndJob(view, ref); ok {
		return fsm.MaxStoredOutput(job)
	}
	return 0
}
