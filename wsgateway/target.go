package wsgateway

import (
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/wire"
)

// targetSession is one target on one session: the updates that its winner tells, and how far the replicated state has them. All below ref is
// guarded by the session's mu.
type targetSession struct {
	s   *session
	run int // ordinal
	ref saltpeter.TargetRef

	asks *claimed // who asks for it, where that is told with the target: a wrapper that waits, or a winner who resumed

	nonce saltpeter.Nonce
	won   bool // by a grant or a resume on this session
	moved bool // a newer session of the same winner is on this node
	gone  bool // the session has ended
	over  bool // the replicated state has the final update

	next      uint64                                // the number that the next numbered update must have
	waiting   []saltpeter.Update                    // in order
	waitBytes int64                                 // weight of waiting
	flying    []saltpeter.Update                    // in a Report call, before all that waits
	queued    bool                                  // is in the batcher's queue or in a call
	told      [saltpeter.UpdateSoftTimeout + 1]bool // updates without a number that came here
	gap       bool                                  // expect was sent and not heeded yet
	pause     time.Time                             // until then the leader takes nothing numbered
	expectDue bool

	acked          uint64 // the replicated state's next number
	started, ended bool   // as in the last answer
	ackDue         bool

	refused time.Time // since when no ask for it is granted; zero = one may be

	killed   bool // a kill is committed
	killTold bool
	grace    time.Duration
}

// laterPause is how long nothing is passed on of what the leader wants to have later, however soon it comes again.
const laterPause = time.Second

func (l *targetSession) paused() bool { return !l.pause.IsZero() && time.Now().Before(l.pause) }

// maxUpdate bounds what one update weighs.
const maxUpdate = wire.MaxOutput + maxText + updateOverhead

// updateOverhead is what an update weighs beside its data, reportOverhead what a report does: numbers and keys in the log entry.
const (
	updateOverhead = 24
	reportOverhead = 64
)

func weigh(w *saltpeter.Update) int64 { return int64(len(w.Data) + len(w.Text) + updateOverhead) }

func numbered(k saltpeter.UpdateKind) bool {
	return k == saltpeter.UpdateOutput || k == saltpeter.UpdateSkip || k == saltpeter.UpdateResult
}

// after gives the number that follows w.
func after(w *saltpeter.Update) uint64 { return w.Seq + max(w.Covers, 1) }

// offer decides about an update: take it, or leave it. The wrapper hears why it was left.
func (l *targetSession) offer(w *saltpeter.Update) (take bool) {
	switch {
	case l.moved:
		return false
	case l.over:
		l.ackDue = true
		return false
	case !numbered(w.Kind): // a wrapper tells each once on a connection
		take, l.told[w.Kind] = !l.told[w.Kind], true
		l.ackDue = l.ackDue || !take
		return take
	case w.Seq == l.next && !l.paused():
		l.next = after(w)
		l.gap = false
		return true
	case after(w) <= l.next:
		// A repetition. What the replicated state has is acked again; what is under way will be.
		l.ackDue = l.ackDue || after(w) <= l.acked
		return false
	}
	// A gap, or a skip that begins below what was taken and reaches beyond it. Asked for once, and again with every
	// heartbeat, since frames that were under way come too early as well.
	l.expectDue = l.expectDue || !l.gap
	l.gap = true
	return false
}

// hold makes the target a winner's: next is the replicated state's expected number. What waited from before is dropped, the wrapper
// sends it again from next.
func (l *targetSession) hold(nonce saltpeter.Nonce, next uint64) (dropped []saltpeter.Update) {
	if l.won && l.nonce == nonce && next == 0 {
		return nil // a grant repeated on the session that has it
	}
	dropped = l.dropWaiting()
	l.nonce, l.won, l.moved, l.over, l.gap = nonce, true, false, false, false
	l.next = max(next, 1)
	l.acked = l.next
	return dropped
}

// settle takes the answer to the updates that were flying. It returns those waiting updates that are dropped: nobody takes them any
// more, or the wrapper has to send them again.
func (l *targetSession) settle(a *saltpeter.ReportResponse) (dropped []saltpeter.Update) {
	var last uint64
	for i := range l.flying {
		if numbered(l.flying[i].Kind) {
			last = after(&l.flying[i])
		}
	}
	l.flying = nil
	if a.Refused != "" {
		l.won = false
		return l.dropWaiting()
	}
	l.acked, l.started, l.ended, l.ackDue = a.Next, a.Started, a.Done, true
	l.over = l.over || a.Done
	switch {
	case a.Done:
		dropped = l.dropWaiting()
	case a.Next < last || a.Later:
		// Not all was taken: what waits behind it would leave a gap. What is to come later is asked for with the next heartbeat.
		dropped = l.dropNumbered()
		l.next, l.gap, l.expectDue = a.Next, true, !a.Later
		if a.Later {
			l.pause = time.Now().Add(laterPause)
		}
	case a.Next > l.next:
		l.next = a.Next // another session of this winner told more
	}
	return dropped
}

// dropNumbered drops the waiting updates that have a number, for which expect can ask again. The others stay.
func (l *targetSession) dropNumbered() (dropped []saltpeter.Update) {
	for _, w := range l.dropWaiting() {
		if numbered(w.Kind) {
			dropped = append(dropped, w)
			continue
		}
		l.waiting = append(l.waiting, w)
		l.waitBytes += weigh(&w)
	}
	return dropped
}

func (l *targetSession) dropWaiting() []saltpeter.Update {
	dropped := l.waiting
	l.waiting, l.waitBytes = nil, 0
	return dropped
}

// back puts updates whose Report failed in front of those that wait.
func (l *targetSession) back() {
	for i := range l.flying {
		l.waitBytes += weigh(&l.flying[i])
	}
	// flying has no spare room (see takeShare), so that this never writes over what waits.
	l.waiting, l.flying = append(l.flying, l.waiting...), nil
}
