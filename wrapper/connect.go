package wrapper

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/wire"
)

// steadyAfter is how long a connection must have worked for its end to count as the first break.
const steadyAfter = 5 * time.Second

// leaderless is the longest pause between two looks for a node that hears a leader, while the one in use answers and hears none.
// When there is a leader again, most wrappers learn it from the node in use; the others find another node before they are taken
// for lost.
const leaderless = 40 * time.Second

// link is one connection of a session: what is to be sent on it, and what was learnt from it.
type link struct {
	Link
	url       string
	challenge *wire.Message
	cancel    context.CancelFunc
	out       chan outItem // to the writer, which takes the next when it is done with the last
	next      *outItem     // built, not taken yet
	control   []*wire.Message

	hello    bool // hello was sent and is not answered
	retryAt  time.Time
	accepted bool // hello or resume was answered: the node works for us
	opened   time.Time
	age      time.Duration // of the leader contact as last reported; negative = never
	waiting  time.Time     // since when an answer is due; zero = none is
	beatAt   time.Time
	beats    uint64
	targets  []*targetConn // by ordinal
	numbers  int           // how many ordinals were given
	parting                // of a wrapper that waits
}

// targetConn is a target's place on one connection.
type targetConn struct {
	ord     int // what stands for the target there
	t       *target
	mayAsk  bool // hello's answer lists it
	open    bool // the node takes the winner's updates
	resume  time.Time
	resumed bool // resume was sent and is not answered

	pos                                          uint64 // the number to send next
	low                                          uint64 // everything below it is in the replicated state, as this node said
	startedSent, softSent, remarkSent, finalSent bool
}

type outItem struct {
	msg   *wire.Message
	frame wire.Frame
}

type inbound struct {
	l   *link
	msg *wire.Message
	err error
}

// run starts the link's reader and writer. They end with ctx or with the connection.
func (l *link) run(ctx context.Context, s *Session) {
	ctx, l.cancel = context.WithCancel(ctx)
	tell := func(in inbound) bool {
		select {
		case s.inbound <- in:
			return in.err == nil
		case <-ctx.Done():
			return false
		}
	}
	s.wg.Go(func() {
		for ok := true; ok; {
			m, err := l.Recv(ctx)
			ok = tell(inbound{l, m, err})
		}
	})
	s.wg.Go(func() {
		for {
			var err error
			select {
			case item := <-l.out:
				if item.msg != nil {
					err = l.Send(ctx, item.msg)
				} else {
					err = l.SendFrame(ctx, &item.frame)
				}
			case <-ctx.Done():
				return
			}
			if err != nil {
				tell(inbound{l, nil, err})
				return
			}
		}
	})
}

// offer gives the channel and the item to send next; a nil channel if there is none. Updates of targets are only taken from
// a session that is given.
func (l *link) offer(updates *Session) (chan<- outItem, outItem) {
	if l == nil {
		return nil, outItem{}
	}
	if l.next == nil && len(l.control) > 0 {
		l.next = &outItem{msg: l.control[0]}
		l.control = l.control[1:]
	}
	if l.next == nil && updates != nil {
		l.next = updates.nextUpdate(l)
	}
	if l.next == nil {
		return nil, outItem{}
	}
	return l.out, *l.next
}

// queue adds a control message to which the gateway owes an answer.
func (l *link) queue(m *wire.Message, now time.Time) {
	l.control = append(l.control, m)
	if l.waiting.IsZero() {
		l.waiting = now
	}
}

// sick reports whether other nodes should be tried: this one is silent, or cut off from the leader.
func (l *link) sick(now time.Time) bool { return l.age < 0 || l.age > sickAfter || l.silent(now) }

func (l *link) silent(now time.Time) bool {
	return !l.waiting.IsZero() && now.Sub(l.waiting) > sickAfter
}

// connOf gives a target's place on the connection, nil if it has none.
func (l *link) connOf(t *target) *targetConn {
	if l == nil {
		return nil
	}
	for _, place := range l.targets {
		if place.t == t {
			return place
		}
	}
	return nil
}

// at gives the place that an ordinal stands for, nil if there is none any more.
func (l *link) at(ord int) *targetConn {
	i, ok := slices.BinarySearchFunc(l.targets, ord, func(place *targetConn, ord int) int { return cmp.Compare(place.ord, ord) })
	if !ok {
		return nil
	}
	return l.targets[i]
}

// add gives a target the next ordinal.
func (l *link) add(place *targetConn) {
	place.ord = l.numbers
	l.numbers++
	l.targets = append(l.targets, place)
}

// tendDial dials when there is no connection, and tries other nodes when the one in use is sick.
func (s *Session) tendDial(ctx context.Context) {
	if s.cand != nil && s.now.Sub(s.cand.opened) > sickAfter {
		s.drop(s.cand, "no answer")
	}
	switch {
	case s.dialing || s.cand != nil || s.mute():
		return
	case s.cur != nil && !s.cur.sick(s.now):
		if !s.cur.waiting.IsZero() {
			s.wakeBy(s.cur.waiting.Add(sickAfter + time.Millisecond))
		}
		return
	case s.now.Before(s.dialAt):
		s.wakeBy(s.dialAt)
		return
	}
	if s.cur == nil && s.tries > 0 {
		s.askOthers()
	}
	urls, want := s.dialOrder()
	s.dialing = true
	s.wg.Go(func() {
		d, err := race(ctx, s.parts.Dialer, urls, want)
		select {
		case s.dialed <- raceResult{d, err}:
		case <-ctx.Done():
			if err == nil {
				d.link.Close()
			}
		}
	})
}

// mute reports whether there is nothing left to tell any node: what still runs here is not in the replicated state.
func (s *Session) mute() bool {
	return s.told && !s.waits.takes() && !slices.ContainsFunc(s.targets, func(t *target) bool { return t.phase != phaseGone && !t.disowned })
}

// dialOrder gives the URLs in an order of their own for every wrapper, so that a launch on many machines doesn't meet in one
// node; those that the launch prefers come first, those that sent us elsewhere late, the one in use last. What is dialed beside a sick
// connection must hear the leader itself.
func (s *Session) dialOrder() ([]string, func(*wire.Message) error) {
	urls := shuffled(s.urls)
	later := func(url string) int {
		if slices.Contains(s.opts.First, url) {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(urls, func(a, b string) int { return cmp.Or(cmp.Compare(s.sentAway[a], s.sentAway[b]), later(a)-later(b)) })
	cluster, waits := s.opts.Cluster, s.waits.takes() && len(s.targets) == 0
	want := func(m *wire.Message) error {
		if waits && !m.Waits {
			return errNoWaiting
		}
		return wantChallenge(m, cluster)
	}
	if s.cur == nil {
		return urls, want
	}
	if i := slices.Index(urls, s.cur.url); i >= 0 {
		urls = append(slices.Delete(urls, i, i+1), s.cur.url)
	}
	return urls, func(m *wire.Message) error { return cmp.Or(want(m), wantFresh(m)) }
}

// learnURLs takes up where gateways are now, which may be others than a node told before. Those of the launch stay: one may be an address
// that always leads to some node.
func (s *Session) learnURLs(list string) {
	told, err := parseURLs(list)
	if err != nil {
		s.log.Warn("ignoring a node's list of gateways", "err", err)
		return
	}
	s.share(told)
	s.urls, _ = preferred(slices.Concat(s.opts.URLs, told))
}

func (s *Session) onDialed(ctx context.Context, d raceResult) {
	s.dialing = false
	if d.err != nil {
		if s.tries&(s.tries-1) == 0 { // less and less often: nodes may be away for hours
			s.log.Warn("no gateway answers", "tries", s.tries+1, "err", d.err)
		}
		s.pause()
		if s.cur != nil && !s.cur.silent(s.now) {
			s.dialAt = s.now.Add(leaderless/2 + rand.N(leaderless/2))
		}
		return
	}
	l := &link{Link: d.link, url: d.url, challenge: d.challenge, out: make(chan outItem), opened: s.now, age: leaderAge(d.challenge)}
	if s.cur == nil {
		s.cur = l
	} else {
		s.cand = l
	}
	l.run(ctx, s)
	s.open(l)
}

// pause sets the time of the next dial. Beside a connection that is only cut off from the leader there is less hurry.
func (s *Session) pause() {
	wait := backoff(s.tries)
	if s.cur != nil {
		wait *= 3
	}
	s.dialAt = s.now.Add(wait)
	s.tries++
}

// open begins on a new connection: with hello if a run may still be asked for, else by resuming all targets.
func (s *Session) open(l *link) {
	if !s.helloRefused && s.wantsStart() && (s.waits == nil || l.challenge.Waits) {
		l.hello = true
		l.queue(s.hello(l), s.now)
		return
	}
	for _, t := range s.targets {
		s.connFor(l, t)
	}
}

// wantsStart reports whether anything is still to be asked.
func (s *Session) wantsStart() bool {
	if !s.told || s.waits.takes() {
		return true
	}
	return slices.ContainsFunc(s.targets, func(t *target) bool {
		return t.phase == phaseNew || t.phase == phaseLock || t.phase == phaseAsk || t.phase == phaseLocked
	})
}

// connFor gives a target a place on the connection, where it is resumed, unless nobody needs to hear of it any more.
func (s *Session) connFor(l *link, t *target) {
	if t.phase == phaseGone || t.disowned {
		return
	}
	l.add(&targetConn{t: t, resume: s.now})
}

// tendLink sends what is due: heartbeats, hello and resume again after a retry.
func (s *Session) tendLink(l *link) {
	if l == nil {
		return
	}
	if !l.retryAt.IsZero() {
		if s.now.Before(l.retryAt) {
			s.wakeBy(l.retryAt)
		} else {
			l.retryAt = time.Time{}
			l.queue(s.hello(l), s.now)
		}
	}
	for _, place := range l.targets {
		if place.resume.IsZero() {
			continue
		}
		if s.now.Before(place.resume) {
			s.wakeBy(place.resume)
			continue
		}
		place.resume, place.resumed = time.Time{}, true
		m := s.introduce(wire.TypeResume)
		m.Run, m.Secret, m.Launch, m.RunNum, m.Target = place.ord, place.t.secret[:], place.t.launch, place.t.entry.RunNum, place.t.entry.Target
		l.queue(m, s.now)
	}
	s.tendParting(l)
	s.tendBeat(l) // from the first moment: the answer tells whether the node still hears the leader
}

// setBeat sets the time between heartbeats. One goes out at once, to say so.
func (s *Session) setBeat(every time.Duration) {
	if s.waits != nil {
		every = min(every, s.beat) // runs of different settings share the connection
	}
	if every = max(every, minRetry); every == s.beat {
		return
	}
	s.beat = every
	for _, l := range []*link{s.cur, s.cand} {
		if l != nil {
			l.beatAt = time.Time{}
		}
	}
}

func (s *Session) tendBeat(l *link) {
	if due := l.beatAt.Add(s.beat); s.now.Before(due) {
		s.wakeBy(due)
		return
	}
	l.beatAt = s.now
	l.beats++
	if len(l.control) < 16 { // a connection that takes nothing needs no more of them
		l.queue(&wire.Message{Type: wire.TypeBeat, N: l.beats, AfterMS: s.beat.Milliseconds()}, s.now)
	}
	s.wakeBy(s.now.Add(s.beat))
}

// accept notes that a node works for us; one that was tried beside another takes its place.
func (s *Session) accept(l *link) {
	l.accepted = true
	if l == s.cand {
		old := s.cur
		s.cur, s.cand = l, nil
		s.drop(old, "another node is closer to the leader")
	}
}

// drop gives a connection up.
func (s *Session) drop(l *link, why string) {
	if l == nil {
		return
	}
	s.log.Info("connection given up", "url", l.url, "why", why)
	if l.cancel != nil {
		l.cancel()
	}
	l.Close()
	if l.accepted && s.now.Sub(l.opened) > steadyAfter {
		s.tries = 0
	}
	switch l {
	case s.cand:
		s.cand = nil
		s.pause()
	case s.cur:
		s.cur, s.cand = s.cand, nil
		if s.cur == nil {
			s.pause()
		}
	}
}

// leaderAge reads how long ago a node last heard the leader; negative = never.
func leaderAge(m *wire.Message) time.Duration {
	if m.LeaderAge == nil || *m.LeaderAge < 0 {
		return -1
	}
	return time.Duration(*m.LeaderAge) * time.Millisecond
}
