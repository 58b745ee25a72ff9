package wsgateway

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/wire"
)

// Waiters is told on which machines a wrapper waits for launches, connected to this node.
type Waiters interface {
	// Wanted reports whether any may wait.
	Wanted() bool
	// Stay reports whether those to which nothing is launched should stay all the same.
	Stay() bool
	// Came tells of one that has proved which machine it is, Gone that it takes no more launches. They come in order.
	Came(w Waiter)
	Gone(w Waiter)
}

// Waiter is a wrapper that waits.
type Waiter interface {
	Sight() saltpeter.StandbyInfo
	// Launch hands over a launch's runs; false says that the wrapper certainly did not get them.
	Launch(id saltpeter.LaunchID, runs []saltpeter.LaunchedRun) bool
}

const (
	maxPlace = 4096
	// quietWaiter is after how much silence nothing is handed to a wrapper that waits: its machine may be stopped.
	quietWaiter = 10 * time.Second
	// asksAside is how many asks of a wrapper that waits are under way at a time.
	asksAside = 256
	// refusedFor is for how long a refused run is remembered: its wrapper may say that it did not start it.
	refusedFor = time.Minute
	// proveSoon is when a key is looked at again that could not be had.
	proveSoon = time.Minute
)

// waiter is what a session has beside that takes launches as they come. A nil one says that the session is for one launch.
type waiter struct {
	s          *session
	sight      saltpeter.StandbyInfo
	proof      *wire.Proof
	transcript []byte

	numbers int           // ordinals below it were given; the reader's
	proved  time.Time     // when its key was looked at; the reader's
	proving atomic.Bool   // it is being looked at
	late    atomic.Bool   // it could not be had: look again soon
	revoked atomic.Bool   // it is not accepted any more: nothing is started
	mark    atomic.Value  // of the key when it was looked at, a string
	heard   atomic.Int64  // when it last said something, in ns since began
	began   time.Time     // of this session
	taking  bool          // launches are handed over; the reader's
	owed    atomic.Int32  // runs that were handed over and not asked for
	slots   chan struct{} // one per ask that is under way
	asks    sync.WaitGroup
}

func (g *Gateway) mayWait() bool { return g.cfg.Waiters != nil && g.cfg.Waiters.Wanted() }

// wait takes a wrapper that waits, and later its word that it takes no more launches.
func (s *session) wait(ctx context.Context, m *wire.Message) error {
	if s.waits != nil {
		if !m.Done {
			return violation("second wait")
		}
		s.waits.takeNoMore()
		return s.send(&wire.Message{Type: wire.TypeRuns})
	}
	if s.claimed != nil || s.told || s.helloOver {
		return violation("wait after hello")
	}
	sight, err := checkWait(m)
	if err != nil {
		return err
	}
	if !s.g.mayWait() {
		s.helloOver = true
		return s.send(&wire.Message{Type: wire.TypeRefused, Text: "no wrapper may wait here"})
	}
	w := &waiter{s: s, sight: *sight, proof: m.Proof, began: time.Now(), slots: make(chan struct{}, asksAside)}
	w.mark.Store(w.keyMark())
	if ok, err := s.identify(ctx, m, func(exporter []byte) []byte {
		w.transcript = wire.WaitTranscript(s.g.cfg.Cluster, m.Machine, s.challenge[:], exporter)
		return w.transcript
	}); err != nil || !ok {
		return err
	}
	if !s.g.addMachine(sight.Machine) {
		return tooMany
	}
	w.proved = w.began
	s.mu.Lock()
	s.waits, s.told = w, true
	s.mu.Unlock()
	s.becomeKnown()
	if err := s.send(&wire.Message{Type: wire.TypeRuns}); err != nil || m.Done {
		return err
	}
	w.taking = true
	s.g.cfg.Waiters.Came(w)
	return nil
}

func checkWait(m *wire.Message) (*saltpeter.StandbyInfo, error) {
	switch {
	case m.Version != wire.Version:
		return nil, violation("protocol version is not spoken here")
	case m.Machine == "" || max(len(m.Machine), len(m.BootID), len(m.Host), len(m.Build)) > maxName || len(m.Place) > maxPlace || m.SinceMS < 0:
		return nil, malformed("wait without machine, or too long")
	}
	return &saltpeter.StandbyInfo{Machine: m.Machine, BootID: m.BootID, Host: m.Host, Version: m.Build, Place: m.Place,
		Since: time.Duration(m.SinceMS) * time.Millisecond}, nil
}

// Sight implements Waiter.
func (w *waiter) Sight() saltpeter.StandbyInfo { return w.sight }

// Launch implements Waiter.
func (w *waiter) Launch(id saltpeter.LaunchID, runs []saltpeter.LaunchedRun) bool {
	if w.revoked.Load() || time.Since(w.began)-time.Duration(w.heard.Load()) > quietWaiter {
		return false
	}
	s := w.s
	s.mu.Lock()
	defer s.mu.Unlock()
	live := int(w.owed.Load()) + len(runs)
	for _, l := range s.targets {
		if !l.over {
			live++
		}
	}
	if s.closing() || live > s.g.lim.Waiting {
		return false
	}
	w.owed.Add(int32(len(runs)))
	err := s.sendLocked(&wire.Message{Type: wire.TypeLaunch, Launch: id.String(), Runs: entriesOf(runs)})
	s.endOn(err)
	return err == nil
}

// takeNoMore has nothing handed over any more. What was is on its way before the answer.
func (w *waiter) takeNoMore() {
	if w.taking {
		w.taking = false
		w.s.g.cfg.Waiters.Gone(w)
	}
}

// end waits for what is under way, whose context has ended.
func (w *waiter) end() {
	w.takeNoMore()
	w.asks.Wait()
}

// note takes down that the wrapper said something.
func (w *waiter) note() {
	if w != nil {
		w.heard.Store(int64(time.Since(w.began)))
	}
}

// priceOf gives what an ask costs. The one for a run that was handed over is expected.
func (w *waiter) priceOf(m *wire.Message) float64 {
	if w == nil || m.Type != wire.TypeStart || w.owed.Load() <= 0 {
		return askCost
	}
	w.owed.Add(-1)
	return 1
}

// aside has f ask the leader. Of a wrapper that waits it does so beside the reader: what is launched together is asked for together.
func (w *waiter) aside(ctx context.Context, f func(context.Context) error) error {
	if w == nil {
		return f(ctx)
	}
	select {
	case w.slots <- struct{}{}:
	case <-w.s.done:
		return peerLeft
	}
	w.asks.Go(func() {
		defer func() { <-w.slots }()
		if err := f(ctx); err != nil {
			w.s.mu.Lock()
			defer w.s.mu.Unlock()
			w.s.endOn(err)
		}
	})
	return nil
}

// named gives the target that an ask is about: one of hello's answer, or what a wrapper that waits says with it.
func (s *session) named(m *wire.Message) (*targetSession, error) {
	w := s.waits
	if w == nil || m.RunNum == 0 {
		return s.target(m.Run), nil
	}
	launch, err := saltpeter.ParseLaunchID(m.Launch)
	if err != nil || len(m.Nonce) != len(saltpeter.Nonce{}) || len(m.Text) > maxText {
		return nil, malformed("ask without launch or nonce")
	}
	l, err := s.bind(m.Run, saltpeter.TargetRef{Run: m.RunNum, Target: m.Target})
	if err != nil {
		return nil, err
	}
	w.numbers = max(w.numbers, m.Run+1)
	c := &claimed{nonce: saltpeter.Nonce(m.Nonce), sight: saltpeter.WrapperInfo{
		Launch: launch, Machine: w.sight.Machine, BootID: w.sight.BootID, Host: w.sight.Host, Version: w.sight.Version,
	}}
	if m.Type == wire.TypeStart {
		c.sight.Remark = m.Text
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	l.asks = c
	return l, nil
}

// knew reports whether an ordinal stood for a run that is over, and forgotten here.
func (w *waiter) knew(run int) bool { return w != nil && run < w.numbers }

// settled gives the targets that are over, and takes them out. Called with mu held.
func (s *session) settled(run int, ref saltpeter.TargetRef) (gone []*targetSession) {
	if s.waits == nil {
		return nil
	}
	kept := s.targets[:0]
	for _, l := range s.targets {
		over := l.over && !l.ackDue && !l.queued && len(l.waiting) == 0
		again := l.ref == ref && l.run < run && !l.won // handed over again, after its wrapper had left it
		if over || again || !l.refused.IsZero() && time.Since(l.refused) > refusedFor {
			gone = append(gone, l)
		} else {
			kept = append(kept, l)
		}
	}
	clear(s.targets[len(kept):])
	s.targets = kept
	return gone
}

// proveAgain sees now and then whether the machine's key is still accepted: nothing is handed to one whose key was taken away.
func (w *waiter) proveAgain(ctx context.Context) error {
	if w == nil || !w.taking || w.proving.Load() {
		return nil
	}
	if due := time.Since(w.proved); due < w.s.g.lim.ProveEvery && !(w.late.Load() && due >= proveSoon) {
		return nil
	}
	w.proved = time.Now()
	w.proving.Store(true)
	return w.aside(ctx, func(ctx context.Context) error {
		defer w.proving.Store(false)
		return w.proveNow(ctx)
	})
}

// keyMark gives what changes with the machine's key.
func (w *waiter) keyMark() string {
	if w.s.g.cfg.KeyMark == nil {
		return ""
	}
	return w.s.g.cfg.KeyMark(w.sight.Machine)
}

// mayStart reports whether the machine's key is still accepted. It is looked at where that has changed.
func (w *waiter) mayStart(ctx context.Context) (bool, error) {
	if w == nil || !w.revoked.Load() && w.mark.Load() == w.keyMark() {
		return true, nil
	}
	err := w.proveNow(ctx)
	return !w.revoked.Load(), err
}

// proveNow looks at the machine's key. Without an accepted one it starts nothing more, and has to leave when its commands have ended.
func (w *waiter) proveNow(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, w.s.g.lim.Ask)
	defer cancel()
	mark := w.keyMark()
	err := w.s.g.cfg.Identity.Verify(ctx, w.sight.Machine, w.proof, w.transcript)
	w.late.Store(err != nil)
	switch {
	case err == nil:
		w.mark.Store(mark)
		w.revoked.Store(false)
	case errors.Is(err, ErrIdentityRefused) || errors.Is(err, ErrNoKey):
		if !w.revoked.Swap(true) {
			w.s.g.log.Warn("machine's key is not accepted any more", "machine", w.sight.Machine, "err", err)
		}
		if !w.s.works() {
			return violation("the machine's key is not accepted any more")
		}
	}
	return nil // that no master answers says nothing
}

// works reports whether a command of this session runs, of which the replicated state is still to learn.
func (s *session) works() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.targets, func(l *targetSession) bool { return l.won && !l.over })
}
