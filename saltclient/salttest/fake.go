package salttest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
)

// FakeMaster is a simulated Salt master for the minions of a Fleet.
type FakeMaster struct {
	name  string
	fleet *Fleet

	mu        sync.Mutex // guards the fields below
	faults    []*Fault
	health    saltclient.Health
	pingCount int
	calls     map[string]int
}

var _ saltclient.Master = (*FakeMaster)(nil)

// NewMaster returns a new fake master. Every minion is connected to it, unless the minion's Masters field lists only
// other masters.
func (f *Fleet) NewMaster(name string) *FakeMaster {
	return &FakeMaster{
		name:   name,
		fleet:  f,
		health: saltclient.Health{Version: "3007.99", ResponseTime: time.Millisecond},
		calls:  make(map[string]int),
	}
}

// SetHealth sets the value that the Health method returns. h.Minions is ignored, because Health always reports the
// current number of minions.
func (m *FakeMaster) SetHealth(h saltclient.Health) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.health = h
}

// CallCount returns how many times an operation, such as "publish", was called. Fault.Ops lists the operations.
func (m *FakeMaster) CallCount(op string) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.calls[op]
}

// Name returns the master's name.
func (m *FakeMaster) Name() string { return m.name }

// Resolve returns the minions that e matches. It supports glob, pcre, list, nodegroup, grain, pillar and compounds of
// these.
func (m *FakeMaster) Resolve(ctx context.Context, e saltclient.TargetExpression) (saltclient.MatchResult, error) {
	if err := m.applyFault(ctx, "resolve"); err != nil {
		return saltclient.MatchResult{}, err
	}
	m.fleet.mu.Lock()
	defer m.fleet.mu.Unlock()
	return m.match(e)
}

// Publish runs p on the matching minions. A minion that has already seen the job ID does not run it again.
func (m *FakeMaster) Publish(ctx context.Context, p *saltclient.Publication) ([]string, error) {
	publish := func() ([]string, error) {
		m.fleet.mu.Lock()
		defer m.fleet.mu.Unlock()
		got, err := m.match(p.Target)
		if err == nil {
			m.fleet.deliverJobToMinions(m.name, got.Minions, p)
		}
		return got.Minions, err
	}

	fault := m.nextFault("publish")
	if fault.Delivered {
		// The minions get the job, whatever the caller is told. If it is published again below, they ignore the repeat.
		_, _ = publish()
	}
	err := fault.simulate(ctx, saltclient.ErrOutcomeUnknown)
	switch {
	case err != nil:
		return nil, err
	case fault.EmptyResponse:
		return nil, nil
	case !p.Deadline.IsZero() && time.Now().After(p.Deadline):
		return nil, fmt.Errorf("%w: too old", saltclient.ErrUnreachable)
	}
	return publish()
}

// Ping calls answered for each minion that replies, after that minion's configured delay. If an accepted minion does
// not reply, Ping blocks until ctx is done.
func (m *FakeMaster) Ping(ctx context.Context, ping saltclient.Ping, answered func(minion string)) error {
	if err := m.applyFault(ctx, "ping"); err != nil {
		return err
	}
	start := time.Now()
	replies, complete := m.pingReplies(ping)
	for _, reply := range replies {
		if !sleepUntil(ctx, start.Add(reply.delay)) {
			return pingContextError(ctx)
		}
		answered(reply.minion)
	}
	if !complete {
		<-ctx.Done()
		return pingContextError(ctx)
	}
	return nil
}

// pingReply is a minion's reply to a ping, which arrives after delay.
type pingReply struct {
	minion string
	delay  time.Duration
}

// pingReplies returns the replies that a ping gets, in order of arrival. complete is false if a minion that the master
// waits for does not reply.
func (m *FakeMaster) pingReplies(ping saltclient.Ping) (replies []pingReply, complete bool) {
	m.mu.Lock()
	m.pingCount++
	jid := fmt.Sprintf("ping %s %d", m.name, m.pingCount)
	m.mu.Unlock()

	m.fleet.mu.Lock()
	defer m.fleet.mu.Unlock()
	complete = true
	isAccepted := func(id string) bool { return m.fleet.minions[id] != nil && !m.fleet.minions[id].NoKey }
	if isCached, err := m.fleet.compileMatcher(ping.Filter, cachedOn(m.name)); err == nil {
		if !slices.ContainsFunc(ping.Minions, func(id string) bool { return isAccepted(id) && isCached(id) }) {
			return nil, true // a master without a match publishes nothing
		}
	}
	for _, id := range ping.Minions {
		if !isAccepted(id) {
			continue // a master does not wait for a minion without an accepted key
		}

		minion := m.fleet.reachableMinion(id, m.name)
		hasFilter := ping.Filter.Type != ""
		if minion == nil || (hasFilter && !m.fleet.matchesMinionLocalData(id, m.name, ping.Filter)) {
			complete = false
			continue
		}
		isNewJob := minion.receiveJob(jid)
		if !isNewJob || minion.Silent {
			complete = false
			continue
		}
		replies = append(replies, pingReply{id, minion.Delay})
		if minion.DuplicateReplies {
			replies = append(replies, pingReply{id, minion.Delay})
		}
	}
	slices.SortStableFunc(replies, func(a, b pingReply) int { return int(a.delay - b.delay) })
	return replies, complete
}

// sleepUntil waits until the given time. It returns false if ctx ends first.
func sleepUntil(ctx context.Context, at time.Time) bool {
	if !time.Now().Before(at) {
		return ctx.Err() == nil
	}
	select {
	case <-time.After(time.Until(at)):
		return true
	case <-ctx.Done():
		return false
	}
}

// pingContextError returns the result of a ping whose context is done. Reaching the deadline is not an error.
func pingContextError(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return nil
	}
	return ctx.Err()
}

// Returns returns the results that have reached this master so far. It ignores the last argument, the output limit.
func (m *FakeMaster) Returns(
	ctx context.Context, id model.LaunchID, minions []string, _ int,
) ([]saltclient.Return, error) {
	if err := m.applyFault(ctx, "returns"); err != nil {
		return nil, err
	}
	m.fleet.mu.Lock()
	defer m.fleet.mu.Unlock()
	var out []saltclient.Return
	for _, ret := range m.fleet.returns[m.name][id] {
		hasArrived := !time.Now().Before(ret.arrivesAt)
		if hasArrived && slices.Contains(minions, ret.Minion) {
			out = append(out, ret.Return)
		}
	}
	slices.SortFunc(out, func(a, b saltclient.Return) int { return strings.Compare(a.Minion, b.Minion) })
	return out, nil
}

// Key returns a minion's accepted key.
func (m *FakeMaster) Key(ctx context.Context, minion string) ([]byte, error) {
	if err := m.applyFault(ctx, "key"); err != nil {
		return nil, err
	}
	m.fleet.mu.Lock()
	defer m.fleet.mu.Unlock()
	entry := m.fleet.minions[minion]
	if entry == nil || entry.NoKey {
		return nil, fmt.Errorf("%w of %q", saltclient.ErrNoKey, minion)
	}
	return slices.Clone(entry.key), nil
}

// Health returns the value set by SetHealth, with the current number of accepted minions.
func (m *FakeMaster) Health(ctx context.Context) (saltclient.Health, error) {
	if err := m.applyFault(ctx, "health"); err != nil {
		return saltclient.Health{}, err
	}
	m.fleet.mu.Lock()
	known := len(m.fleet.acceptedIDs())
	m.fleet.mu.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.health
	h.Minions = known
	return h, nil
}

// KeyFingerprints reports no keys, so the leader doesn't probe this master's minions.
func (m *FakeMaster) KeyFingerprints(context.Context, string) (saltclient.KeyFingerprints, error) {
	return saltclient.KeyFingerprints{}, nil
}

// KeyStatuses returns the simulated KeyStatus of each of the given minions that has a problem. A minion is marked as
// Blank if this master has no cached Salt grains and pillar data for it.
func (m *FakeMaster) KeyStatuses(ctx context.Context, minions []string) (map[string]saltclient.KeyStatus, error) {
	if err := m.applyFault(ctx, "standings"); err != nil {
		return nil, err
	}
	m.fleet.mu.Lock()
	defer m.fleet.mu.Unlock()
	out := make(map[string]saltclient.KeyStatus)
	for _, id := range minions {
		if minion := m.fleet.minions[id]; minion != nil {
			status := minion.KeyStatus
			if slices.Contains(minion.UncachedOn, m.name) {
				status.NoCachedData = true
			}
			if status != (saltclient.KeyStatus{}) {
				out[id] = status
			}
		}
	}
	return out, nil
}
