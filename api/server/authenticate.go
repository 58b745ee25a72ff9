package server

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// This file finds out who sent a request. Admins on the unix socket need no credentials. Other callers identify
// themselves with a token, which they send in the Authorization header or in a cookie.
//
// Tokens are stored in the replicated state, and this node's copy may lag behind. So the node catches up with the
// leader before it rejects an unknown token, and before it accepts one that may have been revoked.

// principal describes who sent a request: an authenticated user or token, or an anonymous caller.
type principal struct {
	role       model.Role   // noRole if the caller is not authenticated
	name       string       // token name, user name or "anonymous"
	authMethod string       // "token", "cookie", "socket", "auth: none", "api_read: open"
	limitKey   string       // identifies the caller in rate limits and stream limits
	tokenHash  model.Digest // set if name is a token's name
	hasToken   bool         // true if a token authenticated the caller
	// groups restricts the caller to the jobs of these groups. Empty means all groups. The state machine enforces the
	// restriction.
	groups []string
}

// connIdentity returns the caller's name and address based on the connection alone, before any credentials are checked.
func connIdentity(r *http.Request, origin Origin) (name, addr string) {
	if origin == OriginSocket {
		return socketCallerOf(r).name, "unix socket"
	}
	return "anonymous", r.RemoteAddr
}

// authenticate identifies the caller by its socket credentials, bearer token or cookie.
func (c *apiCall) authenticate(view summary.View) (principal, error) {
	caller := principal{name: "anonymous", limitKey: c.addrLimitKey()}
	if c.origin == OriginSocket {
		socketUser := socketCallerOf(c.r)
		caller.name = socketUser.name
		caller.limitKey = socketUser.limitKey
		if socketUser.isAdmin {
			caller.role = model.RoleAdmin
			caller.authMethod = "socket"
			return caller, nil
		}
	}

	hash, present, parseErr := c.requestTokenHash() // also sets c.fromCookie
	if view.Settings().Auth == "none" {
		// Authentication is off, so everyone is an admin. A token only supplies the caller's name.
		caller.role = model.RoleAdmin
		caller.authMethod = "auth: none"
		token, found := findToken(view, hash)
		if found && parseErr == nil && token.ValidAt(c.now().UnixMilli()) {
			caller.name = token.Name
			caller.tokenHash = hash
		}
		return caller, nil
	}
	if !present {
		return caller, parseErr // nil, unless a cookie was refused because the request came from another site
	}

	// Behind a balancer, everybody has one address. A script's wrong tokens must not lock the browsers out.
	failureKey := caller.limitKey
	if c.fromCookie {
		failureKey = "cookie " + failureKey
	}
	if parseErr != nil {
		return caller, c.handleBadToken(view, failureKey, parseErr)
	}
	token, err := c.lookupValidToken(view, hash, failureKey)
	if err != nil {
		return caller, c.handleBadToken(view, failureKey, err)
	}

	authMethod := "token"
	if c.fromCookie {
		authMethod = "cookie"
	}
	return principal{
		role:       token.Role,
		name:       token.Name,
		authMethod: authMethod,
		limitKey:   "token " + string(hash[:]),
		tokenHash:  hash,
		hasToken:   true,
		groups:     token.Groups,
	}, nil
}

// handleBadToken decides how to answer a request with an invalid token. It returns the error to send, or nil if the
// request may continue anonymously.
//
// tokenErr says why the token is invalid. limitKey identifies the client, so that repeated failures can be
// rate-limited.
func (c *apiCall) handleBadToken(view summary.View, limitKey string, tokenErr error) error {
	// A browser whose session has ended may still read anonymously.
	if c.fromCookie && view.Settings().APIRead == "open" {
		return nil
	}
	wait := c.srv.authFailures.Take(limitKey) // counts this failure; positive if there were too many
	if wait > 0 && model.CodeOf(tokenErr) == model.CodeUnauthenticated {
		return rateLimitError(wait, "too many tokens from this address were refused; the last one: %w", tokenErr)
	}
	return tokenErr
}

// lookupValidToken returns the token with the given hash. It returns an error if the token is unknown, revoked or
// expired. limitKey is the client's key in the rate limiter for failed authentications.
func (c *apiCall) lookupValidToken(view summary.View, hash model.Digest, limitKey string) (model.Token, error) {
	token, ok := findToken(view, hash)

	// A new token may not have reached this node yet, so catch up with the leader and look again. A client with too
	// many failures is probably guessing, and gets no second lookup.
	if !ok && c.srv.authFailures.Delay(limitKey) == 0 {
		fresh, err := c.readFreshState()
		if err != nil && !c.node.LastLeaderContact().IsMember { // Working: this node is a working member of the cluster
			return token, c.notClusterMemberError()
		}
		if err != nil {
			return token, model.Errorf(model.CodeUnavailable,
				"this node does not know the token and can't reach a leader to check it: %w", err).
				WithHint("try again, or run spctl status on the node itself, through its unix socket")
		}
		token, ok = findToken(fresh, hash)
	}

	if !ok {
		return token, model.Errorf(model.CodeUnauthenticated, "the token does not belong to this cluster").
			WithHint("%s", c.tokenHint())
	}
	return token, c.checkTokenValid(&token)
}

// checkTokenValid returns an error if the token has been revoked or has expired.
func (c *apiCall) checkTokenValid(token *model.Token) error {
	switch {
	case token.RevokedMillis != 0:
		return model.Errorf(model.CodeUnauthenticated, "token %s was revoked at %s",
			token.Name, formatUnixMillis(token.RevokedMillis)).WithHint("%s", c.tokenHint())
	case !token.ValidAt(c.now().UnixMilli()):
		return model.Errorf(model.CodeUnauthenticated, "token %s expired at %s",
			token.Name, formatUnixMillis(token.ExpiresMillis)).WithHint("%s", c.tokenHint())
	default:
		return nil
	}
}

// confirmTokenWithLeader checks that the caller's token was not revoked on another node. If the leader does not
// respond, writes fail. Reads are still allowed, so that a node that is cut off from the others can serve them.
func (c *apiCall) confirmTokenWithLeader(perm permission) error {
	if !c.caller.hasToken {
		return nil
	}
	if c.freshView != nil { // this request has already caught up with the leader
		return c.recheckToken(c.freshView)
	}

	contact := c.node.LastLeaderContact()
	leaderReachable := contact.Leader != "" && contact.IsMember
	if !leaderReachable && !perm.isWrite() {
		return nil
	}
	view, err := c.readFreshState()
	if err != nil && perm.isWrite() {
		return err
	}
	if err != nil {
		return nil //nolint:nilerr // there is no leader to ask
	}
	return c.recheckToken(view)
}

// readFreshState reads the replicated state once this node has applied all acknowledged writes. It waits for at most
// leaderConfirmTimeout. It also saves the result in c.freshView, so that the request need not wait a second time.
func (c *apiCall) readFreshState() (summary.View, error) {
	ctx, cancel := context.WithTimeout(c.ctx(), leaderConfirmTimeout)
	defer cancel()
	view, err := c.node.Read(ctx, strongRead)
	if err == nil {
		c.freshView = view
	}
	return view, err
}

// recheckToken returns an error if the request's token has been revoked or has expired since the request was
// authorized. Streams call it periodically.
func (c *apiCall) recheckToken(view summary.View) error {
	if !c.caller.hasToken {
		return nil
	}
	token, ok := findToken(view, c.caller.tokenHash)
	if !ok {
		// The token was revoked so long ago that it has been deleted.
		return model.Errorf(model.CodeUnauthenticated, "the token is no longer valid in this cluster").
			WithHint("%s", c.tokenHint())
	}
	return c.checkTokenValid(&token)
}

// isTokenInvalidated reports whether the request's token has been revoked or has expired. If so, a streaming response
// must end.
func (c *apiCall) isTokenInvalidated() bool {
	view, err := c.localView()
	return err == nil && c.recheckToken(view) != nil
}

// tokenHint returns a hint that explains how to send and create a token.
func (c *apiCall) tokenHint() string {
	return "send Authorization: Bearer sp_… (spctl: SPCTL_TOKEN, SPCTL_TOKEN_FILE or --token-file); " +
		"to make a token, on a node as root or in the group saltpeter:\n" +
		"SPCTL_ADDR=" + c.adminSocketURL() + " spctl token create NAME --role " + c.minRole.String()
}

func (c *apiCall) adminSocketURL() string {
	return "unix://" + cmp.Or(c.srv.cfg.Socket, "/run/saltpeter/admin.sock")
}

func formatUnixMillis(millis int64) string { return api.Time(millis).Time().Format(time.RFC3339) }
