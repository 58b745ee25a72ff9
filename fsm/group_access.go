package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// A user or token can be limited to the jobs of certain groups. Each command lists those groups in Envelope.Groups, and
// an empty list means all groups. The state machine enforces the limit, rather than the API, for two reasons: no code
// path can bypass the check, and a job that has just moved is checked against its new group.

// checkGroupAccess rejects the command if the requester may not act on group. subject names the affected object in the
// error message, for example "job backup".
func (a *applier) checkGroupAccess(subject, group string) *Refusal {
	if len(a.env.Groups) == 0 || slices.Contains(a.env.Groups, group) {
		return nil
	}
	return a.newForbiddenRefusal("%s is in group %s", subject, group)
}

// newForbiddenRefusal returns a refusal that names the requester's groups, followed by the formatted reason.
func (a *applier) newForbiddenRefusal(format string, args ...any) *Refusal {
	refusal := newRefusal(model.CodeForbidden, format, args...)
	actor := cmp.Or(a.env.Actor, "the caller")
	refusal.Message = actor + " may act on jobs of " + formatGroups(a.env.Groups) + " only, and " + refusal.Message
	return refusal.withHint("ask somebody with the role operator for all groups, or an admin for another token")
}

func formatGroups(groups []string) string {
	if len(groups) == 1 {
		return "group " + groups[0]
	}
	return "the groups " + strings.Join(groups, ", ")
}

// checkWindowAccess rejects a maintenance window or pause that could affect jobs outside the requester's permitted
// groups. Wildcard patterns require access to all groups.
func (a *applier) checkWindowAccess(w *model.Window) *Refusal {
	if w.IsPattern && len(a.env.Groups) > 0 {
		return a.newForbiddenRefusal("%q may match machines of other groups", w.Name)
	}
	return a.checkScopeAccess(w.Scope, w.Name)
}

// checkScopeAccess checks that the requester may act on every job in a scope, such as a machine or a job group. Some
// requesters are limited to certain job groups. They can't use a scope that might ever include a job from another
// group.
func (a *applier) checkScopeAccess(scope model.Scope, name string) *Refusal {
	if len(a.env.Groups) == 0 {
		return nil
	}
	switch scope {
	case model.ScopeGroup:
		return a.checkGroupAccess("this", name) // the message reads "this is in group NAME"
	case model.ScopeJob:
		j, ok := a.s.jobs.Get(name)
		if !ok {
			return newRefusal(model.CodeNotFound, "job %q not found", name)
		}
		return a.checkGroupAccess("job "+name, j.Group)
	case model.ScopeMachine:
		return a.newForbiddenRefusal("jobs of other groups run on %s too", name)
	default:
		return a.newForbiddenRefusal("this covers all jobs")
	}
}
