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

// confirmWait is how long a read waits for the leader's word that a token was not revoked.
const confirmWait = 2 * time.Second

// Need says what a route or a page does, which decides who may use it.
type Need int

// The needs of routes and pages.
const (
	NeedCluster     Need = iota // changes the cluster; default: what a route says nothing about needs the most
	NeedRead                    // shows the replicated state
	NeedStart                   // starts runs
	NeedKill                    // kills them
	NeedMaintenance             // begins and ends maintenance, pauses and resumes jobs
	NeedDiagnose                // asks machines how they are
	needMatch
	needExec
	needTokens
	needNothing // health and the like: tells nothing
)

// right is a line of the table of who may do what.
type right struct {
	what string
	role saltpeter.Role // the least that may; RoleViewer also where everybody may read
}

// rights says who may do what. docs/security.md shows it.
var rights = [...]right{
	NeedRead:        {"read everything: jobs, runs, output, status, members, metrics", saltpeter.RoleViewer},
	NeedStart:       {"start runs", saltpeter.RoleOperator},
	NeedKill:        {"kill runs", saltpeter.RoleOperator},
	NeedMaintenance: {"start and end maintenance, pause and resume jobs, mark failures as known", saltpeter.RoleOperator},
	NeedDiagnose:    {"ping machines, check them with doctor, and test notifications", saltpeter.RoleOperator},
	needMatch:       {"match any expression against machines, including their pillars", saltpeter.RoleAdmin},
	needExec:        {"run arbitrary commands on machines", saltpeter.RoleAdmin},
	needTokens:      {"list, create and revoke tokens", saltpeter.RoleAdmin},
	NeedCluster:     {"change the cluster: members, leadership, configuration, snapshots and everything else", saltpeter.RoleAdmin},
}

// principal is who asks, as far as it is known.
type principal struct {
	role  saltpeter.Role // 0 = nobody in particular
	name  string         // of the token, the user, or "anonymous"
	how   string         // "token", "cookie", "socket", "auth: none", "api_read: open"
	key   string         // for the limits
	hash  saltpeter.Digest
	token bool // it came with a token, which hash finds
	// groups are the only ones whose jobs it may act on, none = all: the replicated state refuses the others.
	groups []string
}

// whence names the caller, and where it calls from, by its connection alone: no credential was checked yet.
func whence(r *http.Request, origin Origin) (name, from string) {
	if origin == OriginSocket {
		return callerOf(r).name, "unix socket"
	}
	return "anonymous", r.RemoteAddr
}

// admit lets a request pass or says what it lacks.
func (c *call) admit(need Need) error {
	c.access = need
	err := c.check(need)
	switch saltpeter.CodeOf(err) {
	case saltpeter.CodeUnauthenticated, saltpeter.CodeForbidden, saltpeter.CodeTooMany:
		c.s.refused.note(c.r.Context(), c, err)
	}
	return err
}

// check is admit without the log. The settings that decide are the active ones, as this node knows them: access must not
// depend on there being a leader.
func (c *call) check(use Need) error {
	v, err := c.s.cfg.Node.Read(c.r.Context(), true)
	if err == nil && v.Settings().Auth == "none" {
		c.w.Header().Set("X-Saltpeter-Auth", "none")
	}
	if use == needNothing {
		return nil
	}
	if err != nil {
		return err
	}
	need := rights[use]
	c.need = need.role
	who, err := c.authenticate(v)
	if err != nil {
		return err
	}
	if c.who = who; who.role == 0 && need.role == saltpeter.RoleViewer && v.Settings().APIRead == "open" {
		c.who.role, c.who.how = saltpeter.RoleViewer, "api_read: open"
	}
	c.by.Name, c.by.Groups = c.who.name, c.who.groups
	if err := c.sameHost(); err != nil {
		return err
	}
	if c.who.role < need.role && !c.endsOwn() {
		return c.lacks(v, need)
	}
	if need.role > saltpeter.RoleViewer {
		if wait := c.s.writes.Take(c.who.key); wait > 0 {
			return tooFast(wait, "%s makes more than %d changes a second", c.who.name, writeRate)
		}
	}
	return c.confirm(need)
}

// authenticate finds out who asks, as far as this node knows.
func (c *call) authenticate(v summary.View) (principal, error) {
	who := principal{name: "anonymous", key: "addr " + neighbourhood(c.r.RemoteAddr)}
	if c.origin == OriginSocket {
		at := callerOf(c.r)
		who.name, who.key = at.name, at.key
		if at.admin {
			who.role, who.how = saltpeter.RoleAdmin, "socket"
			return who, nil
		}
	}
	hash, given, err := c.credentials()
	if v.Settings().Auth == "none" { // a token only says in whose name
		who.role, who.how = saltpeter.RoleAdmin, "auth: none"
		if t, ok := tokenOf(v, hash); ok && err == nil && t.Good(c.s.cfg.Now().UnixMilli()) {
			who.name = t.Name
		}
		return who, nil
	}
	if !given {
		return who, err
	}
	t, err := c.token(v, hash, who.key, err)
	if err != nil && c.cookie && v.Settings().APIRead == "open" { // who was signed in may still read
		return who, nil
	}
	if err != nil {
		if wait := c.s.failures.Take(who.key); wait > 0 && saltpeter.CodeOf(err) == saltpeter.CodeUnauthenticated {
			return who, tooFast(wait, "too many tokens from this address were refused; the last one: %w", err)
		}
		return who, err
	}
	how := "token"
	if c.cookie {
		how = "cookie"
	}
	return principal{role: t.Role, name: t.Name, how: how, key: "token " + string(hash[:]), hash: hash, token: true, groups: t.Groups}, nil
}

// token finds a valid token. One that this node doesn't know may be new, so the leader is asked, unless the caller has failed too
// often: then it is guessing.
func (c *call) token(v summary.View, hash saltpeter.Digest, key string, malformed error) (saltpeter.Token, error) {
	if malformed != nil {
		return saltpeter.Token{}, malformed
	}
	t, ok := tokenOf(v, hash)
	if !ok && c.s.failures.Wait(key) == 0 {
		fresh, err := c.ask()
		if err != nil && !c.s.cfg.Node.Contact().Working {
			return t, c.noMember()
		}
		if err != nil {
			return t, saltpeter.Errorf(saltpeter.CodeUnavailable, "this node does not know the token and can't reach a leader to check it: %w", err).
				WithHint("try again, or run spctl status on the node itself, through its unix socket")
		}
		t, ok = tokenOf(fresh, hash)
	}
	if !ok {
		return t, saltpeter.Errorf(saltpeter.CodeUnauthenticated, "the token does not belong to this cluster").WithHint("%s", c.howToken())
	}
	return t, c.spent(&t)
}

// spent says why a known token is not valid any more, nil if it is.
func (c *call) spent(t *saltpeter.Token) error {
	switch {
	case t.RevokedMillis != 0:
		return saltpeter.Errorf(saltpeter.CodeUnauthenticated, "token %s was revoked at %s", t.Name, stampOf(t.RevokedMillis)).WithHint("%s", c.howToken())
	case !t.Good(c.s.cfg.Now().UnixMilli()):
		return saltpeter.Errorf(saltpeter.CodeUnauthenticated, "token %s expired at %s", t.Name, stampOf(t.ExpiresMillis)).WithHint("%s", c.howToken())
	default:
		return nil
	}
}

func stampOf(millis int64) string { return api.Time(millis).Time().Format(time.RFC3339) }

// ask reads the replicated state after a barrier. It gives up after confirmWait.
func (c *call) ask() (summary.View, error) {
	ctx, cancel := context.WithTimeout(c.r.Context(), confirmWait)
	defer cancel()
	v, err := c.s.cfg.Node.Read(ctx, false)
	if err == nil {
		c.fresh = v
	}
	return v, err
}

// confirm asks the leader whether the token was revoked on another node. A change needs the answer. A read does without where no
// leader answers: a node that is cut off still shows its record to the tokens that it knows.
func (c *call) confirm(need right) error {
	if !c.who.token {
		return nil
	}
	v := c.fresh
	if n := c.s.cfg.Node.Contact(); v == nil && (need.role > saltpeter.RoleViewer || n.Leader != "" && n.Working) {
		var err error
		if v, err = c.ask(); err != nil && need.role > saltpeter.RoleViewer {
			return err
		} else if err != nil {
			return nil //nolint:nilerr // there is no leader to ask
		}
	}
	if v == nil {
		return nil
	}
	return c.stillGood(v)
}

// stillGood returns an error if the token that let the request in was revoked or has expired since. Streams ask from time to
// time.
func (c *call) stillGood(v summary.View) error {
	if !c.who.token {
		return nil
	}
	t, ok := tokenOf(v, c.who.hash)
	if !ok { // it was revoked so long ago that it is forgotten
		return saltpeter.Errorf(saltpeter.CodeUnauthenticated, "the token is no longer valid in this cluster").WithHint("%s", c.howToken())
	}
	return c.spent(&t)
}

// ended reports whether a stream has to end because its token is not valid any more.
func (c *call) ended() bool {
	v, err := c.s.cfg.Node.Read(c.r.Context(), true)
	return err == nil && c.stillGood(v) != nil
}

// lacks says what a refused request needed: a higher role, a token, or a node that is ready to decide.
func (c *call) lacks(v summary.View, need right) error {
	if c.who.role > 0 {
		return saltpeter.Errorf(saltpeter.CodeForbidden, "%s has the role %s, and this needs %s", c.who.name, c.who.role, need.role).
			WithHint("to %s you need the role %s; an admin can create a token: spctl token create NAME --role %s", need.what, need.role, need.role)
	}
	if !c.s.cfg.Node.Contact().Working {
		return c.noMember()
	}
	if v.Revision().Number == 0 {
		// A node that has just started does not know yet what the settings say: nobody is let in, nobody is sent away.
		return saltpeter.Errorf(saltpeter.CodeUnavailable, "this node has no active configuration yet").
			WithHint("it is starting, or its files have errors: see spctl status and spctl config check on the node itself")
	}
	return saltpeter.Errorf(saltpeter.CodeUnauthenticated, "this needs a token of the role %s or higher, and none was given", need.role).
		WithHint("%s", c.howToken())
}

// noMember is the answer of a node that is no working member to callers that it does not know. It says how to find out why, not
// why.
func (c *call) noMember() error {
	return saltpeter.Errorf(saltpeter.CodeUnavailable, "this node is not part of a cluster").
		WithHint("as root or in the group saltpeter, see why, or start a new cluster:\nSPCTL_ADDR=%[1]s spctl status\nSPCTL_ADDR=%[1]s spctl cluster init", c.socketURL())
}

func (c *call) socketURL() string {
	return "unix://" + cmp.Or(c.s.cfg.Socket, "/run/saltpeter/admin.sock")
}

// howToken tells how to come by a token.
func (c *call) howToken() string {
	return "send Authorization: Bearer sp_… (spctl: SPCTL_TOKEN, SPCTL_TOKEN_FILE or --token-file); to make a token, on a node as root or in the group saltpeter:\n" +
		"SPCTL_ADDR=" + c.socketURL() + " spctl token create NAME --role " + c.need.String()
}

// tooFast is the answer to callers that have to wait before they ask again.
func tooFast(wait time.Duration, format string, args ...any) error {
	e := saltpeter.Errorf(saltpeter.CodeTooMany, format, args...)
	return &httpError{wait: wait, err: e.WithHint("wait %s and try again", wait.Round(time.Second)+time.Second)}
}

// sameHost refuses a request without a token that came over loopback and names another host in its Host header. A web page could
// send it whose name was pointed at 127.0.0.1: to the browser, page and API would be of the same origin.
func (c *call) sameHost() error {
	if c.origin == OriginSocket || c.who.token || c.who.role == 0 || !overLoopback(c.r) {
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
	case "", "localhost", strings.ToLower(c.s.cfg.Node.Contact().Name):
		return nil
	}
	return saltpeter.Errorf(saltpeter.CodeForbidden, "the Host header names %q, and without a token this node answers on loopback only to its own name", host).
		WithHint("use http://127.0.0.1, http://localhost or a token; a proxy on this host can connect to another address of the node")
}

func overLoopback(r *http.Request) bool {
	addr, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return ok && addr.IP.IsLoopback()
}
