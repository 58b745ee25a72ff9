package output

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/outlog"
)

const (
	// newRunsPackTimeLimit is how long one call of Pack may spend on runs that ended during this leader term. It is
	// checked before each run.
	newRunsPackTimeLimit = 3 * time.Second
	// oldRunsPackTimeLimit is how long one call of Pack may spend on runs that ended before this leader term.
	oldRunsPackTimeLimit = time.Second / 2
	// maxOldRunsPerScan limits how many old runs are scanned per call of Pack. A run is old if it predates this
	// leader's term.
	maxOldRunsPerScan = 20_000
	// maxPackCommandBytes is how many bytes of packed output one command may carry.
	maxPackCommandBytes = cluster.MaxCommand - 4<<10
	// partOverheadBytes is the space that one part of the packed output needs in a command, in addition to its data.
	partOverheadBytes = 48
)

// Packer saves space by packing the output of finished runs: it merges the outputs of a run's machines, and stores
// identical texts only once.
//
// A Packer serves one leader term. It scans new runs as they appear, and works through older runs gradually, newest
// first.
type Packer struct {
	state *fsm.Store
	log   *slog.Logger

	// Runs numbered nextRun and up, and runs numbered below oldRunsBelow, have not been scanned yet.
	nextRun, oldRunsBelow uint64
	// newQueue and oldQueue hold the scanned runs that are waiting to be packed or to end.
	newQueue, oldQueue []uint64

	pending      fsm.PackOutput // parts that have not been proposed yet
	pendingBytes int
}

// NewPacker returns a Packer for a new leader term.
func NewPacker(state *fsm.Store, log *slog.Logger) *Packer {
	view := state.View()
	p := &Packer{state: state, log: log, nextRun: view.NextRunNumber(), oldRunsBelow: view.NextRunNumber()}
	// Queue unfinished runs as new, so that they don't wait for the scan of older runs after they end.
	view.Unfinished(func(r *saltpeter.Run) bool {
		p.newQueue = append(p.newQueue, r.Num)
		return true
	})
	return p
}

// Pack merges and deduplicates the output of finished runs. Each call works for a limited time, and the next call
// continues with the remaining runs.
func (p *Packer) Pack(ctx context.Context, leader Leadership) error {
	view := p.state.View()
	store := p.state.Output()
	if !view.RulesActive(fsm.CodeRules4) || store == nil || !store.Complete() {
		return nil
	}
	newRuns, _ := view.RunsToPack(p.nextRun, 0, math.MaxInt)
	p.newQueue, p.nextRun = append(p.newQueue, newRuns...), view.NextRunNumber()
	if len(p.oldQueue) == 0 && p.oldRunsBelow > 0 {
		p.oldQueue, p.oldRunsBelow = view.RunsToPack(0, p.oldRunsBelow, maxOldRunsPerScan)
	}
	var retry []uint64
	err := p.packQueuedRunOutput(ctx, leader, &p.oldQueue, &retry, oldRunsPackTimeLimit)
	// Pack new runs last, so that few runs end between packing and retention.
	if err == nil {
		err = p.packQueuedRunOutput(ctx, leader, &p.newQueue, &retry, newRunsPackTimeLimit)
	}
	p.newQueue = append(p.newQueue, retry...)
	if errors.Is(err, commit.ErrTooOld) {
		return nil
	}
	return err
}

// packQueuedRunOutput packs (merges and deduplicates) the output of each queued run, until the queue is empty or
// the time limit has passed. Runs that need another look in the next call of [Packer.Pack] are appended to
// *recheckLater.
func (p *Packer) packQueuedRunOutput(
	ctx context.Context, leader Leadership, queue, recheckLater *[]uint64, timeLimit time.Duration,
) error {
	deadline := time.Now().Add(timeLimit)
	for len(*queue) > 0 && time.Now().Before(deadline) && ctx.Err() == nil {
		run := (*queue)[0]
		parts, wait, err := p.state.BuildOutputPackParts(run)
		switch {
		case wait || len(parts) > 0 || errors.Is(err, outlog.ErrSegmentsMissing):
			// Even a packed run is checked again, because late output can invalidate its parts.
			*recheckLater = append(*recheckLater, run)
		case err != nil && !errors.Is(err, outlog.ErrNoOutput):
			p.log.Warn("the output of a run can't be read, so it isn't packed",
				"component", "outlog", "run", run, "err", err)
		}
		for _, part := range parts {
			if p.pendingBytes+len(part.Data)+partOverheadBytes > maxPackCommandBytes {
				if err := p.flushPackedOutput(ctx, leader); err != nil {
					return err
				}
			}
			p.pending.Parts = append(p.pending.Parts, part)
			p.pendingBytes += len(part.Data) + partOverheadBytes
		}
		*queue = (*queue)[1:]
	}
	return p.flushPackedOutput(ctx, leader)
}

// flushPackedOutput proposes the packed (merged and deduplicated) output that is buffered in p.pending as one Raft
// command. It does nothing if the buffer is empty.
func (p *Packer) flushPackedOutput(ctx context.Context, leader Leadership) error {
	cmd := p.pending
	p.pending = fsm.PackOutput{}
	p.pendingBytes = 0
	if len(cmd.Parts) == 0 {
		return nil
	}
	_, err := leader.Propose(ctx, cluster.Low, &cmd)
	return err
}
