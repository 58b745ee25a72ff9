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
	// maxPackNewDuration is how long one housekeeping round may spend on runs that ended during this leader term. It is
	// checked before each run.
	maxPackNewDuration = 3 * time.Second
	// maxPackOldDuration is how long one housekeeping round may spend on runs that ended before this leader term.
	maxPackOldDuration = time.Second / 2
	// maxOldRunsPerRound is how many runs from before this leader term one round scans.
	maxOldRunsPerRound = 20_000
	// maxCommandBytes is how many bytes of packs one command may carry.
	maxCommandBytes = cluster.MaxCommand - 4<<10
	// partOverheadBytes is the space that a part needs in a command in addition to its data.
	partOverheadBytes = 48
)

// Packer packs the output of finalized runs during one leader term. It scans each run once. New runs are scanned as
// they appear, and older runs gradually, from the newest to the oldest.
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
	p := &Packer{state: state, log: log, nextRun: view.NextRun(), oldRunsBelow: view.NextRun()}
	// Queue unfinished runs as new, so that they don't wait for the scan of older runs after they end.
	view.Unfinished(func(r *saltpeter.Run) bool {
		p.newQueue = append(p.newQueue, r.Num)
		return true
	})
	return p
}

// Pack runs one round of packing.
func (p *Packer) Pack(ctx context.Context, leader Leadership) error {
	view := p.state.View()
	store := p.state.Output()
	if !view.Follows(fsm.CodeRules4) || store == nil || !store.Complete() {
		return nil
	}
	newRuns, _ := view.RunsToPack(p.nextRun, 0, math.MaxInt)
	p.newQueue, p.nextRun = append(p.newQueue, newRuns...), view.NextRun()
	if len(p.oldQueue) == 0 && p.oldRunsBelow > 0 {
		p.oldQueue, p.oldRunsBelow = view.RunsToPack(0, p.oldRunsBelow, maxOldRunsPerRound)
	}
	var retry []uint64
	err := p.packQueue(ctx, leader, &p.oldQueue, &retry, maxPackOldDuration)
	// Pack new runs last, so that few runs end between packing and retention.
	if err == nil {
		err = p.packQueue(ctx, leader, &p.newQueue, &retry, maxPackNewDuration)
	}
	p.newQueue = append(p.newQueue, retry...)
	if errors.Is(err, commit.ErrTooOld) {
		return nil
	}
	return err
}

// packQueue packs the runs in queue until it is empty or limit has passed. It appends the runs that the next round must
// check again to retry.
func (p *Packer) packQueue(ctx context.Context, leader Leadership, queue, retry *[]uint64, limit time.Duration) error {
	deadline := time.Now().Add(limit)
	for len(*queue) > 0 && time.Now().Before(deadline) && ctx.Err() == nil {
		run := (*queue)[0]
		parts, wait, err := p.state.PackParts(run)
		switch {
		case wait || len(parts) > 0 || errors.Is(err, outlog.ErrSegmentsMissing):
			// Even a packed run is checked again, because late output can invalidate its parts.
			*retry = append(*retry, run)
		case err != nil && !errors.Is(err, outlog.ErrNoOutput):
			p.log.Warn("the output of a run can't be read, so it isn't packed",
				"component", "outlog", "run", run, "err", err)
		}
		for _, part := range parts {
			if p.pendingBytes+len(part.Data)+partOverheadBytes > maxCommandBytes {
				if err := p.flush(ctx, leader); err != nil {
					return err
				}
			}
			p.pending.Parts = append(p.pending.Parts, part)
			p.pendingBytes += len(part.Data) + partOverheadBytes
		}
		*queue = (*queue)[1:]
	}
	return p.flush(ctx, leader)
}

// flush proposes the pending parts, if there are any.
func (p *Packer) flush(ctx context.Context, leader Leadership) error {
	cmd := p.pending
	p.pending = fsm.PackOutput{}
	p.pendingBytes = 0
	if len(cmd.Parts) == 0 {
		return nil
	}
	_, err := leader.Propose(ctx, cluster.Low, &cmd)
	return err
}
