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

// eventBatch is how many events are read at a time.
const eventBatch = 256

func eventOf(epoch uint64, e *saltpeter.Event) api.Event {
	out := api.Event{
		ID: eventID(epoch, e.Seq), Type: e.Type.String(), Time: api.Time(e.Millis), Job: e.Job, Group: e.Group, Run: e.Run, Machine: e.Machine,
		State: e.State, Actor: e.Actor, Again: e.Again, Text: e.Text, Request: e.Request,
	}
	if e.Type == saltpeter.EventMachineResult {
		out.Code = &e.Code
	}
	if e.Type == saltpeter.EventRunFinished {
		out.OK, out.Counted, out.Retry = &e.OK, &e.Counted, api.Time(e.RetryMillis)
	}
	return out
}

func eventID(epoch, seq uint64) string {
	return strconv.FormatUint(epoch, 10) + "-" + strconv.FormatUint(seq, 10)
}

func parseEventID(id string) (epoch, seq uint64, ok bool) {
	first, second, found := strings.Cut(id, "-")
	epoch, err1 := strconv.ParseUint(first, 10, 64)
	seq, err2 := strconv.ParseUint(second, 10, 64)
	return epoch, seq, found && err1 == nil && err2 == nil
}

// topics restrict a stream of events; none lets everything pass.
type topics []string

const topicHint = "a list of runs, machines, skips, maintenance, alerts, cluster, job:NAME, run:ID (a comma in a name is written %2C)"

// topicName reads a name that stands in a list.
var topicName = strings.NewReplacer("%2C", ",", "%2c", ",", "%25", "%")

func (c *call) topics() topics {
	text, given := c.params["topics"]
	if !given {
		return nil
	}
	var out topics
	for word := range strings.SplitSeq(text, ",") {
		kind, name, named := strings.Cut(word, ":")
		switch {
		case named && (kind == "job" || kind == "run") && name != "":
		case slices.Contains([]string{"runs", "machines", "skips", "maintenance", "alerts", "cluster"}, word):
		default:
			c.refuse(badParam("topics", word, topicHint))
		}
		out = append(out, topicName.Replace(word))
	}
	return out
}

func (t topics) match(e *saltpeter.Event) bool {
	return len(t) == 0 || slices.ContainsFunc(t, func(topic string) bool {
		kind, name, named := strings.Cut(topic, ":")
		switch {
		case named && kind == "job":
			return e.Job == name
		case named:
			return e.Run == name
		}
		return topic == topicOf(e.Type)
	})
}

func topicOf(t saltpeter.EventType) string {
	switch t {
	case saltpeter.EventRunClaimed, saltpeter.EventRunFinished, saltpeter.EventRunKilled, saltpeter.EventNoTargets, saltpeter.EventLauncherError, saltpeter.EventKnownSet, saltpeter.EventKnownLifted,
		saltpeter.EventRetryDropped:
		return "runs"
	case saltpeter.EventMachineStarted, saltpeter.EventMachineResult, saltpeter.EventMachineMaintenance, saltpeter.EventSoftTimeout:
		return "machines"
	case saltpeter.EventOverlap, saltpeter.EventSkipped:
		return "skips"
	case saltpeter.EventWindowSet, saltpeter.EventWindowLifted:
		return "maintenance"
	case saltpeter.EventAlertRaised, saltpeter.EventAlertEnded:
		return "alerts"
	default:
		return "cluster"
	}
}

// feedStream is one request for the change feed on its way.
type feedStream struct {
	*eventStream
	feed   summary.Feed
	epoch  uint64
	topics topics
	next   uint64 // number of the next event
	since  string // as the client gave it
	leader string // that this node knew the last time
}

// getEvents streams the change feed as server-sent events: after the id in Last-Event-ID or since ("0" is the oldest there
// is), else from now on. With follow=false it ends where the feed ends.
func (c *call) getEvents() error {
	_, chosen := c.params["follow"]
	follow := !chosen || c.flag("follow")
	s := &feedStream{eventStream: &eventStream{c: c}, feed: c.s.cfg.Node.Events(), since: c.r.Header.Get("Last-Event-ID")}
	if since, given := c.params["since"]; given && s.since == "" {
		s.since = since
	}
	s.topics = c.topics()
	if err := s.position(); err != nil {
		return err
	}
	release, err := c.stream()
	if err != nil {
		return err
	}
	defer release()
	sent := startEvents(c)
	sent.buf.Write(s.buf.Bytes()) // a gap
	s.eventStream = sent
	if len(s.topics) == 0 || slices.Contains(s.topics, "cluster") {
		s.look, s.leader = lookForLeader, c.s.cfg.Node.Contact().Leader
	}
	if follow {
		s.place(eventID(s.epoch, s.next-1)) // for who is cut off before the first event
	}
	if c.r.Method != http.MethodHead {
		s.run(follow)
	}
	return nil
}

// position finds where the stream begins, after a barrier unless a stale read is asked for: what a client has seen happen
// is then behind that place.
func (s *feedStream) position() error {
	v, err := s.c.view()
	if err != nil {
		return err
	}
	s.epoch = v.Epoch()
	first, next := s.feed.Bounds()
	switch s.since {
	case "":
		s.next = next
		return nil
	case "0":
		s.next = first
		return nil
	}
	epoch, seq, ok := parseEventID(s.since)
	if !ok {
		return badParam("since", s.since, "the id of an event, or 0")
	}
	s.next = seq + 1
	if epoch != s.epoch || s.next < first {
		s.next = first
		s.gap()
	}
	return nil
}

func (s *feedStream) gap() {
	s.put("gap", "", api.EventGap{Since: s.since, Next: eventID(s.epoch, s.next-1)})
}

// run sends what there is, and then what comes.
func (s *feedStream) run(follow bool) {
	for {
		moved := s.feed.Moved()
		more, err := s.collect()
		if err != nil {
			s.c.s.cfg.Log.Error("read change feed", "request", s.c.by.Request, "err", err)
			return
		}
		if !s.flush() {
			return
		}
		if !more && (!follow || !s.pause(moved)) {
			return
		}
	}
}

// collect reads a batch and says whether there is more.
func (s *feedStream) collect() (more bool, err error) {
	if first, _ := s.feed.Bounds(); s.next < first {
		s.since, s.next = eventID(s.epoch, s.next-1), first
		s.gap() // they were dropped while the client was reading
	}
	read := 0
	err = s.feed.Events(s.next, func(e saltpeter.Event) bool {
		if read == eventBatch {
			more = true
			return false
		}
		read++
		s.next = e.Seq + 1
		if s.topics.match(&e) {
			shape := eventOf(s.epoch, &e)
			s.put(shape.Type, shape.ID, shape)
		}
		return true
	})
	return more, err
}

// Events that a node tells by itself: without a leader nothing can be recorded. They have no place in the feed, so that none comes again.
const (
	leaderLost = "leader-lost"
	leaderWon  = "leader-won"

	lookForLeader = time.Second
)

// tellLeader tells whether the leader that this node knows is gone, or another one is there.
func (s *feedStream) tellLeader() {
	now := s.c.s.cfg.Node.Contact().Leader
	if s.look == 0 || now == s.leader {
		return
	}
	e := api.Event{ID: eventID(s.epoch, s.next-1), Type: leaderWon, Time: api.TimeOf(s.c.s.cfg.Now()), Text: now}
	if now == "" {
		e.Type, e.Text = leaderLost, s.leader
	}
	s.leader = now
	s.put(e.Type, "", e)
}

// pause waits for events and reports whether to go on. A new epoch is another history: the stream ends there, and the client
// is told when it comes back with its id.
func (s *feedStream) pause(moved <-chan struct{}) bool {
	if !s.eventStream.pause(moved) {
		return false
	}
	if s.buf.Len() > 0 { // a sign of life
		s.place(eventID(s.epoch, s.next-1))
	}
	s.tellLeader()
	v, err := s.c.s.cfg.Node.Read(s.c.r.Context(), true)
	return err == nil && v.Epoch() == s.epoch
}
