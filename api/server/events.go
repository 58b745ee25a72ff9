package server

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// eventBatchSize is the maximum number of events read from the change feed at a time.
const eventBatchSize = 256

func toAPIEvent(epoch uint64, e *saltpeter.Event) api.Event {
	out := api.Event{
		ID:      eventID(epoch, e.Seq),
		Type:    e.Type.String(),
		Time:    api.Time(e.Millis),
		Job:     e.Job,
		Group:   e.Group,
		Run:     e.Run,
		Machine: e.Machine,
		State:   e.State,
		Actor:   e.Actor,
		Again:   e.Again,
		Text:    e.Text,
		Request: e.Request,
	}
	if e.Type == saltpeter.EventMachineResult {
		out.Code = &e.Code
	}
	if e.Type == saltpeter.EventRunFinished {
		out.OK = &e.OK
		out.Counted = &e.Counted
		out.Retry = api.Time(e.RetryMillis)
	}
	if e.Type == saltpeter.EventStartPlanned || e.Type == saltpeter.EventStartDropped {
		out.Planned = api.Time(e.Since)
	}
	return out
}

func eventID(epoch, seq uint64) string {
	return strconv.FormatUint(epoch, 10) + "-" + strconv.FormatUint(seq, 10)
}

func parseEventID(id string) (epoch, seq uint64, ok bool) {
	first, second, found := strings.Cut(id, "-")
	epoch, epochErr := strconv.ParseUint(first, 10, 64)
	seq, seqErr := strconv.ParseUint(second, 10, 64)
	return epoch, seq, found && epochErr == nil && seqErr == nil
}

// topicFilter selects the events of a stream by topic. An empty filter matches all events.
type topicFilter []string

const topicHint = "a list of runs, machines, skips, maintenance, alerts, cluster, job:NAME, run:ID " +
	"(a comma in a name is written %2C)"

// topicUnescaper decodes the commas and percent signs in a topic of a comma-separated list.
var topicUnescaper = strings.NewReplacer("%2C", ",", "%2c", ",", "%25", "%")

func (c *apiCall) parseEventTopicFilter() topicFilter {
	text, present := c.params["topics"]
	if !present {
		return nil
	}
	plainTopics := []string{"runs", "machines", "skips", "maintenance", "alerts", "cluster"}
	var out topicFilter
	for topic := range strings.SplitSeq(text, ",") {
		kind, name, hasName := strings.Cut(topic, ":")
		isNamedTopic := hasName && name != "" && (kind == "job" || kind == "run")
		if !isNamedTopic && !slices.Contains(plainTopics, topic) {
			c.recordParamError(invalidParamError("topics", topic, topicHint))
		}
		out = append(out, topicUnescaper.Replace(topic))
	}
	return out
}

func (f topicFilter) matches(e *saltpeter.Event) bool {
	return len(f) == 0 || slices.ContainsFunc(f, func(topic string) bool {
		kind, name, hasName := strings.Cut(topic, ":")
		switch {
		case hasName && kind == "job":
			return e.Job == name
		case hasName:
			return e.Run == name
		}
		return topic == eventTopic(e.Type)
	})
}

func eventTopic(t saltpeter.EventType) string {
	switch t {
	case saltpeter.EventRunClaimed, saltpeter.EventRunFinished, saltpeter.EventRunKilled, saltpeter.EventNoTargets,
		saltpeter.EventLauncherError, saltpeter.EventKnownFailureSet, saltpeter.EventKnownFailureCleared,
		saltpeter.EventRetryDropped, saltpeter.EventStartPlanned, saltpeter.EventStartDropped:
		return "runs"
	case saltpeter.EventMachineStarted, saltpeter.EventMachineResult, saltpeter.EventMachineMaintenance,
		saltpeter.EventSoftTimeout:
		return "machines"
	case saltpeter.EventOverlap, saltpeter.EventSkipped:
		return "skips"
	case saltpeter.EventWindowSet, saltpeter.EventWindowLifted:
		return "maintenance"
	case saltpeter.EventAlertRaised, saltpeter.EventAlertEnded, saltpeter.EventOutput:
		return "alerts"
	default:
		return "cluster"
	}
}

// changeFeedStream streams the change feed to one client.
type changeFeedStream struct {
	*eventStream
	feed          summary.Feed
	epoch         uint64
	topics        topicFilter
	next          uint64 // sequence number of the next event
	resumeAfterID string // event ID that the client asked to resume after
	leader        string // leader at the time of the last check
}

// getEvents streams the change feed as server-sent events. The client may pass an event ID to resume after, in the
// Last-Event-ID header or the "since" parameter. The ID "0" starts at the oldest available event. Without an ID, only
// new events are sent. With follow=false, the stream stops at the end of the feed.
func (c *apiCall) getEvents() error {
	_, hasFollow := c.params["follow"]
	follow := !hasFollow || c.boolParam("follow")
	s := &changeFeedStream{
		eventStream: &eventStream{c: c}, feed: c.srv.cfg.Node.Events(), resumeAfterID: c.r.Header.Get("Last-Event-ID"),
	}
	if since, present := c.params["since"]; present && s.resumeAfterID == "" {
		s.resumeAfterID = since
	}
	s.topics = c.parseEventTopicFilter()
	if err := s.seekToStart(); err != nil {
		return err
	}
	release, err := c.beginStream()
	if err != nil {
		return err
	}
	defer release()
	started := startEventStream(c)
	started.buf.Write(s.buf.Bytes()) // carry over the gap event that seekToStart may have queued
	s.eventStream = started
	if len(s.topics) == 0 || slices.Contains(s.topics, "cluster") {
		s.pollInterval = leaderPollInterval
		s.leader = c.srv.cfg.Node.Contact().Leader
	}
	if follow {
		// Send an ID now, so that a client that is disconnected before the first event can resume.
		s.queueID(eventID(s.epoch, s.next-1))
	}
	if c.r.Method != http.MethodHead {
		s.run(follow)
	}
	return nil
}

// seekToStart chooses the first event to send, based on the event ID that the client wants to resume after.
//
// Unless the client asked for a stale read, it first waits until this node has applied all acknowledged writes.
// Otherwise old writes could be streamed as new events.
func (s *changeFeedStream) seekToStart() error {
	view, err := s.c.readStateForRequest()
	if err != nil {
		return err
	}
	s.epoch = view.Epoch()
	first, next := s.feed.Bounds()
	switch s.resumeAfterID {
	case "":
		s.next = next
		return nil
	case "0":
		s.next = first
		return nil
	}
	epoch, seq, ok := parseEventID(s.resumeAfterID)
	if !ok {
		return invalidParamError("since", s.resumeAfterID, "the id of an event, or 0")
	}
	s.next = seq + 1
	if epoch != s.epoch || s.next < first {
		s.next = first
		s.queueGapEvent()
	}
	return nil
}

func (s *changeFeedStream) queueGapEvent() {
	s.queueEvent("gap", "", api.EventGap{Since: s.resumeAfterID, Next: eventID(s.epoch, s.next-1)})
}

// run sends the available events. If follow is set, it then keeps sending new events as they arrive.
func (s *changeFeedStream) run(follow bool) {
	for {
		changed := s.feed.Moved()
		more, err := s.queueEventBatch()
		if err != nil {
			s.c.srv.cfg.Log.Error("read change feed", "request", s.c.actor.Request, "err", err)
			return
		}
		if !s.flush() {
			return
		}
		if !more && (!follow || !s.waitForMore(changed)) {
			return
		}
	}
}

// queueEventBatch queues the next batch of events for sending, and reports whether more are available.
func (s *changeFeedStream) queueEventBatch() (more bool, err error) {
	if first, _ := s.feed.Bounds(); s.next < first {
		s.resumeAfterID = eventID(s.epoch, s.next-1)
		s.next = first
		s.queueGapEvent() // the events expired while the client was reading
	}
	count := 0
	err = s.feed.Events(s.next, func(e saltpeter.Event) bool {
		if count == eventBatchSize {
			more = true
			return false
		}
		count++
		s.next = e.Seq + 1
		if s.topics.matches(&e) {
			event := toAPIEvent(s.epoch, &e)
			s.queueEvent(event.Type, event.ID, event)
		}
		return true
	})
	return more, err
}

// Leader events are generated by each node, because nothing can be recorded without a leader. They are not part of the
// change feed, so they are never replayed.
const (
	eventLeaderLost = "leader-lost"
	eventLeaderWon  = "leader-won"

	leaderPollInterval = time.Second
)

// queueLeaderChange queues an event if this node has lost its leader or has a new one.
func (s *changeFeedStream) queueLeaderChange() {
	current := s.c.srv.cfg.Node.Contact().Leader
	if s.pollInterval == 0 || current == s.leader {
		return
	}
	e := api.Event{
		ID: eventID(s.epoch, s.next-1), Type: eventLeaderWon, Time: api.TimeOf(s.c.srv.cfg.Now()), Text: current,
	}
	if current == "" {
		e.Type, e.Text = eventLeaderLost, s.leader
	}
	s.leader = current
	s.queueEvent(e.Type, "", e)
}

// waitForMore waits for new events and reports whether the stream should continue.
//
// The stream ends when the cluster begins a new event history (epoch), as it does after a restore. A client that then
// reconnects with its old event ID is told that events are missing.
func (s *changeFeedStream) waitForMore(changed <-chan struct{}) bool {
	if !s.eventStream.waitForMore(changed) {
		return false
	}
	// A keep-alive is queued, so send the current position with it.
	if s.buf.Len() > 0 {
		s.queueID(eventID(s.epoch, s.next-1))
	}
	s.queueLeaderChange()
	view, err := s.c.srv.cfg.Node.Read(s.c.r.Context(), true)
	return err == nil && view.Epoch() == s.epoch
}
