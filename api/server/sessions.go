package server

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/plain"
)

// A session is the token that a user gets through single sign-on. Its Origin distinguishes it from the tokens that
// admins create.

const (
	maxSessionsPerUser = 20 // a further session revokes the oldest
	// tokenHeadroom is the number of token slots to keep free, so that several nodes can create tokens at the same
	// time. Slots are freed by revoking sessions.
	tokenHeadroom = 10
	// maxEvictedTokens limits how many tokens are revoked before a new one is created, because each revocation takes a
	// write to the replicated state.
	maxEvictedTokens = 20
	signOutTimeout   = 5 * time.Second // how long signing out waits for the leader
)

func isSignOnSession(token *saltpeter.Token) bool {
	return strings.HasPrefix(token.Origin, signOnOrigin+" ")
}

// sessionTokenName returns the token name for a user's new single sign-on session: the user's name, a hyphen, and the
// first six characters of random in lower case. sessionUser recovers the user's name from it.
func sessionTokenName(user, random string) string {
	return user + "-" + strings.ToLower(random[:6])
}

func sessionUser(session *saltpeter.Token) string {
	return session.Name[:max(strings.LastIndexByte(session.Name, '-'), 0)]
}

// evictTokens makes room for a new token by revoking up to maxEvictedTokens old ones. It mostly revokes sessions, which
// are the tokens created by single sign-on. The candidates are:
//   - expired sessions
//   - the given user's oldest sessions, if that user has too many
//   - near the cluster's token limit: any expired token, and then anyone's oldest sessions
//
// Pass an empty user if the new token is not a session.
func (c *apiCall) evictTokens(user string) error {
	view, err := c.srv.cfg.Node.Read(c.r.Context(), false)
	if err != nil {
		return err
	}
	active := slices.DeleteFunc(slices.Clone(view.Tokens()), func(token saltpeter.Token) bool {
		return token.RevokedMillis != 0
	})
	now := c.srv.cfg.Now().UnixMilli()
	userExcess := 1 - maxSessionsPerUser
	for i := range active {
		if token := &active[i]; user != "" && isSignOnSession(token) && token.ValidAt(now) &&
			sessionUser(token) == user {
			userExcess++
		}
	}
	slices.SortStableFunc(active, func(a, b saltpeter.Token) int {
		if a.ValidAt(now) != b.ValidAt(now) {
			if b.ValidAt(now) {
				return -1
			}
			return 1
		}
		return cmp.Compare(a.CreatedMillis, b.CreatedMillis)
	})
	totalExcess := len(active) + tokenHeadroom - saltpeter.MaxTokens
	revoked := 0
	for i := range active {
		token := &active[i]
		isSessionToken := isSignOnSession(token)
		valid := token.ValidAt(now)
		overUserLimit := userExcess > 0 && isSessionToken && valid && sessionUser(token) == user
		expiredSession := isSessionToken && !valid
		overTotalLimit := totalExcess > 0 && (isSessionToken || !valid)
		if !overUserLimit && !expiredSession && !overTotalLimit {
			continue
		}
		if _, err := c.srv.cfg.Node.RevokeTokenKeepingStarts(c.r.Context(), c.actor, token.Hash); err != nil {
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

// SignOut deletes the browser's token cookie. If single sign-on created the token, SignOut also revokes it. An API
// token that the user pasted in to sign in is not revoked, because it may be in use elsewhere.
func (s *Server) SignOut(w http.ResponseWriter, r *http.Request) error {
	setTokenCookie(w, r, "", -1)
	return s.newCall(w, r, OriginNetwork).revokeCookieSession(saltpeter.Digest{})
}

// revokeCookieSession revokes the session token in the browser's cookie, unless the token's hash is keepHash.
func (c *apiCall) revokeCookieSession(keepHash saltpeter.Digest) error {
	hash, present, err := c.requestTokenHash()
	if err != nil || !present || !c.fromCookie || hash == keepHash {
		return nil //nolint:nilerr // there is nothing to end
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), signOutTimeout)
	defer cancel()
	view, err := c.srv.cfg.Node.Read(ctx, false) // this node's copy may not have the token yet
	if err != nil {
		var localErr error
		if view, localErr = c.srv.cfg.Node.Read(c.r.Context(), true); localErr != nil {
			return err
		}
	}
	token, ok := findToken(view, hash)
	if !ok {
		return err
	}
	if !isSignOnSession(&token) || !token.ValidAt(c.srv.cfg.Now().UnixMilli()) {
		return nil
	}
	if err == nil {
		c.actor.Name = token.Name
		_, err = c.srv.cfg.Node.RevokeTokenKeepingStarts(ctx, c.actor, hash)
	}
	if err != nil {
		return saltpeter.Errorf(saltpeter.CodeUnavailable,
			"this browser is signed out, but the cluster could not revoke its token, which stays valid until %s: %w",
			formatUnixMillis(token.ExpiresMillis), err).
			WithHint("once the cluster has a leader, an admin can end it: %s",
				plain.SpctlCommand("token revoke", token.Name))
	}
	return nil
}

// revokePreviousSession revokes the session in the browser's cookie, because a new token is replacing it. newHash
// identifies the new token. A failure is only logged, since the old session expires eventually.
func (c *apiCall) revokePreviousSession(newHash saltpeter.Digest) {
	if err := c.revokeCookieSession(newHash); err != nil {
		c.srv.cfg.Log.Warn("the browser's previous session could not be revoked",
			"request", c.actor.Request, "err", err)
	}
}
