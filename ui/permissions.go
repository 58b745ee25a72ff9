package ui

import (
	"slices"

	"github.com/syscollective/saltpeter/api/server"
)

// Templates use these checks to decide which buttons to offer, and to explain the unavailable ones. The checks only
// affect what a page shows: the server checks the permission again when a form is submitted.

// HasPermission reports whether the user may perform action: "start", "kill", "maintenance", "diagnose" or "cluster".
func (p *page) HasPermission(action string) bool {
	if p.Frame.Leader == "" && action != "diagnose" { // no change can be committed without a leader
		return false
	}
	return p.pageReq.May(permissionForAction(action))
}

// HasGroupPermission reports whether the user may perform the action on the jobs of a group. A user's role may be
// limited to certain groups.
func (p *page) HasGroupPermission(action, group string) bool {
	groups := p.pageReq.Caller().Groups
	hasAllGroups := groups == nil
	return p.HasPermission(action) && (hasAllGroups || slices.Contains(groups, group))
}

// hasPermissionOnAllGroups reports whether the user may perform the action and is not limited to certain groups.
func (p *page) hasPermissionOnAllGroups(action string) bool {
	return p.HasPermission(action) && p.pageReq.Caller().Groups == nil
}

// DenyReason explains why the user may not perform the given action.
func (p *page) DenyReason(action string) string {
	who := p.pageReq.Caller()
	switch {
	case p.Frame.Leader == "":
		return "Not possible without a leader."
	case p.HasPermission(action): // the role is sufficient, so the obstacle must be the user's groups
		const maxShown = 5
		total := len(who.Groups)
		return "You may act only on " + joinNames(who.Groups, total, maxShown) + "."
	case who.Role == "":
		return "Needs the role " + requiredRoleForAction(action) + "."
	default:
		return "Needs the role " + requiredRoleForAction(action) + "; you are " + who.Role + "."
	}
}

func permissionForAction(action string) server.Permission {
	switch action {
	case "start":
		return server.NeedStart
	case "kill":
		return server.NeedKill
	case "maintenance":
		return server.NeedMaintenance
	case "diagnose":
		return server.NeedDiagnose
	default:
		return server.NeedCluster
	}
}

func requiredRoleForAction(action string) string {
	if action == "cluster" {
		return "admin"
	}
	return "operator"
}
