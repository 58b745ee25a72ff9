package peer

import (
	"context"
	"errors"
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/syscollective/saltpeter/internal/model"
)

// Handler serves one kind of request to a specific node.
type Handler func(ctx context.Context, payload []byte) ([]byte, error)

// LeaderHandler serves one kind of request to the leader. For a request from another node, req and the response are
// []byte values that hold CBOR. For a request from this node, they are plain Go values. See cluster.Handler.
type LeaderHandler func(ctx context.Context, req any) (any, error)

// Handlers maps each kind of request to its handler on this node.
type Handlers struct {
	leader map[byte]LeaderHandler
	node   map[byte]Handler
}

// NewHandlers returns the Handlers for a node. It uses leaderHandlers only while the node is the leader, and
// nodeHandlers at all times.
func NewHandlers(leaderHandlers map[LeaderKind]LeaderHandler, nodeHandlers map[Kind]Handler) Handlers {
	h := Handlers{leader: map[byte]LeaderHandler{}, node: map[byte]Handler{}}
	for kind, handler := range leaderHandlers {
		h.leader[kind.Number] = handler
	}
	for kind, handler := range nodeHandlers {
		h.node[kind.Number] = handler
	}
	return h
}

// ServeLeader handles a request to the leader. number identifies the request's [LeaderKind].
func (h *Handlers) ServeLeader(ctx context.Context, number byte, req any) (any, error) {
	if handler, ok := h.leader[number]; ok {
		return handler(ctx, req)
	}
	return nil, unknownKindError(number)
}

// ServeNode handles a request to this specific node. number identifies the request's [Kind].
func (h *Handlers) ServeNode(ctx context.Context, number byte, payload []byte) ([]byte, error) {
	if handler, ok := h.node[number]; ok {
		return handler(ctx, payload)
	}
	return nil, unknownKindError(number)
}

func unknownKindError(number byte) error {
	return fmt.Errorf("this version does not support requests of kind %d", number)
}

// leaderResponse is the leader's response to a request. It holds either a body or a user-facing error.
type leaderResponse struct {
	_       struct{} `cbor:",toarray"`
	Body    cbor.RawMessage
	Code    model.ErrorCode
	Message string
	Hint    string
	// localBody replaces Body when the leader sends a request to itself. That avoids encoding, which costs a
	// millisecond per 200 KiB of output.
	localBody any
}

// NewLeaderHandler adapts a typed function to a LeaderHandler. If f returns a *model.Error, the sender of the
// request receives it as the leader's answer. After any other error, the sender may retry.
func NewLeaderHandler[Req, Resp any](f func(context.Context, Req) (Resp, error)) LeaderHandler {
	return func(ctx context.Context, in any) (any, error) {
		_, isRemote := in.([]byte) // only requests from other nodes are encoded
		req, err := convertMessageTo[Req](in)
		if err != nil {
			return nil, fmt.Errorf("decode request: %w", err)
		}

		resp, err := f(ctx, req)

		// Wrap the response, or an error for the user, in an envelope. For another node, the response is encoded first,
		// and then the envelope around it.
		var envelope leaderResponse
		userErr, isUserErr := errors.AsType[*model.Error](err)
		switch {
		case isUserErr:
			envelope.Code = userErr.Code
			envelope.Message = userErr.Message
			envelope.Hint = userErr.Hint
		case err != nil:
			return nil, err
		case isRemote:
			if envelope.Body, err = cbor.Marshal(resp); err != nil {
				return nil, fmt.Errorf("encode answer: %w", err)
			}
		default:
			envelope.localBody = resp
		}

		if isRemote {
			return cbor.Marshal(envelope)
		}
		return envelope, nil
	}
}

// NewNodeHandler adapts a typed function to a Handler. Errors from f are returned unchanged.
func NewNodeHandler[Req, Resp any](f func(Req) (Resp, error)) Handler {
	return func(_ context.Context, payload []byte) ([]byte, error) {
		var req Req
		if err := cbor.Unmarshal(payload, &req); err != nil {
			return nil, fmt.Errorf("decode request: %w", err)
		}
		resp, err := f(req)
		if err != nil {
			return nil, err
		}
		return cbor.Marshal(resp)
	}
}

// convertMessageTo converts a request or response to type T. The message v may be a T already, or its CBOR encoding.
func convertMessageTo[T any](v any) (out T, err error) {
	if typed, ok := v.(T); ok {
		return typed, nil
	}

	payload, isEncoded := v.([]byte)
	if !isEncoded {
		// Convert a value of any other type through CBOR, as if it had been sent to another node.
		if payload, err = cbor.Marshal(v); err != nil {
			return out, err
		}
	}
	err = cbor.Unmarshal(payload, &out)
	return out, err
}
