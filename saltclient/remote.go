package saltclient

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/syscollective/saltpeter"
)

// Remote is the master of another node, reached over the nodes' own link.
type Remote struct {
	Node string // its name
	// Ask brings a request (see Serve) to that node and its answer back. An error wraps ErrOutcomeUnknown if the request may have
	// arrived.
	Ask func(ctx context.Context, request []byte) ([]byte, error)
	// Term gives the term in which this node leads, 0 if it doesn't: only a leader publishes, and a node that knows of a newer
	// one refuses.
	Term func() uint64
}

// verb is what a request is for. The numbers are on the link: append only.
type verb byte

const (
	verbResolve verb = iota + 1
	verbPublish
	verbPing
	verbReturns
	verbKey
	verbHealth
	verbClock
	verbStandings
	verbMarks
)

// ownClock is where a node's own clock begins, by which a publication's deadline is kept: two wall clocks may differ by seconds.
var ownClock = time.Now()

// clocksApart is by how much nodes' wall clocks may differ at most. A node that was stopped as a whole sees by it alone that a request is old.
const clocksApart = 5 * time.Second

type request struct {
	Verb    verb               `cbor:"1,keyasint"`
	Patient time.Duration      `cbor:"2,keyasint,omitempty"` // how long the asking node waits; 0 = for ever
	Term    uint64             `cbor:"3,keyasint,omitempty"`
	Target  Expression         `cbor:"4,keyasint,omitzero"`
	Publish *Publication       `cbor:"5,keyasint,omitempty"`
	Minions []string           `cbor:"6,keyasint,omitempty"`
	ID      saltpeter.LaunchID `cbor:"7,keyasint,omitempty"`
	Output  int                `cbor:"8,keyasint,omitempty"`
	From    int                `cbor:"9,keyasint,omitempty"`  // bytes of the first return's text that were given before
	Before  time.Duration      `cbor:"10,keyasint,omitempty"` // the publication's deadline by the asked node's own clock
	Most    bool               `cbor:"11,keyasint,omitempty"` // of a ping, like the next
	Quiet   time.Duration      `cbor:"12,keyasint,omitempty"`
	Known   string             `cbor:"13,keyasint,omitempty"` // the state of marks
}

type answer struct {
	Class   byte          `cbor:"1,keyasint,omitempty"` // index of classes + 1; 0 = no error
	Error   string        `cbor:"2,keyasint,omitempty"`
	Minions []string      `cbor:"3,keyasint,omitempty"`
	Missing []string      `cbor:"4,keyasint,omitempty"`
	Returns []Return      `cbor:"5,keyasint,omitempty"`
	Key     []byte        `cbor:"6,keyasint,omitempty"`
	Health  *Health       `cbor:"7,keyasint,omitempty"`
	More    bool          `cbor:"8,keyasint,omitempty"` // returns, or the rest of the last one's text
	Clock   time.Duration `cbor:"9,keyasint,omitempty"` // that node's own

	Standings map[string]KeyStatus `cbor:"10,keyasint,omitempty"`
	Marks     *KeyFingerprints     `cbor:"11,keyasint,omitempty"`
}

// classes are on the link by their place: append only.
var classes = []error{ErrOutcomeUnknown, ErrUnreachable, ErrDenied, ErrExpression, ErrNoKey}

// These keep nested maps usable as JSON, times exact, and texts that are cut anywhere.
var (
	encoding, _ = cbor.EncOptions{Time: cbor.TimeRFC3339Nano}.EncMode() // constant and valid, as the next
	decoding, _ = cbor.DecOptions{DefaultMapType: reflect.TypeFor[map[string]any](), UTF8: cbor.UTF8DecodeInvalid}.DecMode()
)

// travel is what an answer's transport takes at most: so much earlier than the asking node's deadline the other one stops.
const travel = 200 * time.Millisecond

// remoteError is another node's error under its class.
type remoteError struct {
	class error
	text  string
}

func (e *remoteError) Error() string { return e.text }
func (e *remoteError) Unwrap() error { return e.class }

// Name gives the node's name.
func (r *Remote) Name() string { return r.Node }

// Resolve implements Master.
func (r *Remote) Resolve(ctx context.Context, e Expression) (Matched, error) {
	a, err := r.do(ctx, &request{Verb: verbResolve, Target: e})
	return Matched{Minions: a.Minions, Missing: a.Missing}, err
}

// Publish implements Master.
func (r *Remote) Publish(ctx context.Context, p *Publication) ([]string, error) {
	term := r.Term()
	if term == 0 {
		return nil, fmt.Errorf("%w: this node does not lead any more", ErrUnreachable)
	}
	q := &request{Verb: verbPublish, Term: term, Publish: p}
	if !p.Deadline.IsZero() {
		a, err := r.do(ctx, &request{Verb: verbClock})
		if err != nil { // whatever it means, nothing was published
			return nil, fmt.Errorf("%w: ask for its clock: %s", ErrUnreachable, err.Error())
		}
		q.Before = a.Clock + time.Until(p.Deadline)
	}
	a, err := r.do(ctx, q)
	return a.Minions, err
}

// answersTogether is after how much silence a ping is answered for those who spoke.
const answersTogether = time.Second

// Ping implements Master. The answers come together: first of those who speak at once, who need not wait for who is down, then of the others.
func (r *Remote) Ping(ctx context.Context, p Ping, answered func(string)) error {
	if p.Quiet > 0 {
		return r.ping(ctx, p, answered)
	}
	silent, soon := setOf(p.Minions), p
	soon.Quiet = answersTogether
	err := r.ping(ctx, soon, func(m string) {
		delete(silent, m)
		answered(m)
	})
	if err != nil || len(silent) == 0 || len(silent) == len(p.Minions) || ctx.Err() != nil { // where nobody spoke, it took all the time
		return err
	}
	p.Minions = slices.DeleteFunc(slices.Clone(p.Minions), func(m string) bool { return !silent[m] })
	return r.ping(ctx, p, answered)
}

func (r *Remote) ping(ctx context.Context, p Ping, answered func(string)) error {
	a, err := r.do(ctx, &request{Verb: verbPing, Minions: p.Minions, Target: p.By, Most: p.Most, Quiet: p.Quiet})
	for _, m := range a.Minions {
		answered(m)
	}
	return err // that a node doesn't answer says nothing about the machines
}

// Key implements Master.
func (r *Remote) Key(ctx context.Context, minion string) ([]byte, error) {
	a, err := r.do(ctx, &request{Verb: verbKey, Minions: []string{minion}})
	return a.Key, err
}

// Health implements Master.
func (r *Remote) Health(ctx context.Context) (Health, error) {
	a, err := r.do(ctx, &request{Verb: verbHealth})
	if err != nil || a.Health == nil {
		return Health{}, err
	}
	return *a.Health, nil
}

func (r *Remote) do(ctx context.Context, q *request) (answer, error) {
	if until, ok := ctx.Deadline(); ok {
		q.Patient = max(time.Until(until)-travel, time.Millisecond)
	}
	b, err := encoding.Marshal(q)
	if err != nil {
		return answer{}, fmt.Errorf("encode request: %w", err)
	}
	b, err = r.Ask(ctx, b)
	switch {
	case err != nil && ctx.Err() != nil:
		return answer{}, ctx.Err()
	case err != nil && errors.Is(err, ErrOutcomeUnknown):
		return answer{}, err
	case err != nil:
		return answer{}, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	var a answer
	if err := decoding.Unmarshal(b, &a); err != nil {
		return answer{}, fmt.Errorf("%w: decode answer: %w", ErrOutcomeUnknown, err)
	}
	if a.Class == 0 {
		return a, nil
	}
	e := &remoteError{class: ErrOutcomeUnknown, text: a.Error}
	if i := int(a.Class) - 1; i < len(classes) {
		e.class = classes[i]
	}
	return a, e
}

// Serve has a master answer another node's request. newest is the newest term that this node knows: what an older leader
// wants published is refused.
func Serve(ctx context.Context, m Master, newest uint64, payload []byte) ([]byte, error) {
	var q request
	if err := decoding.Unmarshal(payload, &q); err != nil {
		return nil, fmt.Errorf("decode request: %w", err)
	}
	if q.Patient > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, q.Patient)
		defer cancel()
	}
	a := new(answer)
	if err := q.put(ctx, m, newest, a); err != nil {
		class := slices.IndexFunc(classes, func(class error) bool { return errors.Is(err, class) })
		a.Error, a.Class = err.Error(), byte(max(class, 0))+1 // what has no class is doubtful
	}
	return encoding.Marshal(a)
}

// put has the master answer.
func (q *request) put(ctx context.Context, m Master, newest uint64, a *answer) (err error) {
	switch q.Verb {
	case verbResolve:
		var got Matched
		got, err = m.Resolve(ctx, q.Target)
		a.Minions, a.Missing = got.Minions, got.Missing
	case verbPublish:
		if q.Term < newest || q.Publish == nil {
			return fmt.Errorf("%w: refused: published by the leader of term %d, and this node knows of term %d", ErrUnreachable, q.Term, newest)
		}
		if until := q.Publish.Deadline; !until.IsZero() {
			if time.Now().After(until.Add(clocksApart)) {
				return fmt.Errorf("%w: refused: it was to be published until %s", ErrUnreachable, until)
			}
			q.Publish.Deadline = time.Now().Add(q.Before - time.Since(ownClock))
		}
		a.Minions, err = m.Publish(ctx, q.Publish)
	case verbPing:
		a.Minions, err = collectPing(ctx, m, Ping{Minions: q.Minions, By: q.Target, Most: q.Most, Quiet: q.Quiet})
	case verbReturns:
		var got []Return
		got, err = m.Returns(ctx, q.ID, q.Minions, q.Output)
		if len(got) > 0 && got[0].Minion != q.Minions[0] { // the first one's was given in part, and is forgotten here since
			q.From = 0
		}
		a.Returns, a.More = pageOf(got, q.From)
	case verbKey:
		if len(q.Minions) != 1 {
			return fmt.Errorf("%w: a key of %d minions", ErrNoKey, len(q.Minions))
		}
		a.Key, err = m.Key(ctx, q.Minions[0])
	case verbHealth:
		a.Health = new(Health)
		*a.Health, err = m.Health(ctx)
	case verbClock:
		a.Clock = time.Since(ownClock)
	case verbStandings:
		who, ok := m.(clerk)
		if !ok {
			return fmt.Errorf("%w: this master can't report the state of its minions", ErrUnreachable)
		}
		a.Standings, err = who.Standings(ctx, q.Minions)
	case verbMarks:
		who, ok := m.(registrar)
		if !ok {
			return fmt.Errorf("%w: this master can't tell which keys have changed", ErrUnreachable)
		}
		a.Marks = new(KeyFingerprints)
		*a.Marks, err = who.KeyMarks(ctx, q.Known)
	default:
		err = fmt.Errorf("%w: this node's version does not know request %d", ErrUnreachable, q.Verb)
	}
	return err
}
