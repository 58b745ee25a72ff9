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

// Classes of errors beside those that bridge.py gives.
const (
	classGone = "gone" // the process ended with the call under way
	classLate = "late" // no answer until the deadline
)

// bridgeClasses are bridge.py's words for the errors.
var bridgeClasses = map[string]error{
	"unreachable": ErrUnreachable, "doubtful": ErrOutcomeUnknown, "denied": ErrDenied, "expression": ErrExpression, "nokey": ErrNoKey,
}

// Resolve gives the minions that an expression matches, by the master's caches.
func (b *Bridge) Resolve(ctx context.Context, e Expression) (Matched, error) {
	var m Matched
	if err := e.check(); err != nil {
		return m, err
	}
	err := b.call(ctx, "resolve", map[string]any{"type": e.Type, "text": e.Text}, &m, ErrUnreachable, nil)
	return m, err
}

// check refuses what has no text at all; the rest is for Salt to decide.
func (e Expression) check() error {
	if len(e.Text) == 0 || e.Type != "list" && e.Type != "compound" && len(e.Text) != 1 {
		return fmt.Errorf("%w: target_type %s with %d texts", ErrExpression, e.Type, len(e.Text))
	}
	return nil
}

// Publish publishes by Salt's LocalClient under our id.
func (b *Bridge) Publish(ctx context.Context, p *Publication) ([]string, error) {
	if err := p.Target.check(); err != nil {
		return nil, err
	}
	return b.publish(ctx, p.ID.String(), p)
}

func (b *Bridge) publish(ctx context.Context, jid string, p *Publication) ([]string, error) {
	fields := map[string]any{"jid": jid, "type": p.Target.Type, "text": p.Target.Text, "fun": p.Function, "kwarg": p.Kwargs, "output": p.Output}
	if !p.Deadline.IsZero() {
		fields["expires"] = p.Deadline
	}
	var got struct{ Minions []string }
	err := b.call(ctx, "publish", fields, &got, ErrOutcomeUnknown, nil)
	return got.Minions, err
}

// Ping publishes test.ping under an id of Salt's form and takes the returns from the master's event bus.
func (b *Bridge) Ping(ctx context.Context, q Ping, answered func(minion string)) error {
	if len(q.Minions) == 0 {
		return nil
	}
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	p, err := b.process(ctx)
	if err != nil {
		return err
	}
	bus, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	if err := p.awaitBus(bus); err != nil {
		return err
	}
	jid := b.returns.pingID(time.Now())
	wanted, left := setOf(q.Minions), make(map[string]bool, len(q.Minions))
	answers, forget := b.returns.listen(jid, wanted)
	defer forget()
	for _, target := range q.targets() {
		expected, err := b.publish(ctx, jid, &Publication{Target: target, Function: "test.ping", Output: 1})
		if err != nil {
			return err
		}
		for _, m := range expected {
			if wanted[m] {
				left[m] = true
			}
		}
	}
	for len(left) > 0 {
		select {
		case m := <-answers:
			delete(left, m)
			answered(m)
		case <-p.ended:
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

func setOf(ids []string) map[string]bool {
	set := make(map[string]bool, len(ids))
	for _, id := range ids {
		set[id] = true
	}
	return set
}

// Returns gives what came over the master's event bus and, where that isn't all, what the master's job cache has.
func (b *Bridge) Returns(ctx context.Context, id saltpeter.LaunchID, minions []string, output int) ([]Return, error) {
	jid := id.String()
	err := b.lookUp(ctx, jid, b.returns.ask(jid, minions, time.Now()), output)
	return b.returns.list(jid, minions), err
}

func (b *Bridge) lookUp(ctx context.Context, jid string, minions []string, output int) error {
	if len(minions) == 0 {
		return nil
	}
	began := time.Now()
	fields := map[string]any{"jid": jid, "minions": minions, "output": output}
	err := b.call(ctx, "lookup", fields, &struct{}{}, ErrUnreachable, func(part json.RawMessage) error {
		var r minionReturn
		if err := json.Unmarshal(part, &r); err != nil {
			return err
		}
		b.returns.addReturn(jid, r)
		return nil
	})
	if err != nil {
		b.returns.unasked(jid)
		return err
	}
	b.returns.asked(jid, time.Since(began))
	return nil
}

// Key reads the key that the master has accepted for a minion.
func (b *Bridge) Key(ctx context.Context, minion string) ([]byte, error) {
	if !possibleID(minion) {
		return nil, fmt.Errorf("%w: %q can't be a minion's id", ErrNoKey, minion)
	}
	var got struct{ PEM string }
	if err := b.call(ctx, "key", map[string]any{"minion": minion}, &got, ErrUnreachable, nil); err != nil {
		return nil, err
	}
	if block, _ := pem.Decode([]byte(got.PEM)); block == nil {
		return nil, fmt.Errorf("%w: the master's key for %q is not PEM", ErrNoKey, minion)
	}
	return []byte(got.PEM), nil
}

// Health has a worker of the master send a word back, which needs more than its sockets.
func (b *Bridge) Health(ctx context.Context) (Health, error) {
	var got struct {
		Salt          string
		Filtered, Bus bool
		JobCache      bool `json:"job_cache"`
		DataCache     bool `json:"data_cache"`
		Keys          int
	}
	if p, err := b.process(ctx); err == nil {
		bus, cancel := context.WithTimeout(ctx, 2*time.Second) // it is connected some 0.2 s after the start
		_ = p.awaitBus(bus)                                    // the answer tells
		cancel()
	}
	began := time.Now()
	if err := b.call(ctx, "health", map[string]any{}, &got, ErrUnreachable, nil); err != nil {
		return Health{}, err
	}
	h := Health{Version: got.Salt, Took: time.Since(began), Filtered: got.Filtered, Minions: got.Keys}
	var notes []string
	if !got.Bus {
		notes = append(notes, "the event bus is silent: pings and returns are not received")
	}
	if !got.JobCache {
		notes = append(notes, "job_cache is off: returns that were missed can't be looked up")
	}
	if !got.DataCache {
		notes = append(notes, noDataCache)
	}
	h.Notes = strings.Join(notes, "; ")
	return h, nil
}

// noDataCache is what an operator should know of a master without minion_data_cache.
const noDataCache = "minion_data_cache is off, so grain and pillar targets match all minions, and most end as not started: set it to True"

// call asks the bridge; lost is the class where it may have been done without our knowing.
func (b *Bridge) call(ctx context.Context, op string, fields map[string]any, into any, lost error, part func(json.RawMessage) error) error {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	p, err := b.process(ctx)
	if err != nil {
		return err
	}
	l, err := p.call(ctx, op, fields, part)
	if err != nil {
		return err
	}
	switch {
	case l.Class == classLate:
		return fmt.Errorf("%w: the bridge: %s: %w", lost, l.Error, ctx.Err())
	case l.Error != "":
		return fmt.Errorf("%w: %s", cmp.Or(bridgeClasses[l.Class], lost), l.Error)
	}
	if err := json.Unmarshal(l.OK, into); err != nil {
		return fmt.Errorf("decode bridge's answer to %s: %w", op, err)
	}
	return nil
}

func withDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, bridgeCallLimit)
}
