package server

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// This file streams the change feed, the ordered list of everything that happens in the cluster. Every node has a copy.
//
// An event ID has the form EPOCH-SEQUENCE, such as "1-5042". The sequence number counts events. The epoch changes when
// the cluster begins a new history, as it does after a restore. If a client asks for events that have expired or belong
// to another epoch, it gets a "gap" event, and the stream continues with the oldest available event.

// eventBatchSize is the maximum number of events that a stream reads before it sends them to the client.
const eventBatchSize = 256

// changeFeedStream streams the cluster's events to one client.
type changeFeedStream struct {
	*eventStream // writes the server-sent events; nil until the request is accepted

	feed          summary.Feed
	epoch         uint64
	topics        topicFilter
	next          uint64 // sequence number of the next event
	resumeAfterID string // event ID that the client asked to resume after
	leader        string // leader at the time of the last check
}

// getEvents streams the change feed, the cluster's ordered list of events, as server-sent events.
//
// To resume, the client passes the ID of its last event in the Last-Event-ID header or the "since" parameter. The ID
// "0" starts at the oldest available event. Without an ID, only new events are sent. With follow=false, the stream
// stops at the end of the feed.
func (c *apiCall) getEvents() error {
	_, hasFollow := c.params["follow"]
	follow := !hasFollow || c.boolParam("follow")
	s := &changeFeedStream{
		feed:          c.node.Events(),
		resumeAfterID: cmp.Or(c.r.Header.Get("Last-Event-ID"), c.params["since"]),
		topics:        c.parseEventTopicFilter(),
	}

	// By default, this read waits until this node has applied all acknowledged writes. Otherwise old writes could be
	// streamed as new events. The read also fails if a parameter parsed above was invalid.
	view, err := c.readStateForRequest()
	if err != nil {
		return err
	}
	s.epoch = view.Epoch()
	hasGap, err := s.seekToStart()
	if err != nil {
		return err
	}

	release, err := c.beginStream()
	if err != nil {
		return err
	}
	defer release()
	s.eventStream = startEventStream(c)
	if hasGap {
		s.queueGapEvent(s.resumeAfterID)
	}

	if s.wantsLeaderEvents() {
		s.pollInterval = leaderPollInterval
		s.leader = c.node.LastLeaderContact().Leader
	}
	if follow {
		// Send an ID now, so that a client that is disconnected before the first event can resume.
		s.queueResumePosition(s.resumeEventID())
	}
	if c.r.Method != http.MethodHead {
		s.run(follow)
	}
	return nil
}

// seekToStart chooses the first event to send, based on s.resumeAfterID. It reports whether the client has missed
// events that are no longer available.
func (s *changeFeedStream) seekToStart() (hasGap bool, err error) {
	oldest, end := s.feed.Bounds() // end is the number that the next new event will get
	switch s.resumeAfterID {
	case "":
		s.next = end
		return false, nil
	case "0":
		s.next = oldest
		return false, nil
	}

	epoch, seq, ok := parseEventID(s.resumeAfterID)
	if !ok {
		return false, invalidParamError("since", s.resumeAfterID, "the id of an event, or 0")
	}
	s.next = seq + 1
	if epoch != s.epoch || s.next < oldest {
		s.next = oldest
		return true, nil
	}
	return false, nil
}

// resumeEventID returns the ID of the event before s.next. A client that resumes after this ID misses nothing.
func (s *changeFeedStream) resumeEventID() string { return eventID(s.epoch, s.next-1) }

// queueGapEvent tells the client that the events after sinceID and before s.next are missing.
func (s *changeFeedStream) queueGapEvent(sinceID string) {
	s.queueEvent("gap", noEventID, api.EventGap{Since: sinceID, Next: s.resumeEventID()})
}

// run sends the available events. If follow is set, it then keeps sending new events as they arrive.
func (s *changeFeedStream) run(follow bool) {
	for {
		changed := s.feed.Changed() // get the channel before reading, so that no new event is missed
		more := false
		err := s.c.computeInTurn(func() (err error) {
			more, err = s.queueEventBatch()
			return err
		})
		if err != nil {
			s.c.log.Error("read change feed", "request", s.c.actor.RequestID, "err", err)
			return
		}
		if !s.flush() {
			return
		}
		if more {
			continue
		}
		if !follow || !s.waitForMore(changed) {
			return
		}
	}
}

// queueEventBatch queues the next batch of events for sending, and reports whether more are available.
func (s *changeFeedStream) queueEventBatch() (more bool, err error) {
	if oldest, _ := s.feed.Bounds(); s.next < oldest { // events expired while the client was reading
		lastReadID := s.resumeEventID()
		s.next = oldest
		s.queueGapEvent(lastReadID)
	}

	count := 0
	err = s.feed.Events(s.next, func(e model.Event) bool {
		if count == eventBatchSize {
			more = true
			return false
		}
		count++
		s.next = e.Seq + 1
		if s.topics.matches(&e) && s.c.mayReadEvent(&e) {
			event := toAPIEvent(s.epoch, &e)
			s.queueEvent(event.Type, event.ID, event)
		}
		return true
	})
	return more, err
}

// mayReadEvent reports whether the caller may see e. Events about tokens need the right to list tokens.
func (c *apiCall) mayReadEvent(e *model.Event) bool {
	isAboutToken := e.Type == model.EventTokenCreated || e.Type == model.EventTokenRevoked
	return !isAboutToken || c.caller.role >= permissions[needTokens].minRole
}

// Leader events are not part of the change feed, because nothing can be recorded without a leader. Each node generates
// them itself, and they are never replayed.
const (
	// eventLeaderLost is the type of the event that a node sends when it no longer knows a leader.
	eventLeaderLost = "leader-lost"
	// eventLeaderWon is the type of the event that a node sends when it learns of a new leader.
	eventLeaderWon = "leader-won"

	// leaderPollInterval is how often an idle event stream checks whether the leader has changed.
	leaderPollInterval = time.Second
)

// wantsLeaderEvents reports whether the client's topics include leader events. No topics means all events.
func (s *changeFeedStream) wantsLeaderEvents() bool {
	return len(s.topics) == 0 || slices.Contains(s.topics, "cluster")
}

// queueLeaderChange queues an event if this node has lost its leader or has a new one.
func (s *changeFeedStream) queueLeaderChange() {
	current := s.c.node.LastLeaderContact().Leader
	if !s.wantsLeaderEvents() || current == s.leader {
		return
	}
	e := api.Event{ID: s.resumeEventID(), Type: eventLeaderWon, Time: api.TimeOf(s.c.now()), Text: current}
	if current == "" {
		e.Type = eventLeaderLost
		e.Text = s.leader
	}
	s.leader = current
	s.queueEvent(e.Type, noEventID, e)
}

// waitForMore waits for new events and reports whether the stream should continue.
func (s *changeFeedStream) waitForMore(changed <-chan struct{}) bool {
	if !s.eventStream.waitForMore(changed) {
		return false
	}

	keepAliveQueued := s.buf.Len() > 0 // the buffer was flushed before the wait
	if keepAliveQueued {
		s.queueResumePosition(s.resumeEventID())
	}
	s.queueLeaderChange()

	// End the stream if the cluster has begun a new epoch. The client then reconnects with its old event ID, and gets a
	// gap event.
	view, err := s.c.localView()
	return err == nil && view.Epoch() == s.epoch
}

func toAPIEvent(epoch uint64, e *model.Event) api.Event {
	out := api.Event{
		ID:           eventID(epoch, e.Seq),
		Type:         e.Type.String(),
		Time:         api.Time(e.Millis),
		Job:          e.Job,
		Group:        e.Group,
		Run:          e.Run,
		Machine:      e.Machine,
		State:        e.State,
		Actor:        e.Actor,
		IsCorrection: e.IsLateResult,
		Text:         e.Text,
		Request:      e.RequestID,
	}
	if r := e.Report; r != nil && e.Type == model.EventAlertRaised {
		out.IsAlertUpdate = r.HasOnlyEnded || r.Unsteady || r.Reminder
	}
	if e.Type == model.EventMachineResult {
		out.Code = &e.Code
	}
	if e.Type == model.EventRunFinished {
		out.OK = &e.OKCount
		out.Counted = &e.Counted
		out.Retry = api.Time(e.RetryMillis)
	}
	if e.Type == model.EventStartPlanned || e.Type == model.EventStartDropped {
		out.Planned = api.Time(e.SinceMillis) // for these events, SinceMillis is the planned time
	}
	return out
}

func eventID(epoch, seq uint64) string {
	return strconv.FormatUint(epoch, 10) + "-" + strconv.FormatUint(seq, 10)
}

func parseEventID(id string) (epoch, seq uint64, ok bool) {
	epochText, seqText, found := strings.Cut(id, "-")
	epoch, epochErr := strconv.ParseUint(epochText, 10, 64)
	seq, seqErr := strconv.ParseUint(seqText, 10, 64)
	return epoch, seq, found && epochErr == nil && seqErr == nil
}
