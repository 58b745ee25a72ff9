package server

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// A session is the token that a user gets through single sign-on. Its Origin field distinguishes it from the tokens
// that admins create. Every sign-in creates a session, and a cluster holds only model.MaxTokens tokens, so old
// sessions are revoked to make room for new tokens.

const (
	// maxSessionsPerUser limits the number of single sign-on sessions of one user. Signing in once more revokes the
	// oldest.
	maxSessionsPerUser = 20
	// tokenHeadroom is how much room to leave below the cluster's token limit, so that several nodes can create tokens
	// at the same time.
	tokenHeadroom = 10
	// maxEvictedTokens limits how many old tokens are revoked to make room for a new one, because each revocation is a
	// write to the replicated state.
	maxEvictedTokens = 20
	// signOutTimeout is how long signing out waits for the leader.
	signOutTimeout = 5 * time.Second
)

// sessionTokenName returns the token name for a new single sign-on session, such as "alice-k3xq7a". The random argument
// supplies the suffix, and must have at least six characters.
func sessionTokenName(user, random string) string {
	return user + "-" + strings.ToLower(random[:6])
}

// evictTokens makes room for a new token by revoking up to maxEvictedTokens old ones. The user argument names the new
// token's owner if the token comes from single sign-on, and is empty for other tokens.
func (c *apiCall) evictTokens(user string) error {
	view, err := c.node.Read(c.ctx(), strongRead)
	if err != nil {
		return err
	}
	now := c.now().UnixMilli()
	tokens := tokensInEvictionOrder(view, now)

	// Count how many tokens must go to stay within the user's limit and the cluster's limit. An excess of 0 or less
	// means that there is room.
	userSessions := 1 // the new one
	for i := range tokens {
		token := &tokens[i]
		if user != "" && token.IsSession() && token.ValidAt(now) && model.SessionUser(token.Name) == user {
			userSessions++
		}
	}
	userExcess := userSessions - maxSessionsPerUser
	totalExcess := len(tokens) + tokenHeadroom - model.MaxTokens

	revoked := 0
	for i := range tokens {
		token := &tokens[i]
		isSession := token.IsSession()
		expired := !token.ValidAt(now)

		// There are three reasons to revoke a token. None of them applies to a valid token that an admin created.
		expiredSession := isSession && expired
		overUserLimit := userExcess > 0 && isSession && !expired && model.SessionUser(token.Name) == user
		overTotalLimit := totalExcess > 0 && (isSession || expired)
		if !expiredSession && !overUserLimit && !overTotalLimit {
			continue
		}

		if _, err := c.node.RevokeTokenKeepingStarts(c.ctx(), c.actor, token.Hash); err != nil {
			return err
		}
		totalExcess--
		if overUserLimit {
			userExcess--
		}
		revoked++
		if revoked == maxEvictedTokens {
			break
		}
	}
	return nil
}

// tokensInEvictionOrder returns the tokens that have not been revoked. The expired ones come first, and then the valid
// ones. Each part is sorted oldest first.
func tokensInEvictionOrder(view summary.View, nowMillis int64) []model.Token {
	tokens := slices.DeleteFunc(slices.Clone(view.Tokens()), func(token model.Token) bool {
		return token.RevokedMillis != 0
	})
	slices.SortStableFunc(tokens, func(a, b model.Token) int {
		aExpired, bExpired := !a.ValidAt(nowMillis), !b.ValidAt(nowMillis)
		switch {
		case aExpired && !bExpired:
			return -1
		case bExpired && !aExpired:
			return 1
		default:
			return cmp.Compare(a.CreatedMillis, b.CreatedMillis)
		}
	})
	return tokens
}

// SignOut deletes the browser's token cookie. If single sign-on created the token, SignOut also revokes it. An API
// token that the user pasted in to sign in is not revoked, because it may be in use elsewhere.
func (s *Server) SignOut(w http.ResponseWriter, r *http.Request) error {
	setTokenCookie(w, r, "", expireNow)
	var keepNone model.Digest
	return s.newCall(w, r, OriginNetwork).revokeCookieSession(keepNone)
}

// revokeCookieSession revokes the token in the browser's cookie, but only if the token came from single sign-on. A
// token whose hash equals keepHash is never revoked.
func (c *apiCall) revokeCookieSession(keepHash model.Digest) error {
	hash, present, err := c.requestTokenHash()
	if err != nil || !present || !c.fromCookie || hash == keepHash {
		return nil //nolint:nilerr // there is nothing to end
	}
	ctx, cancel := context.WithTimeout(c.ctx(), signOutTimeout)
	defer cancel()

	// Catch up with the leader, because this node may not have the token yet.
	view, leaderErr := c.node.Read(ctx, strongRead)
	if leaderErr != nil {
		// Nothing can be revoked now. But that is no error if this node's copy shows that the token needs no revoking.
		view, err = c.localView()
		if err != nil {
			return leaderErr
		}
	}
	token, ok := findToken(view, hash)
	if !ok {
		return leaderErr // nil if the view is up to date, because the token then doesn't exist
	}
	if !token.IsSession() || !token.ValidAt(c.now().UnixMilli()) {
		return nil
	}
	if leaderErr != nil {
		return sessionNotRevokedError(&token, leaderErr)
	}

	c.actor.Name = token.Name
	if _, err := c.node.RevokeTokenKeepingStarts(ctx, c.actor, hash); err != nil {
		return sessionNotRevokedError(&token, err)
	}
	return nil
}

func sessionNotRevokedError(token *model.Token, cause error) error {
	return model.Errorf(model.CodeUnavailable,
		"this browser is signed out, but the cluster could not revoke its token, which stays valid until %s: %w",
		formatUnixMillis(token.ExpiresMillis), cause).
		WithHint("once the cluster has a leader, an admin can end it: %s",
			plain.SpctlCommand("token revoke", token.Name))
}

// revokePreviousSession revokes the browser's old session when a new one replaces it. newHash is the hash of the new
// session's token. Errors are only logged, since the old session expires eventually.
func (c *apiCall) revokePreviousSession(newHash model.Digest) {
	if err := c.revokeCookieSession(newHash); err != nil {
		c.log.Warn("the browser's previous session could not be revoked",
			"request", c.actor.RequestID, "err", err)
	}
}
