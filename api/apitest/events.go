package apitest

import (
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// AddEvents appends events to the change feed, the cluster's stream of events, and assigns their numbers.
func (n *Node) AddEvents(events ...model.Event) {
	n.updateState(func(state *fakeState) {
		for _, e := range events {
			e.Seq = uint64(len(state.events)) + 1
			state.events = append(state.events, e)
		}
	})
}

// DropEvents deletes the events whose number is less than first.
func (n *Node) DropEvents(first uint64) {
	n.updateState(func(state *fakeState) { state.firstEvent = first })
}

// BeginEpoch deletes all events and increases the epoch number, as restoring a backup does.
func (n *Node) BeginEpoch() {
	n.updateState(func(state *fakeState) {
		state.epoch++
		state.events = nil
		state.firstEvent = 0
	})
}

// Events implements server.Node. It returns a feed of the events that were added with AddEvents.
func (n *Node) Events() summary.Feed { return fakeFeed{n} }

// fakeFeed implements summary.Feed.
type fakeFeed struct{ node *Node }

func (f fakeFeed) Bounds() (first, next uint64) {
	f.node.mu.Lock()
	defer f.node.mu.Unlock()
	return max(f.node.state.firstEvent, 1), uint64(len(f.node.state.events)) + 1
}

func (f fakeFeed) Events(from uint64, yield func(model.Event) bool) error {
	f.node.mu.Lock()
	events := f.node.state.events
	first := max(from, f.node.state.firstEvent, 1)
	f.node.mu.Unlock()
	for _, e := range events {
		if e.Seq >= first && !yield(e) {
			break
		}
	}
	return nil
}

func (f fakeFeed) Changed() <-chan struct{} { return f.node.Changed() }
