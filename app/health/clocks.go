package health

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/sleep"
)

const (
	clockEvery = 2 * time.Second
	// stragglers is how long the other clocks are waited for once a majority's are known: a node that is down must not hold a
	// new leader up.
	stragglers = 50 * time.Millisecond
	// takeoverWait is how long a new leader waits until a majority agrees on the time, before it trusts its own clock. It asks every takeoverLook.
	takeoverWait = 5 * time.Second
	takeoverLook = 500 * time.Millisecond
)

// errNoAgreement says that clocks answer, and that no majority of them is near to each other.
var errNoAgreement = errors.New("no majority of the nodes agrees on the time")

// Clocks compares this node's wall clock with those of the other voters, and keeps a node whose clock is off from leading.
type Clocks struct {
	Voters Voters
	Log    *slog.Logger

	alarm atomic.Pointer[string] // why this node leads although its clock is off
}

// Problem says why this node leads although its clock is off, empty if it isn't.
func (k *Clocks) Problem() string {
	if why := k.alarm.Load(); why != nil {
		return *why
	}
	return ""
}

// Agreed implements scheduler.Clocks. A node that leads although its clock is off, for want of a better one, is agreed with by
// nobody: it stays.
func (k *Clocks) Agreed(ctx context.Context) (ahead time.Duration, alone bool, err error) {
	others := k.Voters.others()
	if len(others) == 0 {
		return 0, true, nil
	}
	if why := k.Problem(); why != "" {
		return 0, false, errors.New(why)
	}
	got := k.askClocks(ctx, others, func(map[string]time.Duration) bool { return false })
	ahead, err = aheadOf(append(slices.Collect(maps.Values(got)), 0), len(others)+1)
	return ahead, false, err
}

// Offset returns how far this node's clock is ahead of the median of the clocks that answer, its own included. Unlike Agreed it needs no
// majority, so it also shows clocks that disagree. It is unknown if no other voter answers.
func (k *Clocks) Offset(ctx context.Context) (ahead time.Duration, known bool) {
	got := k.askClocks(ctx, k.Voters.others(), func(map[string]time.Duration) bool { return false })
	return -medianOf(append(slices.Collect(maps.Values(got)), 0)), len(got) > 0
}

// medianOf sorts offsets, which must not be empty, and returns their median.
func medianOf(offsets []time.Duration) time.Duration {
	slices.Sort(offsets)
	return (offsets[(len(offsets)-1)/2] + offsets[len(offsets)/2]) / 2
}

// askClocks asks other voters how far their clocks are ahead of this node's, until enough says so, and only for a moment more
// once a majority's are known.
func (k *Clocks) askClocks(ctx context.Context, others []cluster.Member, enough func(map[string]time.Duration) bool) map[string]time.Duration {
	ctx, cancel := context.WithTimeout(ctx, peer.AnswerLimit)
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()
	type answer struct {
		id string
		Report
	}
	answers := make(chan answer, len(others))
	for _, m := range others {
		group.Go(func() { answers <- answer{m.ID, k.Voters.Reports.Ask(ctx, m)} })
	}
	out := map[string]time.Duration{}
	var last <-chan time.Time
	for range others {
		select {
		case got := <-answers:
			if got.OK {
				out[got.id] = got.Ahead
			}
		case <-last:
			return out
		}
		if enough(out) {
			return out
		}
		if last == nil && len(out)+1 > (len(others)+1)/2 {
			last = time.After(stragglers)
		}
	}
	return out
}

// aheadOf gives how far this node's clock is ahead of the median of all that answered, from how far each of them, this
// node's own included, is ahead of this node's. It takes a majority of the voters, whose clocks are near to it: two that are far
// apart say nothing of which is wrong (errNoAgreement).
func aheadOf(offsets []time.Duration, voters int) (time.Duration, error) {
	n := len(offsets)
	if n <= voters/2 {
		return 0, fmt.Errorf("compare clocks: %d of %d voters answer", n, voters)
	}
	median := medianOf(offsets)
	near := 0
	for _, o := range offsets {
		if (o - median).Abs() <= ClockLead {
			near++
		}
	}
	if near <= voters/2 {
		return 0, fmt.Errorf("%w: %d of %d clocks are within %s of their median", errNoAgreement, near, n, ClockLead)
	}
	return -median, nil
}

// judgment is what a leader finds out about its clock.
type judgment struct {
	off     bool          // it should not lead, or nobody can tell
	ahead   time.Duration // of the median
	better  string        // id of the voter that should lead instead; empty where no majority agrees on the time
	unknown bool          // no majority answers
}

// undecided says that another look may tell more.
func (j judgment) undecided() bool { return j.unknown || j.off && j.better == "" }

// judgeClocks judges this node's clock by how far those of the other voters are ahead of it.
func judgeClocks(others map[string]time.Duration, voters int) judgment {
	ahead, err := aheadOf(append(slices.Collect(maps.Values(others)), 0), voters)
	switch {
	case errors.Is(err, errNoAgreement):
		return judgment{off: true}
	case err != nil:
		return judgment{unknown: true}
	case ahead.Abs() <= ClockLead:
		return judgment{}
	}
	// The one with the best clock, not the one with the longest log: that one's may be off too.
	best := slices.MinFunc(slices.Sorted(maps.Keys(others)), func(x, y string) int {
		return cmp.Compare((others[x] + ahead).Abs(), (others[y] + ahead).Abs())
	})
	return judgment{off: true, ahead: ahead, better: best}
}

// agreeSoon judges this node's clock. Once a majority's clocks are near it, so is their median, whatever the rest says: a takeover
// doesn't wait for a dead node then.
func (k *Clocks) agreeSoon(ctx context.Context) judgment {
	others := k.Voters.others()
	voters := len(others) + 1
	agreed := func(got map[string]time.Duration) bool {
		near := 1
		for _, o := range got {
			if o.Abs() <= ClockLead {
				near++
			}
		}
		return near > voters/2
	}
	got := k.askClocks(ctx, others, agreed)
	if agreed(got) {
		return judgment{}
	}
	return judgeClocks(got, voters)
}

// HandOnIfOff compares clocks before a leader decides anything, and hands leadership on if this one is too far off: see handOn. A majority
// that does not answer, or agrees on nothing, holds a leader up for a while and no longer: nothing would start at all.
func (k *Clocks) HandOnIfOff(ctx context.Context) (handed bool) {
	t := k.agreeSoon(ctx)
	for begun := time.Now(); t.undecided() && time.Since(begun) < takeoverWait && sleep.For(ctx, takeoverLook); {
		t = k.agreeSoon(ctx)
	}
	if t.unknown && ctx.Err() == nil {
		k.Log.Warn("leading without a majority to confirm the time")
	}
	return k.handOn(ctx, t)
}

// handOn hands leadership on if this node's clock is too far off, and says whether it did. Where nobody else can lead, or no
// majority agrees on the time, this node stays and says so. It doesn't end itself: it would do so again and again.
func (k *Clocks) handOn(ctx context.Context, t judgment) (handed bool) {
	if !t.off {
		k.alarm.Store(nil)
		return false
	}
	ahead := t.ahead.Round(time.Millisecond)
	why := errNoAgreement.Error() + ": set their clocks"
	if t.better != "" {
		k.Log.Error("this node's wall clock is off: transferring leadership", "by", ahead, "node", k.Voters.Roster.NameOf(t.better))
		err := k.Voters.handTo(ctx, t.better)
		if err == nil {
			return true
		}
		why = fmt.Sprintf("this node's wall clock is %s ahead of the median of the nodes, and leadership can't be transferred: %v", ahead, err)
	}
	if old := k.alarm.Swap(&why); old == nil {
		k.Log.Error("this node is the leader although its wall clock is off", "err", why)
	}
	return false
}

// Watch hands leadership on once this node's clock is far off in two looks in a row: one may have been slow.
func (k *Clocks) Watch(ctx context.Context) error {
	defer k.alarm.Store(nil)
	for bad := false; sleep.For(ctx, clockEvery); {
		t := k.agreeSoon(ctx)
		if t.off && !bad {
			bad = true
			continue
		}
		bad = t.off
		if k.handOn(ctx, t) {
			<-ctx.Done() // the cluster ends what is handed on
		}
	}
	return nil
}
