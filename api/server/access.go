package server

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// leaderConfirmTimeout limits how long a request waits for the leader, either to confirm a token or to read back a
// write.
const leaderConfirmTimeout = 2 * time.Second

// Need identifies the permission that a route or page requires.
type Need int

// The permissions that routes and pages can require.
const (
	// NeedCluster allows changing the cluster. It is the zero value, so a route that names no permission requires the
	// highest role.
	NeedCluster     Need = iota
	NeedRead             // read the replicated state
	NeedStart            // start runs
	NeedKill             // kill runs
	NeedMaintenance      // start and end maintenance, pause and resume jobs
	NeedDiagnose         // ping and diagnose machines
	needMatch
	needExec
	needTokens
	needNone // public routes, such as health checks, that reveal nothing
)

// permission describes an action and the lowest role that may perform it.
type permission struct {
	description string
	minRole     saltpeter.Role // RoleViewer includes anonymous callers if api_read is open
}

// permissions maps each Need to its permission. docs/security.md shows the same table.
var permissions = [...]permission{
	NeedRead:  {"read everything: jobs, runs, output, status, members, metrics", saltpeter.RoleViewer},
	NeedStart: {"start runs", saltpeter.RoleOperator},
	NeedKill:  {"kill runs", saltpeter.RoleOperator},
	NeedMaintenance: {
		"start and end maintenance, pause and resume jobs, mark failures as known",
		saltpeter.RoleOperator,
	},
	NeedDiagnose: {"ping machines, check them with doctor, and test notifications", saltpeter.RoleOperator},
	needMatch:    {"match any expression against machines, including their pillars", saltpeter.RoleAdmin},
	needExec:     {"run arbitrary commands on machines", saltpeter.RoleAdmin},
	needTokens:   {"list, create and revoke tokens", saltpeter.RoleAdmin},
	NeedCluster: {
		"change the cluster: members, leadership, configuration, snapshots and everything else",
		saltpeter.RoleAdmin,
	},
}

// principal is the identity behind a request, as far as authentication could establish it.
type principal struct {
	role       saltpeter.Role // 0 if the caller is not authenticated
	name       string         // token name, user name or "anonymous"
	authMethod string         // "token", "cookie", "socket", "auth: none", "api_read: open"
	limitKey   string         // identifies the caller in rate limits and stream limits
	tokenHash  saltpeter.Digest
	hasToken   bool // authenticated by the token that tokenHash identifies
	// groups restricts the caller to the jobs of these groups. Empty means all groups. The replicated state enforces
	// the restriction.
	groups []string
}

// connIdentity returns the caller's name and address based on the connection alone, before any credentials are checked.
func connIdentity(r *http.Request, origin Origin) (name, addr string) {
	if origin == OriginSocket {
		return socketCallerOf(r).name, "unix socket"
	}
	return "anonymous", r.RemoteAddr
}

// authorize returns an error unless the caller has the given permission. It logs rejected requests.
func (c *apiCall) authorize(need Need) error {
	c.need = need
	err := c.checkAccess(need)
	switch saltpeter.CodeOf(err) {
	case saltpeter.CodeUnauthenticated, saltpeter.CodeForbidden, saltpeter.CodeTooMany:
		c.srv.rejections.record(c.r.Context(), c, err)
	}
	return err
}

// checkAccess returns an error unless the caller has the given permission. It logs nothing. It reads the settings from
// this node's local state, so that access works without a leader.
func (c *apiCall) checkAccess(need Need) error {
	view, err := c.srv.cfg.Node.Read(c.r.Context(), true)
	if err == nil && view.Settings().Auth == "none" {
		c.w.Header().Set("X-Saltpeter-Auth", "none")
	}
	if need == needNone {
		return nil
	}
	if err != nil {
		return err
	}
	perm := permissions[need]
	c.minRole = perm.minRole
	caller, err := c.authenticate(view)
	if err != nil {
		return err
	}
	c.caller = caller
	if caller.role == 0 && perm.minRole == saltpeter.RoleViewer && view.Settings().APIRead == "open" {
		c.caller.role = saltpeter.RoleViewer
		c.caller.authMethod = "api_read: open"
	}
	c.actor.Name = c.caller.name
	c.actor.Groups = c.caller.groups
	if err := c.checkLoopbackHost(); err != nil {
		return err
	}
	if c.caller.role < perm.minRole && !c.revokesOwnToken() {
		return c.accessDeniedError(view, perm)
	}
	if perm.minRole > saltpeter.RoleViewer {
		if wait := c.srv.writeLimiter.Take(c.caller.limitKey); wait > 0 {
			return rateLimitError(wait, "%s makes more than %d changes a second", c.caller.name, writeRate)
		}
	}
	return c.confirmTokenWithLeader(perm)
}

// authenticate identifies the caller by its socket credentials, bearer token or cookie.
func (c *apiCall) authenticate(view summary.View) (principal, error) {
	caller := principal{name: "anonymous", limitKey: "addr " + rateLimitKeyForAddr(c.r.RemoteAddr)}
	if c.origin == OriginSocket {
		socketUser := socketCallerOf(c.r)
		caller.name = socketUser.name
		caller.limitKey = socketUser.limitKey
		if socketUser.isAdmin {
			caller.role = saltpeter.RoleAdmin
			caller.authMethod = "socket"
			return caller, nil
		}
	}
	hash, present, err := c.requestTokenHash()
	if view.Settings().Auth == "none" { // the token only supplies the caller's name
		caller.role = saltpeter.RoleAdmin
		caller.authMethod = "auth: none"
		if token, ok := findToken(view, hash); ok && err == nil && token.ValidAt(c.srv.cfg.Now().UnixMilli()) {
			caller.name = token.Name
		}
		return caller, nil
	}
	if !present {
		return caller, err
	}
	token, err := c.lookupValidToken(view, hash, caller.limitKey, err)
	// A browser whose session has ended may still read anonymously.
	if err != nil && c.fromCookie && view.Settings().APIRead == "open" {
		return caller, nil
	}
	if err != nil {
		wait := c.srv.authFailures.Take(caller.limitKey)
		if wait > 0 && saltpeter.CodeOf(err) == saltpeter.CodeUnauthenticated {
			return caller, rateLimitError(wait, "too many tokens from this address were refused; the last one: %w", err)
		}
		return caller, err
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

// lookupValidToken returns the token with the given hash. An unknown, revoked or expired token is an error. parseErr is
// any error from parsing the request's credentials, and is returned as is.
//
// A new token may not have reached this node yet. So after a miss, the node catches up with the leader and looks again.
// A client with too many failures is probably guessing, and gets no second lookup. limitKey identifies the client.
func (c *apiCall) lookupValidToken(
	view summary.View, hash saltpeter.Digest, limitKey string, parseErr error,
) (saltpeter.Token, error) {
	if parseErr != nil {
		return saltpeter.Token{}, parseErr
	}
	token, ok := findToken(view, hash)
	if !ok && c.srv.authFailures.Delay(limitKey) == 0 {
		fresh, err := c.readLinearizableState()
		if err != nil && !c.srv.cfg.Node.Contact().Working {
			return token, c.notClusterMemberError()
		}
		if err != nil {
			return token, saltpeter.Errorf(saltpeter.CodeUnavailable,
				"this node does not know the token and can't reach a leader to check it: %w", err).
				WithHint("try again, or run spctl status on the node itself, through its unix socket")
		}
		token, ok = findToken(fresh, hash)
	}
	if !ok {
		return token, saltpeter.Errorf(saltpeter.CodeUnauthenticated, "the token does not belong to this cluster").
			WithHint("%s", c.tokenHint())
	}
	return token, c.checkTokenValid(&token)
}

// checkTokenValid returns an error if the token has been revoked or has expired.
func (c *apiCall) checkTokenValid(token *saltpeter.Token) error {
	switch {
	case token.RevokedMillis != 0:
		return saltpeter.Errorf(saltpeter.CodeUnauthenticated, "token %s was revoked at %s",
			token.Name, formatUnixMillis(token.RevokedMillis)).WithHint("%s", c.tokenHint())
	case !token.ValidAt(c.srv.cfg.Now().UnixMilli()):
		return saltpeter.Errorf(saltpeter.CodeUnauthenticated, "token %s expired at %s",
			token.Name, formatUnixMillis(token.ExpiresMillis)).WithHint("%s", c.tokenHint())
	default:
		return nil
	}
}

func formatUnixMillis(millis int64) string { return api.Time(millis).Time().Format(time.RFC3339) }

// readLinearizableState waits until this node has applied all acknowledged writes, and then reads the replicated state.
// It waits at most leaderConfirmTimeout. It saves the view in c.barrierView, so that the request's next strongly
// consistent read can reuse it.
func (c *apiCall) readLinearizableState() (summary.View, error) {
	ctx, cancel := context.WithTimeout(c.r.Context(), leaderConfirmTimeout)
	defer cancel()
	view, err := c.srv.cfg.Node.Read(ctx, false)
	if err == nil {
		c.barrierView = view
	}
	return view, err
}

// confirmTokenWithLeader checks that the caller's token was not revoked on another node. If the leader does not
// respond, writes fail but reads are allowed, so that a partitioned node can still serve reads.
func (c *apiCall) confirmTokenWithLeader(perm permission) error {
	if !c.caller.hasToken {
		return nil
	}
	view := c.barrierView
	contact := c.srv.cfg.Node.Contact()
	isWrite := perm.minRole > saltpeter.RoleViewer
	leaderReachable := contact.Leader != "" && contact.Working
	if view == nil && (isWrite || leaderReachable) {
		var err error
		view, err = c.readLinearizableState()
		if err != nil && isWrite {
			return err
		}
		if err != nil {
			return nil //nolint:nilerr // there is no leader to ask
		}
	}
	if view == nil {
		return nil
	}
	return c.recheckToken(view)
}

// recheckToken returns an error if the request's token has been revoked or has expired since the request was
// authorized. Streams call it periodically.
func (c *apiCall) recheckToken(view summary.View) error {
	if !c.caller.hasToken {
		return nil
	}
	token, ok := findToken(view, c.caller.tokenHash)
	// The token was revoked so long ago that it has been deleted.
	if !ok {
		return saltpeter.Errorf(saltpeter.CodeUnauthenticated, "the token is no longer valid in this cluster").
			WithHint("%s", c.tokenHint())
	}
	return c.checkTokenValid(&token)
}

// isTokenInvalidated reports whether the request's token is no longer valid, so that its stream must end.
func (c *apiCall) isTokenInvalidated() bool {
	view, err := c.srv.cfg.Node.Read(c.r.Context(), true)
	return err == nil && c.recheckToken(view) != nil
}

// accessDeniedError returns the error for a caller that lacks the permission perm. The error gives one of three
// reasons: the caller's role is too low, the caller sent no token, or this node can't decide because it is not in a
// cluster or has no configuration yet.
func (c *apiCall) accessDeniedError(view summary.View, perm permission) error {
	if c.caller.role > 0 {
		return saltpeter.Errorf(saltpeter.CodeForbidden, "%s has the role %s, and this needs %s",
			c.caller.name, c.caller.role, perm.minRole).
			WithHint("to %s you need the role %s; an admin can create a token: spctl token create NAME --role %s",
				perm.description, perm.minRole, perm.minRole)
	}
	if !c.srv.cfg.Node.Contact().Working {
		return c.notClusterMemberError()
	}
	if view.Revision().Number == 0 {
		// A node that has just started has no settings yet, so it can neither accept nor finally reject the caller.
		return saltpeter.Errorf(saltpeter.CodeUnavailable, "this node has no active configuration yet").
			WithHint("it is starting, or its files have errors: " +
				"see spctl status and spctl config check on the node itself")
	}
	return saltpeter.Errorf(saltpeter.CodeUnauthenticated,
		"this needs a token of the role %s or higher, and none was given", perm.minRole).
		WithHint("%s", c.tokenHint())
}

// notClusterMemberError returns the error that unauthenticated callers get while this node is not a working cluster
// member. The error does not reveal why the node is in that state, only how to find out.
func (c *apiCall) notClusterMemberError() error {
	return saltpeter.Errorf(saltpeter.CodeUnavailable, "this node is not part of a cluster").
		WithHint("as root or a member of the group saltpeter, check the status or create a cluster:\n"+
			"SPCTL_ADDR=%[1]s spctl status\nSPCTL_ADDR=%[1]s spctl cluster init", c.adminSocketURL())
}

func (c *apiCall) adminSocketURL() string {
	return "unix://" + cmp.Or(c.srv.cfg.Socket, "/run/saltpeter/admin.sock")
}

// tokenHint returns a hint that explains how to send and create a token.
func (c *apiCall) tokenHint() string {
	return "send Authorization: Bearer sp_… (spctl: SPCTL_TOKEN, SPCTL_TOKEN_FILE or --token-file); " +
		"to make a token, on a node as root or in the group saltpeter:\n" +
		"SPCTL_ADDR=" + c.adminSocketURL() + " spctl token create NAME --role " + c.minRole.String()
}

// rateLimitError returns the error for a caller that must wait before it tries again.
func rateLimitError(wait time.Duration, format string, args ...any) error {
	e := saltpeter.Errorf(saltpeter.CodeTooMany, format, args...)
	return &httpError{retryAfter: wait, err: e.WithHint("wait %s and try again", wait.Round(time.Second)+time.Second)}
}

// checkLoopbackHost protects against DNS rebinding. It rejects loopback requests that carry no token and whose Host
// header names another host. A malicious web page could send such requests by pointing its domain at 127.0.0.1, because
// the browser would then treat the page and the API as one origin.
func (c *apiCall) checkLoopbackHost() error {
	if c.origin == OriginSocket || c.caller.hasToken || c.caller.role == 0 || !arrivedOverLoopback(c.r) {
		return nil
	}
	host := c.r.Host
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	if _, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
		return nil
	}
	switch strings.ToLower(strings.TrimSuffix(host, ".")) {
	case "", "localhost", strings.ToLower(c.srv.cfg.Node.Contact().Name):
		return nil
	}
	return saltpeter.Errorf(saltpeter.CodeForbidden,
		"the Host header names %q, but loopback requests without a token must use this node's own name", host).
		WithHint("use http://127.0.0.1, http://localhost or a token; " +
			"a proxy on this host can connect to another address of the node")
}

func arrivedOverLoopback(r *http.Request) bool {
	addr, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return ok && addr.IP.IsLoopback()
}
