package server

import (
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// Permission identifies the permission that a route or page requires.
type Permission int

// The permissions that routes and pages can require.
const (
	// NeedCluster is the permission to change the cluster. It is the zero value, so a route that names no permission
	// requires the highest role.
	NeedCluster Permission = iota
	// NeedRead is the permission to read the replicated state.
	NeedRead
	// NeedStart is the permission to start runs.
	NeedStart
	// NeedKill is the permission to kill runs.
	NeedKill
	// NeedMaintenance is the permission to start and end maintenance, and to pause and resume jobs.
	NeedMaintenance
	// NeedDiagnose is the permission to ping and diagnose machines.
	NeedDiagnose
	// needMatch is the permission to list the machines that any Salt target expression matches.
	needMatch
	// needExec is the permission to run arbitrary commands on machines.
	needExec
	// needTokens is the permission to list, create and revoke tokens.
	needTokens
	// needNone marks a public route, such as a health check, which must reveal nothing sensitive.
	needNone
)

// permission describes an action and the lowest role that may perform it.
type permission struct {
	description string
	// minRole is the lowest role that may perform the action. With the setting "api_read: open", anonymous callers
	// count as RoleViewer.
	minRole model.Role
}

// isWrite reports whether the permission is for a write, which is any action that requires a higher role than viewer.
func (p permission) isWrite() bool { return p.minRole > model.RoleViewer }

// permissions maps each Permission to what it requires. docs/security.md shows the same table.
var permissions = [...]permission{
	NeedRead:  {"read jobs, runs, output, status, members, metrics", model.RoleViewer},
	NeedStart: {"start runs", model.RoleOperator},
	NeedKill:  {"kill runs", model.RoleOperator},
	NeedMaintenance: {
		"start and end maintenance, pause and resume jobs, mark failures as known",
		model.RoleOperator,
	},
	NeedDiagnose: {"ping machines, check them with doctor, and test notifications", model.RoleOperator},
	needMatch:    {"match any expression against machines, including their pillars", model.RoleAdmin},
	needExec:     {"run arbitrary commands on machines", model.RoleAdmin},
	needTokens:   {"list, create and revoke tokens", model.RoleAdmin},
	NeedCluster: {
		"change the cluster: members, leadership, configuration, snapshots and everything else",
		model.RoleAdmin,
	},
}

// noRole is the role of a caller that is not authenticated. It is lower than every real role.
const noRole model.Role = 0

// authorize returns an error unless the caller has the given permission. It logs rejected requests.
func (c *apiCall) authorize(need Permission) error {
	c.need = need
	err := c.checkAccess(need)
	switch model.CodeOf(err) {
	case model.CodeUnauthenticated, model.CodeForbidden, model.CodeTooMany:
		c.srv.rejections.record(c.ctx(), c, err)
	}
	return err
}

// checkAccess is like authorize, but logs nothing. It also stores the caller's identity in c.
func (c *apiCall) checkAccess(need Permission) error {
	// Use this node's copy of the settings, so that access can be checked without a leader.
	view, err := c.localView()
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

	// Identify the caller. With the setting "auth: none", everyone is an admin. With "api_read: open", anyone may read.
	caller, err := c.authenticate(view)
	if err != nil {
		return err
	}
	if caller.role == noRole && perm.minRole == model.RoleViewer && view.Settings().APIRead == "open" {
		caller.role = model.RoleViewer
		caller.authMethod = "api_read: open"
	}
	c.caller = caller
	c.actor.Name = caller.name
	c.actor.Groups = caller.groups
	c.actor.TokenHash = caller.tokenHash
	c.actor.IdempotencyPrefix = c.idempotencyKeyPrefix(view)
	c.useCallersNode()

	// Decide whether the caller may go ahead.
	if err := c.checkLoopbackHost(); err != nil {
		return err
	}
	if caller.role < perm.minRole && !c.revokesOwnToken() {
		return c.accessDeniedError(view, perm)
	}
	if perm.isWrite() {
		if wait := c.srv.writeLimiter.Take(caller.limitKey); wait > 0 {
			return rateLimitError(wait, "%s makes more than %d changes a second", caller.name, writeRate)
		}
	}
	return c.confirmTokenWithLeader(perm)
}

// accessDeniedError returns an error that tells the caller why it lacks the permission perm.
func (c *apiCall) accessDeniedError(view summary.View, perm permission) error {
	if c.caller.role != noRole {
		return model.Errorf(model.CodeForbidden, "%s has the role %s, and this needs %s",
			c.caller.name, c.caller.role, perm.minRole).
			WithHint("to %s you need the role %s; an admin can create a token: spctl token create NAME --role %s",
				perm.description, perm.minRole, perm.minRole)
	}

	// The caller sent no token. Ask for one, unless this node is not ready to check tokens.
	if !c.node.LastLeaderContact().IsMember {
		return c.notClusterMemberError()
	}
	if view.Revision().Number == 0 {
		// A node that has just started has no settings yet, so it can neither accept nor finally reject the caller.
		return model.Errorf(model.CodeUnavailable, "this node has no active configuration yet").
			WithHint("it is starting, or its files have errors: " +
				"see spctl status and spctl config check on the node itself")
	}
	return model.Errorf(model.CodeUnauthenticated,
		"this needs a token of the role %s or higher, and none was given", perm.minRole).
		WithHint("%s", c.tokenHint())
}

// notClusterMemberError returns the error for an unauthenticated caller while this node is not a working member of a
// cluster. It hides the cause, and only explains how an admin can look it up.
func (c *apiCall) notClusterMemberError() error {
	return model.Errorf(model.CodeUnavailable, "this node is not part of a cluster").
		WithHint("as root or a member of the group saltpeter, check the status or create a cluster:\n"+
			"SPCTL_ADDR=%[1]s spctl status\nSPCTL_ADDR=%[1]s spctl cluster init", c.adminSocketURL())
}

// rateLimitError returns the error for a caller that must wait before it tries again.
func rateLimitError(wait time.Duration, format string, args ...any) error {
	e := model.Errorf(model.CodeTooMany, format, args...)
	return &httpError{retryAfter: wait, err: e.WithHint("wait %s and try again", wait.Round(time.Second)+time.Second)}
}

// checkLoopbackHost rejects a loopback request without a token if its Host header names another host.
//
// This prevents DNS rebinding, where a malicious web page points its own domain at 127.0.0.1. The browser would then
// treat the page and the API as one origin.
func (c *apiCall) checkLoopbackHost() error {
	allowedWithoutToken := c.caller.role != noRole && !c.caller.hasToken
	if !allowedWithoutToken || c.origin == OriginSocket || !arrivedOverLoopback(c.r) {
		return nil
	}

	// Accept any IP address, "localhost" and this node's own name.
	host := c.r.Host
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	if _, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
		return nil
	}
	switch strings.ToLower(strings.TrimSuffix(host, ".")) {
	case "", "localhost", strings.ToLower(c.node.LastLeaderContact().NodeName):
		return nil
	}

	return model.Errorf(model.CodeForbidden,
		"the Host header names %q, but loopback requests without a token must use this node's own name", host).
		WithHint("use http://127.0.0.1, http://localhost or a token; " +
			"a proxy on this host can connect to another address of the node")
}

func arrivedOverLoopback(r *http.Request) bool {
	addr, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return ok && addr.IP.IsLoopback()
}
