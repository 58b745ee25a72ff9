package apitest

import (
	"context"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// PutToken implements server.Node. It stores a new API token, unless an unrevoked token has the same name.
func (n *Node) PutToken(_ context.Context, actor model.Actor, t model.Token) (model.Token, error) {
	if err := n.recordWrite(actor); err != nil {
		return t, err
	}
	var err error
	n.updateState(func(state *fakeState) {
		usesName := func(other model.Token) bool { return other.Name == t.Name && other.RevokedMillis == 0 }
		if slices.ContainsFunc(state.tokens, usesName) {
			err = model.Errorf(model.CodeConflict, "token %q already exists", t.Name)
			return
		}
		t.Actor = actor.Name
		t.Origin = actor.Origin
		t.CreatedMillis = fixedNow.UnixMilli()
		state.tokens = append(slices.Clone(state.tokens), t) // earlier views share the old slice
	})
	return t, err
}

// RevokeToken implements server.Node. It revokes a token, and cancels the starts that were planned with it.
func (n *Node) RevokeToken(ctx context.Context, actor model.Actor, hash model.Digest) (model.Token, error) {
	token, err := n.RevokeTokenKeepingStarts(ctx, actor, hash)
	if err != nil {
		return token, err
	}
	n.updateState(func(state *fakeState) {
		for id, p := range state.planned {
			if p.State == model.StartPlanned && p.Actor == token.Name {
				state.dropPlannedStart(id, model.StartCanceled, "the token "+token.Name+" was revoked")
			}
		}
	})
	return token, nil
}

// RevokeTokenKeepingStarts implements server.Node. It revokes a token without canceling the future runs that were
// planned with that token.
func (n *Node) RevokeTokenKeepingStarts(
	_ context.Context, actor model.Actor, hash model.Digest,
) (model.Token, error) {
	if err := n.recordWrite(actor); err != nil {
		return model.Token{}, err
	}
	var out model.Token
	n.updateState(func(state *fakeState) {
		state.tokens = slices.Clone(state.tokens) // earlier views share the old slice
		for i := range state.tokens {
			if t := &state.tokens[i]; t.Hash == hash {
				t.RevokedMillis = fixedNow.UnixMilli()
				t.RevokedBy = actor.Name
				out = *t
			}
		}
	})
	return out, nil
}
