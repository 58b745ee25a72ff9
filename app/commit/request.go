package commit

import (
	"context"
	"errors"
	"math/rand/v2"

	"github.com/fxamacker/cbor/v2"

	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/buildinfo"
	"github.com/syscollective/saltpeter/internal/model"
)

// ProposeRequest asks the leader to commit a command on behalf of a user or another node. The leader adds the command's
// timestamp.
type ProposeRequest struct {
	actor       model.Actor
	command     fsm.Command
	unknownCode fsm.Code // set instead of command if this version does not support the command
}

// wireRequest is the encoding of a ProposeRequest between nodes.
type wireRequest struct {
	_    struct{} `cbor:",toarray"`
	By   model.Actor
	Code fsm.Code
	Body cbor.RawMessage
}

// MarshalCBOR implements cbor.Marshaler.
func (r ProposeRequest) MarshalCBOR() ([]byte, error) {
	body, err := cbor.Marshal(r.command)
	if err != nil {
		return nil, err
	}
	return cbor.Marshal(wireRequest{By: r.actor, Code: r.command.Code(), Body: body})
}

// UnmarshalCBOR implements cbor.Unmarshaler.
func (r *ProposeRequest) UnmarshalCBOR(b []byte) error {
	var wire wireRequest
	if err := cbor.Unmarshal(b, &wire); err != nil {
		return err
	}
	cmd, err := fsm.DecodeBody(wire.Code, wire.Body)
	if errors.Is(err, fsm.ErrUnknownCommand) {
		*r = ProposeRequest{actor: wire.By, unknownCode: wire.Code}
		return nil
	}
	*r = ProposeRequest{actor: wire.By, command: cmd}
	return err
}

// ProposeViaLeader asks the leader to commit cmd, and returns the command's result. It works on any node. Its errors
// can be shown to users.
func ProposeViaLeader[Result any](
	ctx context.Context, c *peer.Client, actor model.Actor, cmd fsm.Command,
) (res Result, err error) {
	res, _, err = ProposeViaLeaderWithRetryFlag[Result](ctx, c, actor, cmd)
	return res, err
}

// ProposeViaLeaderWithRetryFlag is like [ProposeViaLeader], but also reports whether the request was retried. A retry
// can be rejected just because the first attempt already succeeded.
func ProposeViaLeaderWithRetryFlag[Result any](
	ctx context.Context, c *peer.Client, actor model.Actor, cmd fsm.Command,
) (res Result, retried bool, err error) {
	// If cmd uses a field that a newer version added, first activate that version's rules in the state machine.
	if err := requestFSMRulesUpgrade(ctx, c, actor, cmd); err != nil {
		return res, false, err
	}
	kind := peer.CommitBulkCommand
	if _, isBulk := cmd.(*fsm.RestorePart); !isBulk {
		kind = peer.CommitCommand
		actor.CommandID = rand.Uint64()
	}
	return peer.AskLeaderWithRetry[Result](ctx, c, kind, ProposeRequest{actor: actor, command: cmd})
}

// HandleRequest handles a ProposeRequest on the leader. It commits the command and returns the state machine's result.
func (c *Committer) HandleRequest(ctx context.Context, req ProposeRequest) (any, error) {
	cmd := req.command
	if cmd == nil {
		return nil, newNodeTooOldError(c.Roster.Name, buildinfo.Version(), CommandName(req.unknownCode))
	}

	// A request to upgrade the rules (see requestFSMRulesUpgrade) needs no log entry if those rules are already active.
	code := cmd.Code()
	// RulesCommandForFeature rounds a code up to the next upgrade command, so only such a command maps to itself.
	isRulesUpgrade := code == fsm.RulesCommandForFeature(code).Code()
	if isRulesUpgrade && c.view().RulesActive(code) {
		return fsm.Done{}, nil
	}
	if part, ok := cmd.(*fsm.RestorePart); ok {
		return c.Propose(c.restoreOrder.waitForTurn(ctx, part), cluster.Low, c.actorEnvelope(req.actor), cmd)
	}
	return c.Propose(ctx, cluster.High, c.actorEnvelope(req.actor), cmd)
}

// actorEnvelope returns the envelope (metadata) for a command that the given actor, such as a user, requested.
func (c *Committer) actorEnvelope(actor model.Actor) fsm.Envelope {
	return fsm.Envelope{
		Millis:    c.Wall().UnixMilli(),
		Actor:     actor.Name,
		Origin:    actor.Origin,
		RequestID: actor.RequestID,
		Groups:    actor.Groups,
		TokenHash: actor.TokenHash,
		KeyPrefix: actor.IdempotencyPrefix,
		CommandID: actor.CommandID,
	}
}
