package peer

import (
	"context"
	"errors"
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/syscollective/saltpeter"
)

// Handler answers one kind of request to a single node.
type Handler func(ctx context.Context, payload []byte) ([]byte, error)

// LeaderHandler answers one kind of request to the leader, as cluster.Handler does.
type LeaderHandler func(ctx context.Context, req any) (any, error)

// Handlers says what of this node answers which kind of request.
type Handlers struct {
	leader map[byte]LeaderHandler
	node   map[byte]Handler
}

// NewHandlers takes the tables of who answers what: where this node leads, and whoever leads.
func NewHandlers(leads map[LeaderKind]LeaderHandler, always map[Kind]Handler) Handlers {
	h := Handlers{map[byte]LeaderHandler{}, map[byte]Handler{}}
	for kind, answer := range leads {
		h.leader[kind.Number] = answer
	}
	for kind, answer := range always {
		h.node[kind.Number] = answer
	}
	return h
}

// ServeLeader answers requests that reached this node because it leads.
func (h *Handlers) ServeLeader(ctx context.Context, number byte, req any) (any, error) {
	if answer, ok := h.leader[number]; ok {
		return answer(ctx, req)
	}
	return nil, unknownKind(number)
}

// ServeNode answers other nodes, whoever leads.
func (h *Handlers) ServeNode(ctx context.Context, number byte, payload []byte) ([]byte, error) {
	if answer, ok := h.node[number]; ok {
		return answer(ctx, payload)
	}
	return nil, unknownKind(number)
}

func unknownKind(number byte) error {
	return fmt.Errorf("request of kind %d, which this version does not know", number)
}

// answer is what comes back from the leader: a body, or an error for people.
type answer struct {
	_       struct{} `cbor:",toarray"`
	Body    cbor.RawMessage
	Code    saltpeter.ErrorCode
	Message string
	Hint    string
	own     any // in place of the body where the leader asked itself: encoding costs a millisecond for each 200 KiB of output
}

// AsLeader makes a LeaderHandler of a function. Errors for people travel in the answer; any other error means that the request may be made again.
func AsLeader[Req, Ans any](f func(context.Context, Req) (Ans, error)) LeaderHandler {
	return func(ctx context.Context, in any) (any, error) {
		req, err := as[Req](in)
		if err != nil {
			return nil, fmt.Errorf("decode request: %w", err)
		}
		var out answer
		ans, err := f(ctx, req)
		e, told := errors.AsType[*saltpeter.Error](err)
		_, linked := in.([]byte)
		switch {
		case told:
			out.Code, out.Message, out.Hint = e.Code, e.Message, e.Hint
		case err != nil:
			return nil, err
		case !linked:
			out.own = ans
		default:
			if out.Body, err = cbor.Marshal(ans); err != nil {
				return nil, fmt.Errorf("encode answer: %w", err)
			}
		}
		if !linked {
			return out, nil
		}
		return cbor.Marshal(out)
	}
}

// as gives a value as the type that is wanted, a payload or one of another type as a link would.
func as[T any](v any) (out T, err error) {
	if same, ok := v.(T); ok {
		return same, nil
	}
	payload, ok := v.([]byte)
	if !ok {
		if payload, err = cbor.Marshal(v); err != nil {
			return out, err
		}
	}
	return out, cbor.Unmarshal(payload, &out)
}

// AsNode makes a Handler of a function. Its errors travel as they are.
func AsNode[Req, Ans any](f func(Req) (Ans, error)) Handler {
	return func(_ context.Context, payload []byte) ([]byte, error) {
		var req Req
		if err := cbor.Unmarshal(payload, &req); err != nil {
			return nil, fmt.Errorf("decode question: %w", err)
		}
		ans, err := f(req)
		if err != nil {
			return nil, err
		}
		return cbor.Marshal(ans)
	}
}
