package output

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"time"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

// When a job runs on many machines, they often print the same text. Packing replaces the outputs of a finished run with
// one pack, which stores each distinct text only once. The leader builds the pack, and commits it in parts that each
// fit into a Raft command.
//
// A run is "new" if it was unfinished when this node became the leader, or started later. All other runs are "old".

const (
	// newRunsPackTimeLimit is how long one call of Pack may spend on new runs. A run is new if it had not finished when
	// this node became the leader. Pack checks the limit before each run.
	newRunsPackTimeLimit = 3 * time.Second
	// oldRunsPackTimeLimit is how long one call of Pack may spend on old runs.
	oldRunsPackTimeLimit = time.Second / 2
	// maxOldRunsPerScan is how many old runs one call of Pack may examine.
	maxOldRunsPerScan = 20_000
	// maxPackCommandBytes is how many bytes of output one PackOutput command may carry. It leaves 4 KiB for the rest
	// of the command.
	maxPackCommandBytes = cluster.MaxCommand - 4<<10
	// partOverheadBytes is the space that each part of a PackOutput command needs in addition to its data.
	partOverheadBytes = 48
)

// Packer saves disk space by packing the output of finished runs. A node needs a new Packer each time it becomes the
// leader.
type Packer struct {
	state *fsm.Store
	log   *slog.Logger

	// nextRun is the number of the first new run that has not been scanned yet. New runs are scanned as they appear.
	nextRun uint64
	// oldRunsBelow is where the scan of old runs continues: it has yet to see the runs with lower numbers. Old runs are
	// scanned gradually, newest first.
	oldRunsBelow uint64
	// newQueue and oldQueue hold the scanned runs that are waiting to be packed or to end.
	newQueue, oldQueue []uint64

	pending      fsm.PackOutput // parts that have not been proposed yet
	pendingBytes int
}

// NewPacker returns a Packer for a node that has just become the leader.
func NewPacker(state *fsm.Store, log *slog.Logger) *Packer {
	view := state.View()
	p := &Packer{state: state, log: log, nextRun: view.NextRunNumber(), oldRunsBelow: view.NextRunNumber()}
	// Queue unfinished runs as new, so that they don't wait for the scan of older runs after they end.
	view.UnfinishedRuns(func(r *model.Run) bool {
		p.newQueue = append(p.newQueue, r.Num)
		return true
	})
	return p
}

// Pack packs the output of finished runs. Each call works for a limited time, and the next call continues with
// the remaining runs.
func (p *Packer) Pack(ctx context.Context, leader Leadership) error {
	view := p.state.View()
	store := p.state.Output()
	if store == nil || !store.Complete() {
		return nil // this node can't read the output yet
	}

	p.queueRuns(view)

	// After Pack returns, the caller deletes history to fit the size limits, and an unpacked run counts at its full
	// size. Pack the new runs last, so that few of them end in between.
	var recheckLater []uint64
	err := p.packQueuedRunOutput(ctx, leader, &p.oldQueue, &recheckLater, oldRunsPackTimeLimit)
	if err == nil {
		err = p.packQueuedRunOutput(ctx, leader, &p.newQueue, &recheckLater, newRunsPackTimeLimit)
	}
	p.newQueue = append(p.newQueue, recheckLater...)
	return err
}

// queueRuns adds newly created runs to p.newQueue. If p.oldQueue is empty, it also refills that queue with the next
// batch of older runs.
func (p *Packer) queueRuns(view *fsm.View) {
	const noBound = 0

	// RunsToPack scans the run numbers in [min, before) downward, and also returns where the next scan must continue.
	newRuns, _ := view.RunsToPack(p.nextRun, noBound, math.MaxInt)
	p.newQueue = append(p.newQueue, newRuns...)
	p.nextRun = view.NextRunNumber()

	if len(p.oldQueue) == 0 && p.oldRunsBelow > 0 {
		p.oldQueue, p.oldRunsBelow = view.RunsToPack(noBound, p.oldRunsBelow, maxOldRunsPerScan)
	}
}

// packQueuedRunOutput packs the output of each run in the queue, and removes the run from the queue. It stops when the
// queue is empty or timeLimit has passed. Runs that must be checked again are appended to *recheckLater.
func (p *Packer) packQueuedRunOutput(
	ctx context.Context, leader Leadership, queue, recheckLater *[]uint64, timeLimit time.Duration,
) error {
	deadline := time.Now().Add(timeLimit)
	for len(*queue) > 0 && time.Now().Before(deadline) && ctx.Err() == nil {
		run := (*queue)[0]
		parts, stillActive, err := p.state.BuildOutputPackParts(run)
		switch {
		case stillActive || errors.Is(err, outlog.ErrSegmentsMissing):
			// The run can't be packed yet.
			*recheckLater = append(*recheckLater, run)
		case len(parts) > 0:
			// The parts are proposed below. Check the run again anyway, because late output can invalidate them.
			*recheckLater = append(*recheckLater, run)
		case err != nil && !errors.Is(err, outlog.ErrNoOutput):
			p.log.Warn("the output of a run can't be read, so it isn't packed",
				"component", "outlog", "run", run, "err", err)
		}

		// Add the parts to the pending command. Propose the command whenever it is full.
		for _, part := range parts {
			partBytes := len(part.Data) + partOverheadBytes
			if p.pendingBytes+partBytes > maxPackCommandBytes {
				if err := p.flushPackedOutput(ctx, leader); err != nil {
					return err
				}
			}
			p.pending.Parts = append(p.pending.Parts, part)
			p.pendingBytes += partBytes
		}
		*queue = (*queue)[1:]
	}
	return p.flushPackedOutput(ctx, leader)
}

// flushPackedOutput proposes the p.pending command to the cluster, and resets p.pending. An empty command is not
// proposed.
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
