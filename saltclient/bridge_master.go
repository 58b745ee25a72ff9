package saltclient

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sets"
)

// This file implements the Master interface for Bridge. Each method sends a request to bridge.py, a helper process that
// calls Salt's Python libraries on this host.
//
// Minions' results, which Salt calls returns, reach the node in two ways. bridge.py forwards them from the master's
// event bus as they arrive. Results that it missed are looked up in the job cache, where the master stores them. Either
// way, they end up in Bridge.returns, the bridge's own cache.

// A failed call has an error class. bridge.py reports most classes, but the node sets these two itself.
const (
	// errorClassExited marks a call that failed because bridge.py exited after the request was sent.
	errorClassExited = "gone"
	// errorClassTimeout marks a call that bridge.py did not answer before the deadline.
	errorClassTimeout = "late"
)

const (
	// pingEventBusTimeout is how long a ping waits for bridge.py to connect to the master's event bus.
	pingEventBusTimeout = 3 * time.Second
	// healthEventBusTimeout is how long a health check waits for bridge.py to connect to the master's event bus. A new
	// process needs about 0.2 s for that.
	healthEventBusTimeout = 2 * time.Second
)

// bridgeErrorClasses maps the "class" field of an error response from bridge.py to the Go error that it stands for.
var bridgeErrorClasses = map[string]error{
	"unreachable": ErrUnreachable,
	"doubtful":    ErrOutcomeUnknown,
	"denied":      ErrDenied,
	"expression":  ErrInvalidExpression,
	"nokey":       ErrNoKey,
}

// Resolve returns the minions that match the target expression. The answer comes from the master's caches.
func (b *Bridge) Resolve(ctx context.Context, e TargetExpression) (MatchResult, error) {
	var matched MatchResult
	if err := e.validate(); err != nil {
		return matched, err
	}
	fields := map[string]any{"type": e.Type, "text": e.textForSalt(), "pillar": e.needsCachedPillar()}
	if terms := e.minionDataMatchTerms(); hasNodegroup(terms) {
		fields["expand"] = terms
	}
	err := b.query(ctx, "resolve", fields, &matched)
	if err == nil && e.Type == "list" { // the IDs that Salt never saw are missing too
		matched = matchResultForListTarget(e.Text, matched.Minions)
	}
	return matched, err
}

// validate checks the length of e.Text. A list or compound expression needs at least one string, and every other type
// needs exactly one. All other validation is left to Salt.
func (e TargetExpression) validate() error {
	allowsMultiple := e.Type == "list" || e.Type == "compound"
	if len(e.Text) == 0 || (len(e.Text) > 1 && !allowsMultiple) {
		return fmt.Errorf("%w: target_type %s can't have %d expressions", ErrInvalidExpression, e.Type, len(e.Text))
	}
	return nil
}

// textForSalt returns e.Text without the entries of a list that can't be minion IDs. Salt 3008 fails on such an entry,
// and then matches none of the others. The result may be an empty list, which matches no minion.
func (e TargetExpression) textForSalt() []string {
	if e.Type != "list" {
		return e.Text
	}
	return slices.DeleteFunc(slices.Clone(e.Text), func(id string) bool { return !isValidMinionID(id) })
}

// Publish implements Master. It sends the Salt job p to its minions through bridge.py, with p.ID as the job ID.
func (b *Bridge) Publish(ctx context.Context, p *Publication) ([]string, error) {
	if err := p.Target.validate(); err != nil {
		return nil, err
	}
	return b.publish(ctx, p.ID.String(), p)
}

// publish sends the Salt job p with jid as its job ID, and returns the minions that the master expects to run it.
func (b *Bridge) publish(ctx context.Context, jid string, p *Publication) ([]string, error) {
	fields := map[string]any{
		"jid":    jid,
		"type":   p.Target.Type,
		"text":   p.Target.textForSalt(),
		"fun":    p.Function,
		"kwarg":  p.Kwargs,
		"output": p.OutputLimit,
	}
	if !p.Deadline.IsZero() {
		fields["expires"] = p.Deadline
		if deadline, ok := ctx.Deadline(); ok {
			fields["grace"] = max(deadline.Sub(p.Deadline).Seconds(), 0)
		}
	}

	var resp struct{ Minions []string }
	req := bridgeRequest{op: "publish", fields: fields, result: &resp, unknownOutcomeErr: ErrOutcomeUnknown}
	err := b.call(ctx, req)
	return resp.Minions, err
}

// Ping publishes test.ping under a new job ID and reads the replies from the master's event bus.
func (b *Bridge) Ping(ctx context.Context, ping Ping, answered func(minion string)) error {
	if len(ping.Minions) == 0 {
		return nil
	}
	ctx, cancel := ensureDeadline(ctx)
	defer cancel()

	// Replies arrive only on the event bus, so wait until bridge.py is connected to it.
	proc, err := b.waitForProcess(ctx)
	if err != nil {
		return err
	}
	busCtx, cancelBus := context.WithTimeout(ctx, pingEventBusTimeout)
	defer cancelBus()
	if err := proc.waitForEventBus(busCtx); err != nil {
		return err
	}

	// Subscribe before publishing, so that no reply is missed.
	jid := newPingID()
	wanted := sets.Of(ping.Minions)
	pending := make(map[string]bool, len(ping.Minions)) // the wanted minions that the master expects to reply
	replies, unsubscribe := b.returns.subscribe(jid, wanted)
	defer unsubscribe()

	for _, target := range ping.splitIntoSaltTargets() {
		// Output must be positive, or bridge.py would not forward the replies.
		expected, err := b.publish(ctx, jid, &Publication{Target: target, Function: "test.ping", OutputLimit: 1})
		if err != nil {
			return err
		}
		for _, minion := range expected {
			if wanted[minion] {
				pending[minion] = true
			}
		}
	}
	return waitForBridgePingReplies(ctx, proc, replies, pending, answered)
}

// waitForBridgePingReplies calls answered for each minion that replies, until no minion is pending or ctx is done.
// Reaching ctx's deadline is not an error.
func waitForBridgePingReplies(
	ctx context.Context, proc *bridgeProcess, replies <-chan string, pending map[string]bool, answered func(string),
) error {
	for len(pending) > 0 {
		select {
		case minion := <-replies:
			delete(pending, minion)
			answered(minion)
		case <-proc.exited:
			return fmt.Errorf("%w: the bridge ended", ErrUnreachable)
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return nil
			}
			return ctx.Err()
		}
	}
	return nil
}

// Returns collects the minions' results for a launch. It uses the results from the master's event bus, and looks up any
// missing ones in the master's job cache. It implements Master.
func (b *Bridge) Returns(
	ctx context.Context, id model.LaunchID, minions []string, outputLimit int,
) ([]Return, error) {
	jid := id.String()
	missing := b.returns.takeMinionsDueForLookup(jid, minions, time.Now())
	err := b.fetchReturnsIntoCache(ctx, jid, missing, outputLimit)
	return b.returns.returnsForMinions(jid, minions), err
}

// fetchReturnsIntoCache copies the given minions' results of a Salt job from the master's job cache into the bridge's
// own cache.
func (b *Bridge) fetchReturnsIntoCache(ctx context.Context, jid string, minions []string, outputLimit int) error {
	if len(minions) == 0 {
		return nil
	}
	start := time.Now()
	fields := map[string]any{"jid": jid, "minions": minions, "output": outputLimit}

	// bridge.py sends each minion's result as a partial response. The final response is empty.
	cacheReturn := func(part json.RawMessage) error {
		var r rawMinionReturn
		if err := json.Unmarshal(part, &r); err != nil {
			return err
		}
		b.returns.addReturn(jid, r)
		return nil
	}
	err := b.call(ctx, bridgeRequest{
		op:                "lookup",
		fields:            fields,
		result:            &struct{}{},
		unknownOutcomeErr: ErrUnreachable,
		onPart:            cacheReturn,
	})
	if err != nil {
		b.returns.allowImmediateLookup(jid)
		return err
	}
	b.returns.recordJobCacheLookupSuccess(jid, time.Since(start))
	return nil
}

// Key returns the public key that the master has accepted for a minion.
func (b *Bridge) Key(ctx context.Context, minion string) ([]byte, error) {
	if !isValidMinionID(minion) {
		return nil, fmt.Errorf("%w: %q can't be a minion's id", ErrNoKey, minion)
	}
	var resp struct{ PEM string }
	if err := b.query(ctx, "key", map[string]any{"minion": minion}, &resp); err != nil {
		return nil, err
	}
	if block, _ := pem.Decode([]byte(resp.PEM)); block == nil {
		return nil, fmt.Errorf("%w: the master's key for %q is not PEM", ErrNoKey, minion)
	}
	return []byte(resp.PEM), nil
}

// Health checks the master by sending a request to one of its worker processes. A real request is needed, because the
// master's sockets can be open even if it does not work.
func (b *Bridge) Health(ctx context.Context) (Health, error) {
	var resp struct {
		Salt          string // Salt's version
		Filtered, Bus bool   // whether zmq_filtering is on, and whether the event bus is connected
		JobCache      bool   `json:"job_cache"`
		DataCache     bool   `json:"data_cache"`
		PillarCache   bool   `json:"pillar_cache"`
		Syndics       bool
		Keys          int // number of accepted keys
	}

	// A process that has just started needs a moment to connect to the event bus.
	if proc, err := b.waitForProcess(ctx); err == nil {
		busCtx, cancel := context.WithTimeout(ctx, healthEventBusTimeout)
		_ = proc.waitForEventBus(busCtx) // the response includes the state of the bus
		cancel()
	}

	start := time.Now()
	if err := b.query(ctx, "health", map[string]any{}, &resp); err != nil {
		return Health{}, err
	}
	health := Health{
		Version: resp.Salt, ResponseTime: time.Since(start), HasZMQFiltering: resp.Filtered, Minions: resp.Keys,
	}
	health.HasPillarCache = resp.PillarCache

	var notes []string
	if !resp.Bus {
		notes = append(notes, "the event bus is silent: pings and returns are not received")
	}
	if !resp.JobCache {
		notes = append(notes, "job_cache is off: returns that were missed can't be looked up")
	}
	if resp.Syndics {
		notes = append(notes, "order_masters is on: minions behind a syndic get no jobs through this master")
	}
	if !resp.DataCache {
		notes = append(notes, noDataCacheNote)
	}
	health.Warnings = strings.Join(notes, "; ")
	return health, nil
}

// noDataCacheNote is the warning in the health result of a master whose Salt option minion_data_cache is off.
const noDataCacheNote = "minion_data_cache is off, so grain and pillar targets match all minions, " +
	"and most end as not started: set it to True"

// bridgeRequest describes one operation for bridge.py to perform.
type bridgeRequest struct {
	op     string         // name of the operation, such as "publish"
	fields map[string]any // arguments of the operation
	result any            // pointer to the value that the response is decoded into
	// unknownOutcomeErr is the error to wrap if a failure leaves it unknown whether the operation was performed.
	unknownOutcomeErr error
	// onPart receives each partial response. It may be nil.
	onPart func(json.RawMessage) error
}

// query performs an operation that publishes nothing, and decodes the response into result.
func (b *Bridge) query(ctx context.Context, op string, fields map[string]any, result any) error {
	return b.call(ctx, bridgeRequest{op: op, fields: fields, result: result, unknownOutcomeErr: ErrUnreachable})
}

// call sends a request to bridge.py and decodes the response into req.result.
func (b *Bridge) call(ctx context.Context, req bridgeRequest) error {
	ctx, cancel := ensureDeadline(ctx)
	defer cancel()
	proc, err := b.waitForProcess(ctx)
	if err != nil {
		return err
	}

	resp, err := proc.call(ctx, req.op, req.fields, req.onPart)
	if err != nil {
		return err
	}
	if resp.Class == errorClassTimeout {
		return fmt.Errorf("%w: the bridge: %s: %w", req.unknownOutcomeErr, resp.Error, ctx.Err())
	}
	if resp.Error != "" {
		class, isKnown := bridgeErrorClasses[resp.Class]
		if !isKnown {
			class = req.unknownOutcomeErr
		}
		return fmt.Errorf("%w: %s", class, resp.Error)
	}

	// resp.OK holds the result of the operation as JSON.
	if err := json.Unmarshal(resp.OK, req.result); err != nil {
		return fmt.Errorf("decode bridge's answer to %s: %w", req.op, err)
	}
	return nil
}

// ensureDeadline returns a child of ctx that has a deadline. It uses defaultBridgeCallTimeout if ctx has none.
func ensureDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, defaultBridgeCallTimeout)
}
