package wrapper

import (
	"context"
	"crypto/sha256"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/wire"
)

const (
	waitIdle     = 5 * time.Minute  // without a launch, then a wrapper that waits leaves
	waitStay     = time.Hour        // the same, from when a node asked it to stay
	waitRuns     = 200              // taken by one process, then another takes over: memory grows
	waitCommand  = 10 * time.Second // that a command runs, likewise: what kills its wrapper is to take no launches along
	waitLook     = 5 * time.Second  // between two looks at the program's file
	succeedAgain = time.Minute      // until a successor is started again that did not come
	partingLimit = 5 * time.Second  // for a node's word that it hands over no more launches
	remarkFor    = time.Second      // the journal is not read again for the next launch
	maxNumbers   = 1 << 15          // ordinals of one connection; frames have room for twice as many
)

// Handover is how one wrapper that waits follows another.
type Handover interface {
	// Replaced reports whether the program's file is another than the one that runs.
	Replaced() bool
	// Start starts the program as it is now, and returns when that waits in this one's place. ErrNoSuccessor says that it can't.
	Start(ctx context.Context) error
	// Ready tells whoever started this one that it waits.
	Ready()
}

// ErrNoSuccessor says that the program that lies on the machine now can't wait: whoever needs one starts another.
var ErrNoSuccessor = errors.New("no wrapper can wait in this one's place")

// waiting is what a session has beside that takes its machine's launches as they come. A nil one takes none.
type waiting struct {
	since  time.Duration // CLOCK_BOOTTIME at its start
	last   time.Time     // when something was launched, at first the start
	stay   time.Time     // until when nodes want it to stay
	taken  int           // runs
	looked time.Time     // at the program's file
	remark time.Time     // when the journal was read

	succeeding bool      // a successor is on its way
	succeedAt  time.Time // not before
	done       bool      // takes no more launches
	doneAt     time.Time
}

// parting is how far a wrapper that waits has come on a connection.
type parting struct {
	waits bool // it said that it waits there
	told  bool // and that it takes no more launches
	over  bool // which the node has heard: none is on its way any more
}

// takes reports whether launches are taken.
func (w *waiting) takes() bool { return w != nil && !w.done }

// heard takes a node's word whether it should stay though nothing is launched.
func (w *waiting) heard(stay bool, now time.Time) {
	if w != nil && stay {
		w.stay = now.Add(waitStay)
	}
}

// beginWaiting spreads the dials of wrappers that were started together.
func (s *Session) beginWaiting() {
	if s.waits == nil {
		return
	}
	s.waits.since, s.waits.last = s.parts.Boot(), s.began
	if s.opts.Spread > 0 {
		s.dialAt = s.began.Add(rand.N(s.opts.Spread))
	}
}

// wait is the first message of a wrapper that waits, on each connection.
func (s *Session) wait(l *link) *wire.Message {
	m := s.introduce(wire.TypeWait)
	l.waits = s.waits.takes()
	m.Place, m.SinceMS, m.Done = s.opts.Place, s.waits.since.Milliseconds(), !l.waits
	s.prove(m, wire.WaitTranscript(s.opts.Cluster, s.opts.Machine, l.challenge.Challenge, l.Exporter()))
	return m
}

// onAwaited takes a node's word that it hands over launches, or knows who speaks: what is not granted is asked for there.
func (s *Session) onAwaited(l *link) {
	if s.parts.Succession != nil {
		s.parts.Succession.Ready()
	}
	for _, t := range s.targets {
		if l.connOf(t) == nil && t.phase != phaseGone && !t.disowned {
			s.place(l, t)
		}
	}
}

// onLaunch takes what is launched.
func (s *Session) onLaunch(l *link, m *wire.Message) {
	w := s.waits
	if w == nil || s.stopped {
		return
	}
	if now := s.renamed(); now != "" { // its wrappers start what is launched there
		if !w.done {
			s.takeNoMore("the minion is called " + now + " now")
		}
		return
	}
	if s.now.Sub(w.remark) >= remarkFor {
		s.remark, w.remark = s.orphans(), s.now
	}
	w.last = s.now
	for _, e := range m.Runs {
		t := s.learn(e, m.Launch)
		if l.connOf(t) == nil {
			w.taken++
			s.place(l, t)
		}
	}
	if l.numbers >= maxNumbers {
		s.drop(l, "its numbers are used up")
	}
}

// renamed gives the minion's name if it got another one since this wrapper was started.
func (s *Session) renamed() string {
	if s.parts.Minion == nil {
		return ""
	}
	return s.parts.Minion.Renamed()
}

// claim completes what is said of a target before it is granted: of a wrapper that waits, a node knows only by that what it speaks of.
func (s *Session) claim(place *targetConn, m wire.Message) *wire.Message {
	m.Run = place.ord
	if s.waits == nil {
		return &m
	}
	t := place.t
	nonce := sha256.Sum256(t.secret[:])
	m.Launch, m.RunNum, m.Target, m.Nonce = t.launch, t.entry.RunNum, t.entry.Target, nonce[:]
	if m.Type == wire.TypeStart {
		m.Text = s.remark
	}
	return &m
}

// tendWaiting forgets what is over, and sees whether it is time to leave, or for a successor.
func (s *Session) tendWaiting(ctx context.Context) {
	w := s.waits
	if w == nil {
		return
	}
	s.forgetGone()
	if w.done {
		return
	}
	leave := w.last.Add(waitIdle)
	if w.stay.After(leave) {
		leave = w.stay
	}
	switch {
	case s.stopped, s.helloRefused:
		s.takeNoMore("no launch is handed over")
	case !s.now.Before(leave):
		s.takeNoMore("nothing was launched for a while")
	default:
		s.wakeBy(leave)
		s.tendSuccession(ctx)
	}
}

// forgetGone keeps what is over from taking memory. A node that speaks of it is not heard.
func (s *Session) forgetGone() {
	gone := func(t *target) bool { return t.phase == phaseGone }
	if !slices.ContainsFunc(s.targets, gone) {
		return
	}
	s.targets = slices.DeleteFunc(s.targets, gone)
	for _, l := range []*link{s.cur, s.cand} {
		if l != nil {
			l.targets = slices.DeleteFunc(l.targets, func(place *targetConn) bool { return gone(place.t) })
		}
	}
	if len(s.targets) == 0 {
		s.beat = defaultBeat
	}
}

// tendSuccession has another wrapper wait in this one's place, once that is better.
func (s *Session) tendSuccession(ctx context.Context) {
	w := s.waits
	if s.parts.Succession == nil || w.succeeding {
		return
	}
	if s.now.Before(w.succeedAt) {
		s.wakeBy(w.succeedAt)
		return
	}
	why := s.whySucceeded()
	if why == "" {
		return
	}
	s.log.Info("another wrapper is to wait in this one's place", "why", why)
	w.succeeding = true
	s.wg.Go(func() {
		err := s.parts.Succession.Start(ctx)
		select {
		case s.events <- event{kind: eventSucceeded, err: err}:
		case <-ctx.Done():
		}
	})
}

// whySucceeded says why another wrapper should take the next launches; empty = this one may.
func (s *Session) whySucceeded() string {
	w := s.waits
	if w.taken >= waitRuns {
		return "it has taken many runs"
	}
	for _, t := range s.targets {
		if t.phase != phaseRun {
			continue
		}
		long := t.began.Add(waitCommand)
		if !s.now.Before(long) {
			return "a command runs for long"
		}
		s.wakeBy(long)
	}
	if look := w.looked.Add(waitLook); s.now.Before(look) {
		s.wakeBy(look)
		return ""
	}
	w.looked = s.now
	s.wakeBy(s.now.Add(waitLook))
	if s.parts.Succession.Replaced() {
		return "the program was replaced"
	}
	return ""
}

// onSucceeded hears whether another waits now. Until then this one does.
func (s *Session) onSucceeded(err error) {
	w := s.waits
	w.succeeding, w.succeedAt = false, s.now.Add(succeedAgain)
	switch {
	case w.done:
	case err == nil:
		s.takeNoMore("another wrapper waits in this one's place")
	case errors.Is(err, ErrNoSuccessor):
		s.takeNoMore(err.Error())
	default:
		s.log.Warn("no other wrapper came", "err", err)
	}
}

// takeNoMore ends the waiting; what was taken is done to its end.
func (s *Session) takeNoMore(why string) {
	s.log.Info("no longer accepting launches", "why", why)
	s.waits.done, s.waits.doneAt = true, s.now
}

// tendParting tells a node that no more launches are taken.
func (s *Session) tendParting(l *link) {
	if s.waits != nil && s.waits.done && l.waits && !l.told {
		l.told = true
		l.queue(&wire.Message{Type: wire.TypeWait, Done: true}, s.now)
	}
}

// waitedEnough reports whether no launch may come any more: the node in use has heard that none is taken.
func (s *Session) waitedEnough() bool {
	w := s.waits
	switch {
	case !w.done:
		return false
	case s.cur == nil, !s.cur.waits, s.cur.over:
		return true
	}
	end := w.doneAt.Add(partingLimit)
	s.wakeBy(end)
	return !s.now.Before(end)
}
