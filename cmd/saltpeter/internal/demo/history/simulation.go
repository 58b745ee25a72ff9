package history

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	"github.com/tidwall/btree"

	"github.com/syscollective/saltpeter/cmd/saltpeter/internal/demo/sample"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/storage/entry"
)

// term is the Raft term of every command in the simulated history.
const term = 1

// leaderActor is the name recorded as the author of the simulated leader's commands.
const leaderActor = "schedule"

// simulation applies commands to a state machine in simulated time.
type simulation struct {
	store    *fsm.Store
	index    uint64 // Raft index of the last command
	now, end time.Time

	steps     *btree.BTreeG[scheduledStep] // the steps still to run, earliest first
	stepCount int                          // number of steps scheduled so far
}

// scheduledStep is a step of the simulation that is due at a simulated time. Steps with the same time run in the order
// in which they were scheduled.
type scheduledStep struct {
	time   time.Time
	number int
	step   func() error
}

func newSimulation(store *fsm.Store, end time.Time) *simulation {
	return &simulation{
		store: store,
		now:   end.Add(-sample.HistoryLength),
		end:   end,
		steps: btree.NewBTreeG(func(a, b scheduledStep) bool {
			return a.time.Before(b.time) || (a.time.Equal(b.time) && a.number < b.number)
		}),
	}
}

// scheduleAt schedules a step for the given simulated time. If that time is after the end of the simulation, the step
// runs at the end instead.
func (s *simulation) scheduleAt(due time.Time, step func() error) {
	// All runs must finish within the history, because a restore would report unfinished runs as lost.
	if due.After(s.end) {
		due = s.end
	}
	s.stepCount++
	s.steps.Set(scheduledStep{time: due.In(s.end.Location()), number: s.stepCount, step: step})
}

// run executes the scheduled steps in order until none is left. After each step, it launches the runs that can proceed,
// as the leader would.
func (s *simulation) run(ctx context.Context) error {
	for ctx.Err() == nil {
		next, ok := s.steps.PopMin()
		if !ok {
			return nil
		}
		s.now = next.time
		if err := next.step(); err != nil {
			return err
		}
		if err := s.advanceRuns(); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// apply applies commands in order, and stops at the first that is refused.
func (s *simulation) apply(actor string, commands ...fsm.Command) error {
	for _, command := range commands {
		if _, err := s.applyForResult(actor, command); err != nil {
			return err
		}
	}
	return nil
}

// applyForResult applies one command, and returns the state machine's response. A refusal is returned as an error.
func (s *simulation) applyForResult(actor string, command fsm.Command) (any, error) {
	encoded, err := fsm.Encode(fsm.Envelope{Millis: s.now.UnixMilli(), Actor: actor, Origin: "sample data"}, command)
	if err != nil {
		return nil, err
	}

	s.index++
	log := &raft.Log{Index: s.index, Term: term, Type: raft.LogCommand, Data: entry.AppendCommand(nil, encoded)}
	// Apply returns one result for each command of the log entry, or an error if the store has halted.
	results, ok := s.store.Apply(log).([]any)
	if !ok {
		return nil, fmt.Errorf("apply %T: %w", command, s.store.Err())
	}
	if refusal, ok := results[0].(*fsm.Refusal); ok {
		return nil, fmt.Errorf("apply %T at %s: %w", command, s.now, refusal)
	}
	return results[0], nil
}
