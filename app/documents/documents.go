// Package documents brings the events of runs to the places that the settings name, such as search servers.
//
// Duty: while this node leads, one sinks.Reader for each place that is set; another one when its settings change.
//
// Goroutines: Lead owns all of them, and ends them with its context.
package documents

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/sinks"
)

// lookEvery is how often the settings are looked at.
const lookEvery = time.Second

// Writers brings events to their places. All fields are required.
type Writers struct {
	Cluster string // id
	Node    string // name of this one
	State   *fsm.Store
	Feed    sinks.Records
	Outputs sinks.Outputs
	// Page gives the address of a run's page for people, of its job's without one, or of the first; empty if there is none for them.
	Page func(job, run string) string
	Log  *slog.Logger
}

// Lead writes until ctx ends.
func (w *Writers) Lead(ctx context.Context, lead commit.Term) error {
	g, ctx := errgroup.WithContext(ctx)
	var known sync.Map // places that are set, by the names of their readers
	for {
		for _, name := range w.names() {
			to := w.place(name)
			if to == nil {
				continue
			}
			if _, written := known.LoadOrStore(name, true); written {
				continue
			}
			g.Go(func() error {
				defer known.Delete(name)
				w.write(ctx, lead, name, to)
				return nil
			})
		}
		if !sleep.For(ctx, lookEvery) {
			return g.Wait()
		}
	}
}

// write feeds a place until the settings name another one.
func (w *Writers) write(ctx context.Context, lead commit.Term, name string, to place) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	opened, err := to.open(w)
	if err != nil {
		w.Log.Error("event delivery can't start", "reader", name, "err", err)
		w.waitForOther(ctx, name, to)
		return
	}
	r := &sinks.Reader{Name: name, Feed: w.Feed, Marks: marks{w.State, lead}, Place: opened, Every: to.every(), Log: w.Log}
	var g errgroup.Group
	g.Go(func() error { return r.Run(ctx) })
	w.waitForOther(ctx, name, to)
	cancel()
	if err := g.Wait(); err != nil {
		w.Log.Error("event delivery can't start", "reader", name, "err", err)
	}
}

func (w *Writers) waitForOther(ctx context.Context, name string, to place) {
	for w.place(name) == to && sleep.For(ctx, lookEvery) { //nolint:revive // waiting is all
	}
}

// marks are the replicated ones.
type marks struct {
	state *fsm.Store
	lead  commit.Term
}

func (m marks) Mark(name string) saltpeter.Reader {
	for _, r := range m.state.View().Readers() {
		if r.Name == name {
			return r
		}
	}
	return saltpeter.Reader{Name: name}
}

func (m marks) Begin() uint64 { return m.state.View().FeedNext() }

func (m marks) Move(ctx context.Context, r saltpeter.Reader) error {
	if !m.state.View().Follows(fsm.CodeRules3) {
		r.RefusedMillis, r.NotTold = 0, ""
	}
	_, err := m.lead.Propose(ctx, cluster.Low, &fsm.MoveReader{Reader: r})
	return err
}

// history is what the replicated state still knows of runs.
type history struct{ state *fsm.Store }

func (h history) Took(e *saltpeter.Event) (cause string, took time.Duration) {
	v := h.state.View()
	r, ok := v.RunByID(e.Run)
	if !ok {
		return "", -1
	}
	began := int64(0)
	switch e.Type {
	case saltpeter.EventMachineResult:
		if t, ok := v.FindTarget(r.Num, e.Machine); ok {
			began = t.StartedMillis
		}
	case saltpeter.EventRunFinished:
		began = r.ClaimedMillis
	}
	if began == 0 {
		return r.Cause, -1
	}
	return r.Cause, max(time.Duration(e.Millis-began)*time.Millisecond, 0)
}
