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

// RemoteMaster is a Master that forwards calls to another node's master over the cluster connection.
type RemoteMaster struct {
	Node string // name of the other node
	// Ask sends a request to the other node, which handles it with ServeRemote, and returns the response. Its error
	// must wrap ErrOutcomeUnknown if the request may have arrived.
	Ask func(ctx context.Context, request []byte) ([]byte, error)
	// Term returns the term in which this node is the leader, or 0 if it is not. Only the leader may publish, and the
	// other node rejects a publish if it knows of a newer term.
	Term func() uint64
}

// remoteRequestKind identifies the operation of a remoteRequest. The values are sent between nodes, so only append new
// ones.
type remoteRequestKind byte

const (
	kindResolve remoteRequestKind = iota + 1
	kindPublish
	kindPing
	kindReturns
	kindKey
	kindHealth
	kindClock
	kindKeyStatuses
	kindFingerprints
)

// clockOrigin is the zero point of this node's monotonic clock. Other nodes express the deadlines that they send here
// as offsets from this point. Wall-clock times would be too imprecise, because nodes may disagree by seconds.
var clockOrigin = time.Now()

// maxClockSkew is the largest expected difference between the wall clocks of two nodes. It is the tolerance for
// checking a request's deadline by the wall clock. That check is needed because the monotonic clock stops while a host
// is suspended.
const maxClockSkew = 5 * time.Second

// remoteRequest is a request from a RemoteMaster to another node. Kind determines which fields are used.
type remoteRequest struct {
	Kind remoteRequestKind `cbor:"1,keyasint"`
	// Timeout is how long the sender waits. Zero means no limit.
	Timeout time.Duration      `cbor:"2,keyasint,omitempty"`
	Term    uint64             `cbor:"3,keyasint,omitempty"`
	Target  TargetExpression   `cbor:"4,keyasint,omitzero"`
	Publish *Publication       `cbor:"5,keyasint,omitempty"`
	Minions []string           `cbor:"6,keyasint,omitempty"`
	ID      saltpeter.LaunchID `cbor:"7,keyasint,omitempty"`
	Output  int                `cbor:"8,keyasint,omitempty"`
	// Offset is how many bytes of the first return's output were already sent.
	Offset int `cbor:"9,keyasint,omitempty"`
	// Deadline is the publication's deadline, measured from the receiver's clockOrigin.
	Deadline time.Duration `cbor:"10,keyasint,omitempty"`
	// Most and Quiet carry [Ping.Most] and [Ping.Quiet].
	Most  bool          `cbor:"11,keyasint,omitempty"`
	Quiet time.Duration `cbor:"12,keyasint,omitempty"`
	// KnownState is the argument of KeyMarks.
	KnownState string `cbor:"13,keyasint,omitempty"`
}

// remoteResponse is the response to a remoteRequest.
type remoteResponse struct {
	Class   byte          `cbor:"1,keyasint,omitempty"` // 1 + index into wireErrorClasses; 0 means success
	Error   string        `cbor:"2,keyasint,omitempty"`
	Minions []string      `cbor:"3,keyasint,omitempty"`
	Missing []string      `cbor:"4,keyasint,omitempty"`
	Returns []Return      `cbor:"5,keyasint,omitempty"`
	Key     []byte        `cbor:"6,keyasint,omitempty"`
	Health  *Health       `cbor:"7,keyasint,omitempty"`
	More    bool          `cbor:"8,keyasint,omitempty"` // more returns follow, or the rest of the last one
	Clock   time.Duration `cbor:"9,keyasint,omitempty"` // time since the responder's clockOrigin

	KeyStatuses  map[string]KeyStatus `cbor:"10,keyasint,omitempty"`
	Fingerprints *KeyFingerprints     `cbor:"11,keyasint,omitempty"`
}

// wireErrorClasses lists the error classes that are sent between nodes by index, so only append new ones.
var wireErrorClasses = []error{ErrOutcomeUnknown, ErrUnreachable, ErrDenied, ErrExpression, ErrNoKey}

// These CBOR modes keep nested maps encodable as JSON, preserve times exactly, and accept strings that were split in
// the middle of a UTF-8 sequence.
var (
	// Both sets of options are constant and valid, so the errors can be ignored.
	cborEncoder, _ = cbor.EncOptions{Time: cbor.TimeRFC3339Nano}.EncMode()
	cborDecoder, _ = cbor.DecOptions{
		DefaultMapType: reflect.TypeFor[map[string]any](), UTF8: cbor.UTF8DecodeInvalid,
	}.DecMode()
)

// remoteResponseMargin is the time reserved for another node to send its response. That node stops working on the
// request this long before the caller's deadline.
const remoteResponseMargin = 200 * time.Millisecond

// remoteError is an error reported by another node. It unwraps to its error class.
type remoteError struct {
	class error
	text  string
}

func (e *remoteError) Error() string { return e.text }
func (e *remoteError) Unwrap() error { return e.class }

// Name returns the other node's name.
func (r *RemoteMaster) Name() string { return r.Node }

// Resolve implements Master.
func (r *RemoteMaster) Resolve(ctx context.Context, e TargetExpression) (MatchResult, error) {
	resp, err := r.roundTrip(ctx, &remoteRequest{Kind: kindResolve, Target: e})
	return MatchResult{Minions: resp.Minions, Missing: resp.Missing}, err
}

// Publish implements Master.
func (r *RemoteMaster) Publish(ctx context.Context, p *Publication) ([]string, error) {
	term := r.Term()
	if term == 0 {
		return nil, fmt.Errorf("%w: this node is no longer the leader", ErrUnreachable)
	}
	req := &remoteRequest{Kind: kindPublish, Term: term, Publish: p}
	if !p.Deadline.IsZero() {
		resp, err := r.roundTrip(ctx, &remoteRequest{Kind: kindClock})
		if err != nil { // whatever the error is, nothing was published yet
			return nil, fmt.Errorf("%w: ask for its clock: %s", ErrUnreachable, err.Error())
		}
		req.Deadline = resp.Clock + time.Until(p.Deadline)
	}
	resp, err := r.roundTrip(ctx, req)
	return resp.Minions, err
}

// remotePingIdleTimeout applies to pings that are forwarded to another node. If no new reply arrives for this long,
// that node returns the replies it has.
const remotePingIdleTimeout = time.Second

// Ping implements Master. The other node returns all replies to a request together, so one slow minion would delay them
// all. Ping therefore makes two requests: a short one for the minions that reply quickly, and a longer one for the
// rest. If p.Quiet (an idle timeout) is set, it makes only one request.
func (r *RemoteMaster) Ping(ctx context.Context, p Ping, answered func(string)) error {
	if p.Quiet > 0 {
		return r.pingOnce(ctx, p, answered)
	}
	pending := stringSet(p.Minions)
	first := p
	first.Quiet = remotePingIdleTimeout
	err := r.pingOnce(ctx, first, func(m string) {
		delete(pending, m)
		answered(m)
	})
	// If no minion replied, the first request has already used all the time.
	if err != nil || len(pending) == 0 || len(pending) == len(p.Minions) || ctx.Err() != nil {
		return err
	}
	p.Minions = slices.DeleteFunc(slices.Clone(p.Minions), func(m string) bool { return !pending[m] })
	return r.pingOnce(ctx, p, answered)
}

func (r *RemoteMaster) pingOnce(ctx context.Context, p Ping, answered func(string)) error {
	resp, err := r.roundTrip(ctx, &remoteRequest{
		Kind: kindPing, Minions: p.Minions, Target: p.By, Most: p.Most, Quiet: p.Quiet,
	})
	for _, m := range resp.Minions {
		answered(m)
	}
	return err // an unresponsive node does not mean that the machines are down
}

// Key implements Master.
func (r *RemoteMaster) Key(ctx context.Context, minion string) ([]byte, error) {
	resp, err := r.roundTrip(ctx, &remoteRequest{Kind: kindKey, Minions: []string{minion}})
	return resp.Key, err
}

// Health implements Master.
func (r *RemoteMaster) Health(ctx context.Context) (Health, error) {
	resp, err := r.roundTrip(ctx, &remoteRequest{Kind: kindHealth})
	if err != nil || resp.Health == nil {
		return Health{}, err
	}
	return *resp.Health, nil
}

// roundTrip sends req to the other node and returns its response. If the other node reports an error, the response may
// still hold a partial result.
func (r *RemoteMaster) roundTrip(ctx context.Context, req *remoteRequest) (remoteResponse, error) {
	if deadline, ok := ctx.Deadline(); ok {
		req.Timeout = max(time.Until(deadline)-remoteResponseMargin, time.Millisecond)
	}
	data, err := cborEncoder.Marshal(req)
	if err != nil {
		return remoteResponse{}, fmt.Errorf("encode request: %w", err)
	}
	data, err = r.Ask(ctx, data)
	switch {
	case err != nil && ctx.Err() != nil:
		return remoteResponse{}, ctx.Err()
	case err != nil && errors.Is(err, ErrOutcomeUnknown):
		return remoteResponse{}, err
	case err != nil:
		return remoteResponse{}, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	var resp remoteResponse
	if err := cborDecoder.Unmarshal(data, &resp); err != nil {
		return remoteResponse{}, fmt.Errorf("%w: decode answer: %w", ErrOutcomeUnknown, err)
	}
	if resp.Class == 0 {
		return resp, nil
	}
	remoteErr := &remoteError{class: ErrOutcomeUnknown, text: resp.Error}
	if i := int(resp.Class) - 1; i < len(wireErrorClasses) {
		remoteErr.class = wireErrorClasses[i]
	}
	return resp, remoteErr
}

// ServeRemote executes another node's request on the given Salt master and returns the encoded response. It rejects a
// publish from a leader whose Raft term is older than newestTerm, the newest term that this node knows.
func ServeRemote(ctx context.Context, master Master, newestTerm uint64, payload []byte) ([]byte, error) {
	var req remoteRequest
	if err := cborDecoder.Unmarshal(payload, &req); err != nil {
		return nil, fmt.Errorf("decode request: %w", err)
	}
	if req.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, req.Timeout)
		defer cancel()
	}
	resp := new(remoteResponse)
	if err := req.execute(ctx, master, newestTerm, resp); err != nil {
		class := slices.IndexFunc(wireErrorClasses, func(class error) bool { return errors.Is(err, class) })
		// An error without a class is sent as ErrOutcomeUnknown.
		resp.Error = err.Error()
		resp.Class = byte(max(class, 0)) + 1
	}
	return cborEncoder.Marshal(resp)
}

// execute runs req on master and fills in resp.
func (req *remoteRequest) execute(
	ctx context.Context, master Master, newestTerm uint64, resp *remoteResponse,
) (err error) {
	switch req.Kind {
	case kindResolve:
		var matched MatchResult
		matched, err = master.Resolve(ctx, req.Target)
		resp.Minions = matched.Minions
		resp.Missing = matched.Missing
	case kindPublish:
		if req.Term < newestTerm || req.Publish == nil {
			return fmt.Errorf("%w: refused: published by the leader of term %d, and this node knows of term %d",
				ErrUnreachable, req.Term, newestTerm)
		}
		if deadline := req.Publish.Deadline; !deadline.IsZero() {
			if time.Now().After(deadline.Add(maxClockSkew)) {
				return fmt.Errorf("%w: refused: the publish deadline %s has passed", ErrUnreachable, deadline)
			}
			req.Publish.Deadline = time.Now().Add(req.Deadline - time.Since(clockOrigin))
		}
		resp.Minions, err = master.Publish(ctx, req.Publish)
	case kindPing:
		resp.Minions, err = collectPingReplies(ctx, master, Ping{
			Minions: req.Minions, By: req.Target, Most: req.Most, Quiet: req.Quiet,
		})
	case kindReturns:
		var returns []Return
		returns, err = master.Returns(ctx, req.ID, req.Minions, req.Output)
		// The partly sent return is no longer cached, so the offset does not apply.
		if len(returns) > 0 && returns[0].Minion != req.Minions[0] {
			req.Offset = 0
		}
		resp.Returns, resp.More = pageOfReturns(returns, req.Offset)
	case kindKey:
		if len(req.Minions) != 1 {
			return fmt.Errorf("%w: the key request names %d minions instead of one", ErrNoKey, len(req.Minions))
		}
		resp.Key, err = master.Key(ctx, req.Minions[0])
	case kindHealth:
		resp.Health = new(Health)
		*resp.Health, err = master.Health(ctx)
	case kindClock:
		resp.Clock = time.Since(clockOrigin)
	case kindKeyStatuses:
		reader, ok := master.(keyStatusReader)
		if !ok {
			return fmt.Errorf("%w: this master can't report the state of its minions", ErrUnreachable)
		}
		resp.KeyStatuses, err = reader.Standings(ctx, req.Minions)
	case kindFingerprints:
		fingerprinter, ok := master.(keyFingerprinter)
		if !ok {
			return fmt.Errorf("%w: this master can't tell which keys have changed", ErrUnreachable)
		}
		resp.Fingerprints = new(KeyFingerprints)
		*resp.Fingerprints, err = fingerprinter.KeyMarks(ctx, req.KnownState)
	default:
		err = fmt.Errorf("%w: this node's version does not know request %d", ErrUnreachable, req.Kind)
	}
	return err
}
