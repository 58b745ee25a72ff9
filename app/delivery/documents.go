// Package delivery delivers run events to the destinations in the settings: search servers, notification channels and
// heartbeat URLs.
//
// The state machine appends events to a log, called the change feed. While this node is the leader, [EventForwarder]
// runs one sinks.Reader of the feed for each configured destination. It replaces the reader when the destination's
// settings change. Each reader's position, its cursor, is replicated, so that the next leader can continue from there.
//
// Without a leader, each node reports that fact itself, with an [OutageReporter].
//
// [EventForwarder.Lead] and [OutageReporter.Run] own all goroutines and stop them when their context ends.
package delivery

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/sinks"
	"github.com/syscollective/saltpeter/sinks/notify"
)

// settingsPollInterval is how often the settings are checked for changed destinations.
const settingsPollInterval = time.Second

// maxOpenErrorBytes keeps an error below the length at which the replicated state would cut it.
const maxOpenErrorBytes = 500

// EventForwarder delivers events to the configured destinations. All fields are required.
type EventForwarder struct {
	ClusterID string // cluster ID
	NodeName  string // this node's name
	State     *fsm.Store
	Feed      sinks.RecordFeed
	Outputs   sinks.OutputStore
	// PageURL returns the URL of a page in the web UI: the run's page if a run is given, else the job's page if a job
	// is given, else the home page. It returns "" if users can't reach the web UI.
	PageURL func(job, run string) string
	Log     *slog.Logger
}

// Lead delivers events to every configured destination until ctx ends.
func (w *EventForwarder) Lead(ctx context.Context, term commit.TermProposer) error {
	g, ctx := errgroup.WithContext(ctx)
	var running sync.Map // set of the names of the running readers

	// Start a reader for each destination that has none. A reader stops when its settings change, and the next round
	// then starts a new one.
	for {
		for _, name := range w.readerNames() {
			dest := w.destinationOfFeedReader(name)
			if dest == nil {
				continue // not configured
			}
			if _, alreadyRunning := running.LoadOrStore(name, true); alreadyRunning {
				continue
			}
			g.Go(func() error {
				defer running.Delete(name)
				w.deliverEventsToDestination(ctx, term, name, dest)
				return nil
			})
		}
		if !sleep.UntilNextPoll(ctx, settingsPollInterval) {
			return g.Wait()
		}
	}
}

// deliverEventsToDestination delivers events to one destination until its settings change or ctx ends.
func (w *EventForwarder) deliverEventsToDestination(
	ctx context.Context, term commit.TermProposer, name string, dest destinationConfig,
) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cursors := feedCursorStore{w.State, term}
	sink, err := dest.open(w)
	if err != nil && model.IsChannelReader(name) {
		w.reportChannelOpenError(ctx, cursors, name, err)
		return // Lead tries again
	}
	if err != nil {
		w.Log.Error("event delivery can't start", "reader", name, "err", err)
		w.waitForDestinationChange(ctx, name, dest)
		return
	}

	reader := &sinks.Reader{
		Name:        name,
		Feed:        w.Feed,
		Cursors:     cursors,
		Destination: sink, // receives the events
		MinInterval: dest.minInterval(),
		Log:         w.Log,
	}
	var g errgroup.Group
	g.Go(func() error { return reader.Run(ctx) })
	w.waitForDestinationChange(ctx, name, dest)
	cancel()
	if err := g.Wait(); err != nil {
		w.Log.Error("event delivery can't start", "reader", name, "err", err)
	}
	if channel, ok := sink.(*notify.Channel); ok {
		channel.Wait()
	}
}

// reportChannelOpenError logs why a channel can't be opened, and stores the reason as its reader's problem.
func (w *EventForwarder) reportChannelOpenError(ctx context.Context, cursors feedCursorStore, name string, err error) {
	cursor := cursors.Load(name)
	problem := plain.SingleLine(err.Error(), maxOpenErrorBytes)
	if cursor.StallReason == problem {
		return
	}
	w.Log.Error("event delivery can't start", "reader", name, "err", err)
	cursor.StallReason = problem
	cursor.StalledMillis = cmp.Or(cursor.StalledMillis, time.Now().UnixMilli())
	_ = cursors.Save(ctx, cursor) // the next attempt to open the channel repeats it
}

// waitForDestinationChange blocks until the named feed reader is configured with a destination other than dest, or
// until ctx is done.
func (w *EventForwarder) waitForDestinationChange(ctx context.Context, name string, dest destinationConfig) {
	for w.destinationOfFeedReader(name) == dest {
		if !sleep.UntilNextPoll(ctx, settingsPollInterval) {
			return
		}
	}
}

// feedCursorStore implements sinks.CursorStore. It keeps each reader's position in the change feed (its cursor) in the
// replicated state.
type feedCursorStore struct {
	state *fsm.Store
	term  commit.TermProposer
}

// Load returns the named reader's cursor. Its Next field is 0 if the reader has no cursor yet.
func (c feedCursorStore) Load(name string) model.FeedReader {
	for _, r := range c.state.View().FeedReaders() {
		if r.Name == name {
			return r
		}
	}
	return model.FeedReader{Name: name}
}

// NextEventSeq returns the position at which a new reader starts, which is the end of the feed.
func (c feedCursorStore) NextEventSeq() uint64 { return c.state.View().NextEventSeq() }

// Save saves a reader's cursor.
func (c feedCursorStore) Save(ctx context.Context, r model.FeedReader) error {
	_, err := c.term.Propose(ctx, cluster.Low, &fsm.MoveReader{Reader: r})
	return err
}

// runHistoryForIndexing implements search.RunHistory for the runs that are still in the replicated state.
type runHistoryForIndexing struct{ state *fsm.Store }

// CauseAndDuration returns what triggered the event's run, such as the schedule, and how long the run took. For an
// event about one machine's result, the duration covers only that machine. A negative duration means unknown.
func (h runHistoryForIndexing) CauseAndDuration(e *model.Event) (cause string, elapsed time.Duration) {
	const unknownDuration = -1
	view := h.state.View()
	run, ok := view.RunByID(e.Run)
	if !ok {
		return "", unknownDuration
	}

	var startMillis int64
	endMillis := e.Millis
	switch e.Type {
	case model.EventMachineResult:
		if t, ok := view.FindTarget(run.Num, e.Machine); ok {
			startMillis = t.StartedMillis
			if !e.IsLateResult { // a late result doesn't change the target's end
				endMillis = cmp.Or(t.EndedMillis, endMillis)
			}
		}
	case model.EventRunFinished:
		startMillis = run.ClaimedMillis
		endMillis = cmp.Or(run.EndedMillis, endMillis)
	}
	if startMillis == 0 {
		return run.Cause, unknownDuration
	}
	elapsed = time.Duration(endMillis-startMillis) * time.Millisecond
	return run.Cause, max(elapsed, 0)
}
