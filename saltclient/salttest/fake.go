package salttest

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/saltclient"
)

// Fault describes how calls to a fake master misbehave. The zero value has no effect.
type Fault struct {
	// Ops lists the affected calls: resolve, publish, ping, returns, key, standings or health. Nil means all.
	Ops           []string
	Calls         int           // number of calls to affect; 0 means all until ClearFaults
	Delay         time.Duration // how long each call takes
	Hang          bool          // calls block until their context is done
	Err           error         // error that the calls return
	Delivered     bool          // a publish is delivered even if it fails, hangs or has an empty response
	EmptyResponse bool          // a publish reports no matching minions, as an overloaded master does
}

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

// NewMaster returns a new fake master. All minions are connected to it, unless their Masters field excludes it.
func (f *Fleet) NewMaster(name string) *FakeMaster {
	return &FakeMaster{
		name:   name,
		fleet:  f,
		health: saltclient.Health{Version: "3007.99", Took: time.Millisecond},
		calls:  make(map[string]int),
	}
}

// InjectFault injects a fault. Several faults can be active, and each call uses the first one that applies to it.
func (m *FakeMaster) InjectFault(fault Fault) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.faults = append(m.faults, &fault)
}

// ClearFaults removes all faults.
func (m *FakeMaster) ClearFaults() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.faults = nil
}

// SetHealth sets the value that the Health method returns. h.Minions is ignored, because Health always reports the
// current number of minions.
func (m *FakeMaster) SetHealth(h saltclient.Health) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.health = h
}

// CallCount returns how many times op was called. The operations are listed at Fault.Ops.
func (m *FakeMaster) CallCount(op string) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.calls[op]
}

// applyFault makes a call of the operation op fail, wait or hang, as specified by the first injected fault that
// applies. If the fault lets a publish reach the minions anyway (Fault.Delivered), applyFault first calls deliver.
func (m *FakeMaster) applyFault(ctx context.Context, op string, deliver func()) (Fault, error) {
	fault := m.nextFault(op)
	if fault.Delivered && deliver != nil {
		deliver()
	}
	timeoutErr := saltclient.ErrUnreachable
	if op == "publish" {
		timeoutErr = saltclient.ErrOutcomeUnknown
	}
	wait := time.After(fault.Delay)
	if fault.Hang {
		wait = nil
	}
	if fault.Hang || fault.Delay > 0 {
		select {
		case <-wait:
		case <-ctx.Done():
			return fault, fmt.Errorf("%w: %w", timeoutErr, ctx.Err())
		}
	}
	if ctx.Err() != nil {
		return fault, fmt.Errorf("%w: %w", saltclient.ErrUnreachable, ctx.Err())
	}
	return fault, fault.Err
}

// nextFault counts a call of op and returns the first fault that applies to it, or the zero Fault.
func (m *FakeMaster) nextFault(op string) Fault {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.calls[op]++
	for i, fault := range m.faults {
		if fault.Ops != nil && !slices.Contains(fault.Ops, op) {
			continue
		}
		if fault.Calls > 0 {
			fault.Calls--
			if fault.Calls == 0 {
				m.faults = slices.Delete(m.faults, i, i+1)
			}
		}
		return *fault
	}
	return Fault{}
}

// Name returns the master's name.
func (m *FakeMaster) Name() string { return m.name }

// Resolve returns the minions that e matches. It supports glob, pcre, list, nodegroup, grain, pillar and compounds of
// these.
func (m *FakeMaster) Resolve(ctx context.Context, e saltclient.TargetExpression) (saltclient.MatchResult, error) {
	if _, err := m.applyFault(ctx, "resolve", nil); err != nil {
		return saltclient.MatchResult{}, err
	}
	m.fleet.mu.Lock()
	defer m.fleet.mu.Unlock()
	return m.match(e)
}

// match returns the minions that e matches according to this master. m.fleet.mu must be held.
func (m *FakeMaster) match(e saltclient.TargetExpression) (saltclient.MatchResult, error) {
	var out saltclient.MatchResult
	fleet := m.fleet
	matches, err := fleet.compileMatcher(e, m.name)
	if err != nil {
		return out, err
	}
	known := fleet.acceptedIDs()
	for _, id := range known {
		if matches(id) {
			out.Minions = append(out.Minions, id)
		}
	}
	if e.Type == "list" {
		for _, id := range e.Text {
			if !slices.Contains(known, id) {
				out.Missing = append(out.Missing, id)
			}
		}
		slices.Sort(out.Missing)
	}
	return out, nil
}

// compileMatcher returns a function that evaluates e against the cached data of the named master. If master is "", it
// uses the minions' own data.
func (f *Fleet) compileMatcher(e saltclient.TargetExpression, master string) (matchFunc, error) {
	if e.Type == "list" {
		return func(id string) bool { return slices.Contains(e.Text, id) }, nil
	}
	if e.Type == "compound" {
		parser := compoundParser{
			strings.Fields(strings.Join(e.Text, " ")),
			func(word string) (matchFunc, error) { return f.compileMatcher(termToExpression(word), master) },
		}
		return parser.parse()
	}
	if len(e.Text) != 1 {
		return nil, fmt.Errorf("%w: %d texts", saltclient.ErrExpression, len(e.Text))
	}
	text := e.Text[0]
	switch e.Type {
	case "glob":
		pattern := strings.NewReplacer(`\*`, ".*", `\?`, ".").Replace(regexp.QuoteMeta(text))
		return regexpMatcher("^(?s:" + pattern + ")$")
	case "pcre":
		return regexpMatcher("^(?:" + text + ")")
	case "nodegroup":
		group, ok := f.groups[text]
		if !ok {
			return nil, fmt.Errorf("%w: unknown nodegroup %q", saltclient.ErrExpression, text)
		}
		return func(id string) bool { return slices.Contains(group, id) }, nil
	case "grain", "pillar":
		key, value, ok := strings.Cut(text, ":")
		if !ok {
			return func(string) bool { return false }, nil
		}
		return func(id string) bool {
			minion := f.minions[id]
			data := minion.Grains
			if e.Type == "pillar" {
				data = minion.Pillar
			}
			return data[key] == value || slices.Contains(minion.UncachedOn, master)
		}, nil
	}
	return nil, fmt.Errorf("%w: %s %q", saltclient.ErrExpression, e.Type, text)
}

func regexpMatcher(pattern string) (matchFunc, error) {
	re, err := regexp.Compile(strings.ReplaceAll(pattern, `\Z`, `\z`)) // Go's \z is Python's \Z
	if err != nil {
		return nil, fmt.Errorf("%w: %w", saltclient.ErrExpression, err)
	}
	return re.MatchString, nil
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
	fault, err := m.applyFault(ctx, "publish", func() { _, _ = publish() })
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

// Ping calls answered for each minion that replies, in the order of their delays.
func (m *FakeMaster) Ping(ctx context.Context, ping saltclient.Ping, answered func(minion string)) error {
	if _, err := m.applyFault(ctx, "ping", nil); err != nil {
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

// pingReplies returns the replies that a ping gets, in order of arrival. It also reports whether every pinged minion
// with an accepted key replies.
func (m *FakeMaster) pingReplies(ping saltclient.Ping) (replies []pingReply, complete bool) {
	m.mu.Lock()
	m.pingCount++
	jid := fmt.Sprintf("ping %s %d", m.name, m.pingCount)
	m.mu.Unlock()
	m.fleet.mu.Lock()
	defer m.fleet.mu.Unlock()
	complete = true
	for _, id := range ping.Minions {
		if !slices.Contains(m.fleet.acceptedIDs(), id) {
			continue // a master does not wait for a minion without an accepted key
		}
		minion := m.fleet.reachableMinion(id, m.name)
		targeted := minion != nil && (ping.By.Type == "" || m.fleet.matchesMinionLocalData(id, ping.By))
		if !targeted || !minion.receiveJob(jid) || minion.Silent {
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

// Returns returns the results that have reached this master so far.
func (m *FakeMaster) Returns(
	ctx context.Context, id saltpeter.LaunchID, minions []string, _ int,
) ([]saltclient.Return, error) {
	if _, err := m.applyFault(ctx, "returns", nil); err != nil {
		return nil, err
	}
	m.fleet.mu.Lock()
	defer m.fleet.mu.Unlock()
	var out []saltclient.Return
	for _, ret := range m.fleet.returns[m.name][id] {
		if !time.Now().Before(ret.arrivesAt) && slices.Contains(minions, ret.Minion) {
			out = append(out, ret.Return)
		}
	}
	slices.SortFunc(out, func(a, b saltclient.Return) int { return strings.Compare(a.Minion, b.Minion) })
	return out, nil
}

// Key returns a minion's accepted key.
func (m *FakeMaster) Key(ctx context.Context, minion string) ([]byte, error) {
	if _, err := m.applyFault(ctx, "key", nil); err != nil {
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
	if _, err := m.applyFault(ctx, "health", nil); err != nil {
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

// Standings returns the KeyStatus configured for each of the given minions, and omits minions without problems. If this
// master has no cached data for a minion (see Minion.UncachedOn), the status has its Blank field set.
func (m *FakeMaster) Standings(ctx context.Context, minions []string) (map[string]saltclient.KeyStatus, error) {
	if _, err := m.applyFault(ctx, "standings", nil); err != nil {
		return nil, err
	}
	m.fleet.mu.Lock()
	defer m.fleet.mu.Unlock()
	out := make(map[string]saltclient.KeyStatus)
	for _, id := range minions {
		if minion := m.fleet.minions[id]; minion != nil {
			status := minion.KeyStatus
			status.Blank = status.Blank || slices.Contains(minion.UncachedOn, m.name)
			if status != (saltclient.KeyStatus{}) {
				out[id] = status
			}
		}
	}
	return out, nil
}
