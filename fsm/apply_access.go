package fsm

import "github.com/syscollective/saltpeter/internal/model"

// maxRevokedTokens is how many revoked API tokens the state remembers. Remembering a token keeps a repeated PutToken
// command from making it valid again. It also lets the API tell a client that its token was revoked.
const maxRevokedTokens = 250

// apply creates the API token.
func (c *PutToken) apply(a *applier) any {
	token := c.Token
	if old, ok := a.s.tokens.Get(string(token.Hash[:])); ok {
		if old.Name != token.Name || old.RevokedMillis != 0 {
			return newRefusal(model.CodeConflict, "this secret was already used for token %q; create a new one",
				old.Name)
		}
		return TokenResult{Token: old} // the command is a repeat
	}
	if refusal := a.validateNewToken(&token); refusal != nil {
		return refusal
	}

	token.Actor = sanitizeEventText(a.env.Actor)
	token.Origin = sanitizeEventText(a.env.Origin)
	token.CreatedMillis = a.env.Millis
	token.RevokedMillis = 0
	token.RevokedBy = ""
	a.s.tokens.Set(string(token.Hash[:]), token)

	a.emitEvent(model.Event{
		Type: model.EventTokenCreated, Actor: a.env.Actor, Text: token.Name + " (" + token.RoleSpec() + ")",
	})
	return TokenResult{Token: token}
}

// validateNewToken returns the reason why token can't be created, or nil if it can.
func (a *applier) validateNewToken(token *model.Token) *Refusal {
	if err := model.CheckTokenName(token.Name); err != nil {
		return newRefusal(model.CodeInvalid, "%v", err)
	}
	if !token.Role.Valid() {
		return newRefusal(model.CodeInvalid, "unknown role %d", token.Role)
	}
	if len(token.Groups) > 0 && token.Role != model.RoleOperator {
		return newRefusal(model.CodeInvalid, "only the operator role can be limited to groups")
	}
	if err := model.CheckGroups(token.Groups); err != nil {
		return newRefusal(model.CodeInvalid, "%v", err)
	}
	if token.Hash == (model.Digest{}) {
		return newRefusal(model.CodeInvalid, "a token needs a hash")
	}
	alreadyExpired := token.ExpiresMillis != 0 && token.ExpiresMillis <= a.env.Millis
	if alreadyExpired || token.ExpiresMillis > maxMillis {
		return newRefusal(model.CodeInvalid, "the token would expire before it begins, or after the year 9999")
	}

	if old, ok := a.s.findTokenByName(token.Name); ok {
		return newRefusal(model.CodeConflict, "token %q already exists (%s)", token.Name, old.Role).
			withHint("revoke it first, or use another name")
	}
	unrevoked := a.s.tokens.Len() - a.s.countRevokedTokens()
	if unrevoked >= model.MaxTokens {
		return newRefusal(model.CodeTooMany, "the limit of %d tokens is reached", model.MaxTokens).
			withHint("revoke those that are not used: spctl token list")
	}
	return nil
}

// apply revokes the API token. The token stays in the state, marked as revoked.
func (c *RevokeToken) apply(a *applier) any {
	t, ok := a.s.tokens.Get(string(c.Hash[:]))
	if !ok {
		return newRefusal(model.CodeNotFound, "there is no such token")
	}
	if t.RevokedMillis != 0 {
		return TokenResult{Token: t}
	}

	t.RevokedMillis = a.env.Millis
	t.RevokedBy = sanitizeEventText(a.env.Actor)
	a.s.tokens.Set(string(c.Hash[:]), t)
	a.s.pruneRevokedTokens(c.Hash)

	a.emitEvent(model.Event{
		Type: model.EventTokenRevoked, Actor: a.env.Actor, Text: t.Name + " (" + t.RoleSpec() + ")",
	})
	if !c.KeepStarts { // planned starts are kept if, for example, the user only signs out
		a.cancelStartsPlannedByToken(&t)
	}
	return TokenResult{Token: t}
}

// findTokenByName returns the unrevoked token with the given name. A scan is fast enough, because there are at most a
// thousand tokens.
func (s *state) findTokenByName(name string) (found model.Token, ok bool) {
	s.tokens.Scan(func(_ string, t model.Token) bool {
		if t.Name == name && t.RevokedMillis == 0 {
			found, ok = t, true
		}
		return !ok // scan until the token is found
	})
	return found, ok
}

func (s *state) countRevokedTokens() int {
	n := 0
	s.tokens.Scan(func(_ string, t model.Token) bool {
		if t.RevokedMillis != 0 {
			n++
		}
		return true
	})
	return n
}

// pruneRevokedTokens keeps the number of revoked tokens within maxRevokedTokens by deleting the one that was revoked
// first. It never deletes the token with the hash justRevoked, because the command that revoked that token may be
// repeated.
func (s *state) pruneRevokedTokens(justRevoked model.Digest) {
	if s.countRevokedTokens() <= maxRevokedTokens {
		return
	}

	var oldest model.Token
	s.tokens.Scan(func(_ string, t model.Token) bool {
		if t.RevokedMillis == 0 || t.Hash == justRevoked {
			return true
		}
		isFirst := oldest.RevokedMillis == 0
		if isFirst || t.RevokedMillis < oldest.RevokedMillis {
			oldest = t
		}
		return true
	})
	s.tokens.Delete(string(oldest.Hash[:]))
}
