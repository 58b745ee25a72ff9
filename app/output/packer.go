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
	// packFor and packOldFor say for how long a round of housekeeping goes on to the next run: of those that ended in this leadership,
	// and of those from before.
	packFor    = 3 * time.Second
	packOldFor = time.Second / 2
	// lookBack is how many runs from before this leadership a round looks at.
	lookBack = 20_000
	// packCommand is how many bytes of packs one command carries, and partCost what a part needs beside its data.
	packCommand = cluster.MaxCommand - 4<<10
	partCost    = 48
)

// Packer packs the outputs of settled runs during one leadership. It looks at each run once: at new ones as they come, and at the
// history bit by bit, from the newest run back.
type Packer struct {
	state *fsm.Store
	log   *slog.Logger

	next, before uint64   // runs from next on, and those below before, are still to be looked at
	fresh, old   []uint64 // were looked at, and wait for their turn or their end

	command fsm.PackOutput // not proposed yet
	bytes   int
}

// NewPacker begins the packing of a leadership.
func NewPacker(m *fsm.Store, log *slog.Logger) *Packer {
	v := m.View()
	p := &Packer{state: m, log: log, next: v.NextRun(), before: v.NextRun()}
	v.Unfinished(func(r *saltpeter.Run) bool { // they must not wait for the history's turn when they end
		p.fresh = append(p.fresh, r.Num)
		return true
	})
	return p
}

// Pack does one round.
func (p *Packer) Pack(ctx context.Context, lead Leadership) error {
	v, store := p.state.View(), p.state.Output()
	if !v.Follows(fsm.CodeRules4) || store == nil || !store.Complete() {
		return nil
	}
	fresh, _ := v.ToPack(p.next, 0, math.MaxInt)
	p.fresh, p.next = append(p.fresh, fresh...), v.NextRun()
	if len(p.old) == 0 && p.before > 0 {
		p.old, p.before = v.ToPack(0, p.before, lookBack)
	}
	var waiting []uint64
	err := p.work(ctx, lead, &p.old, &waiting, packOldFor)
	if err == nil { // last, so that few runs end between this and retention
		err = p.work(ctx, lead, &p.fresh, &waiting, packFor)
	}
	if p.fresh = append(p.fresh, waiting...); errors.Is(err, commit.ErrTooOld) {
		return nil
	}
	return err
}

// work packs the runs of a queue for some time, and moves those to waiting that the next round has to look at again.
func (p *Packer) work(ctx context.Context, lead Leadership, queue, waiting *[]uint64, limit time.Duration) error {
	for end := time.Now().Add(limit); len(*queue) > 0 && time.Now().Before(end) && ctx.Err() == nil; *queue = (*queue)[1:] {
		num := (*queue)[0]
		parts, wait, err := p.state.PackParts(num)
		switch {
		case wait || len(parts) > 0 || errors.Is(err, outlog.ErrNotHere): // late output may outdate the parts
			*waiting = append(*waiting, num)
		case err != nil && !errors.Is(err, outlog.ErrNoOutput):
			p.log.Warn("the output of a run can't be read, so it isn't packed", "component", "outlog", "run", num, "err", err)
		}
		for _, part := range parts {
			if p.bytes+len(part.Data)+partCost > packCommand {
				if err := p.propose(ctx, lead); err != nil {
					return err
				}
			}
			p.command.Parts, p.bytes = append(p.command.Parts, part), p.bytes+len(part.Data)+partCost
		}
	}
	return p.propose(ctx, lead)
}

func (p *Packer) propose(ctx context.Context, lead Leadership) error {
	c := p.command
	if p.command, p.bytes = (fsm.PackOutput{}), 0; len(c.Parts) == 0 {
		return nil
	}
	_, err := lead.Propose(ctx, cluster.Low, &c)
	return err
}
