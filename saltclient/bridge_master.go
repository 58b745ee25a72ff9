package saltclient

import (
	"cmp"
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
)

// These error classes are set by the Go side. All others come from bridge.py.
const (
	errorClassExited  = "gone" // the process exited during the call
	errorClassTimeout = "late" // no response arrived before the deadline
)

// bridgeErrorClasses maps the error classes that bridge.py reports to Go errors.
var bridgeErrorClasses = map[string]error{
	"unreachable": ErrUnreachable,
	"doubtful":    ErrOutcomeUnknown,
	"denied":      ErrDenied,
	"expression":  ErrExpression,
	"nokey":       ErrNoKey,
}

// Resolve returns the minions that e matches according to the master's caches.
func (b *Bridge) Resolve(ctx context.Context, e TargetExpression) (MatchResult, error) {
	var matched MatchResult
	if err := e.validate(); err != nil {
		return matched, err
	}
	err := b.call(ctx, "resolve", map[string]any{"type": e.Type, "text": e.Text}, &matched, ErrUnreachable, nil)
	return matched, err
}

// validate checks the length of e.Text. A list or compound expression needs at least one string, and every other type
// needs exactly one. All other validation is left to Salt.
func (e TargetExpression) validate() error {
	allowsMultiple := e.Type == "list" || e.Type == "compound"
	if len(e.Text) == 0 || (len(e.Text) > 1 && !allowsMultiple) {
		return fmt.Errorf("%w: target_type %s can't have %d expressions", ErrExpression, e.Type, len(e.Text))
	}
	return nil
}

// Publish publishes p under p.ID with Salt's LocalClient.
func (b *Bridge) Publish(ctx context.Context, p *Publication) ([]string, error) {
	if err := p.Target.validate(); err != nil {
		return nil, err
	}
	return b.publish(ctx, p.ID.String(), p)
}

func (b *Bridge) publish(ctx context.Context, jid string, p *Publication) ([]string, error) {
	fields := map[string]any{
		"jid":    jid,
		"type":   p.Target.Type,
		"text":   p.Target.Text,
		"fun":    p.Function,
		"kwarg":  p.Kwargs,
		"output": p.Output,
	}
	if !p.Deadline.IsZero() {
		fields["expires"] = p.Deadline
	}
	var resp struct{ Minions []string }
	err := b.call(ctx, "publish", fields, &resp, ErrOutcomeUnknown, nil)
	return resp.Minions, err
}

// Ping publishes test.ping under a new job ID and reads the replies from the master's event bus.
func (b *Bridge) Ping(ctx context.Context, ping Ping, answered func(minion string)) error {
	if len(ping.Minions) == 0 {
		return nil
	}
	ctx, cancel := ensureDeadline(ctx)
	defer cancel()
	proc, err := b.waitForProcess(ctx)
	if err != nil {
		return err
	}
	busCtx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	if err := proc.waitForEventBus(busCtx); err != nil {
		return err
	}
	jid := b.returns.newPingID(time.Now())
	wanted := stringSet(ping.Minions)
	pending := make(map[string]bool, len(ping.Minions))
	replies, unsubscribe := b.returns.subscribe(jid, wanted)
	defer unsubscribe()
	for _, target := range ping.splitIntoSaltTargets() {
		expected, err := b.publish(ctx, jid, &Publication{Target: target, Function: "test.ping", Output: 1})
		if err != nil {
			return err
		}
		for _, minion := range expected {
			if wanted[minion] {
				pending[minion] = true
			}
		}
	}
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

func stringSet(ids []string) map[string]bool {
	set := make(map[string]bool, len(ids))
	for _, id := range ids {
		set[id] = true
	}
	return set
}

// Returns returns the results received from the master's event bus. It looks up missing results in the master's job
// cache.
func (b *Bridge) Returns(
	ctx context.Context, id saltpeter.LaunchID, minions []string, outputLimit int,
) ([]Return, error) {
	jid := id.String()
	err := b.fetchReturns(ctx, jid, b.returns.takeMinionsDueForLookup(jid, minions, time.Now()), outputLimit)
	return b.returns.returnsForMinions(jid, minions), err
}

// fetchReturns copies the returns of the given minions from the master's job cache into b.returns.
func (b *Bridge) fetchReturns(ctx context.Context, jid string, minions []string, outputLimit int) error {
	if len(minions) == 0 {
		return nil
	}
	start := time.Now()
	fields := map[string]any{"jid": jid, "minions": minions, "output": outputLimit}
	err := b.call(ctx, "lookup", fields, &struct{}{}, ErrUnreachable, func(part json.RawMessage) error {
		var r rawMinionReturn
		if err := json.Unmarshal(part, &r); err != nil {
			return err
		}
		b.returns.addReturn(jid, r)
		return nil
	})
	if err != nil {
		b.returns.recordJobCacheLookupFailure(jid)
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
	if err := b.call(ctx, "key", map[string]any{"minion": minion}, &resp, ErrUnreachable, nil); err != nil {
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
		Salt          string
		Filtered, Bus bool
		JobCache      bool `json:"job_cache"`
		DataCache     bool `json:"data_cache"`
		Keys          int
	}
	if proc, err := b.waitForProcess(ctx); err == nil {
		// The event bus connects about 0.2 s after the process starts.
		busCtx, cancel := context.WithTimeout(ctx, 2*time.Second)
		_ = proc.waitForEventBus(busCtx) // the response includes the state of the bus
		cancel()
	}
	start := time.Now()
	if err := b.call(ctx, "health", map[string]any{}, &resp, ErrUnreachable, nil); err != nil {
		return Health{}, err
	}
	health := Health{Version: resp.Salt, Took: time.Since(start), Filtered: resp.Filtered, Minions: resp.Keys}
	var notes []string
	if !resp.Bus {
		notes = append(notes, "the event bus is silent: pings and returns are not received")
	}
	if !resp.JobCache {
		notes = append(notes, "job_cache is off: returns that were missed can't be looked up")
	}
	if !resp.DataCache {
		notes = append(notes, noDataCacheNote)
	}
	health.Notes = strings.Join(notes, "; ")
	return health, nil
}

// noDataCacheNote is the health note for a master that has minion_data_cache turned off.
const noDataCacheNote = "minion_data_cache is off, so grain and pillar targets match all minions, " +
	"and most end as not started: set it to True"

// call sends a request to bridge.py and decodes the response into result. If a failure leaves the outcome of the
// request unknown, the returned error wraps unknownOutcomeErr. The optional onPart callback receives each partial
// response.
func (b *Bridge) call(
	ctx context.Context, op string, fields map[string]any, result any, unknownOutcomeErr error,
	onPart func(json.RawMessage) error,
) error {
	ctx, cancel := ensureDeadline(ctx)
	defer cancel()
	proc, err := b.waitForProcess(ctx)
	if err != nil {
		return err
	}
	line, err := proc.call(ctx, op, fields, onPart)
	if err != nil {
		return err
	}
	switch {
	case line.Class == errorClassTimeout:
		return fmt.Errorf("%w: the bridge: %s: %w", unknownOutcomeErr, line.Error, ctx.Err())
	case line.Error != "":
		return fmt.Errorf("%w: %s", cmp.Or(bridgeErrorClasses[line.Class], unknownOutcomeErr), line.Error)
	}
	if err := json.Unmarshal(line.OK, result); err != nil {
		return fmt.Errorf("decode bridge's answer to %s: %w", op, err)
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
