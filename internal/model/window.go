package model

import (
	"fmt"
	"strings"
	"time"
)

// Scope is the kind of thing that a [Window] covers: everything, a group, a job or a machine.
type Scope uint8

// The scopes of a window. Their values are stored in snapshots and log entries, so add new scopes only at the end.
const (
	ScopeAll Scope = iota + 1
	ScopeGroup
	ScopeJob
	ScopeMachine
)

var scopeNames = [...]string{ScopeAll: "all", ScopeGroup: "group", ScopeJob: "job", ScopeMachine: "machine"}

// String returns the scope's name as used in messages, the API and the manual.
func (s Scope) String() string {
	if s > 0 && int(s) < len(scopeNames) {
		return scopeNames[s]
	}
	return fmt.Sprintf("scope %d", uint8(s))
}

// ParseScope returns the scope with the given name, and whether there is such a scope.
func ParseScope(name string) (Scope, bool) {
	for i, scopeName := range scopeNames {
		if i > 0 && scopeName == name {
			return Scope(i), true
		}
	}
	return 0, false
}

// Window is a maintenance window or a job's pause. It keeps jobs from starting between FromMillis and UntilMillis,
// unless it is canceled earlier.
//
// The cluster keeps a window for a while after it ends. This way, a leader that is behind schedule still skips the runs
// that were due during the window.
type Window struct {
	Scope          Scope  `cbor:"1,keyasint"`
	Name           string `cbor:"2,keyasint,omitempty"` // name of the group, job or machine; empty for ScopeAll
	Pause          bool   `cbor:"3,keyasint,omitempty"` // true for a job's pause, false for maintenance
	FromFiles      bool   `cbor:"4,keyasint,omitempty"` // true if defined in the configuration files
	FromMillis     int64  `cbor:"5,keyasint"`
	UntilMillis    int64  `cbor:"6,keyasint,omitempty"` // 0 = until canceled
	CanceledMillis int64  `cbor:"7,keyasint,omitempty"` // when the window was canceled; 0 = not canceled
	Actor          string `cbor:"8,keyasint,omitempty"`
	Reason         string `cbor:"9,keyasint,omitempty"`
	// IsPattern reports whether Name contains wildcards. If so, the window covers all matching names, including names
	// that are added later.
	IsPattern bool `cbor:"10,keyasint,omitempty"`
	// Planned reports whether the window begins at FromMillis rather than when it is committed.
	Planned bool `cbor:"11,keyasint,omitempty"`
	// FormerJobName is the former name of a renamed job, if the files put it under maintenance by that name.
	FormerJobName string `cbor:"12,keyasint,omitempty" since:"-"`
	// Owner is the [Actor.Owner] who began the window, or ClusterOwner. It is empty for a window from the files, and
	// for one that was stored before Rules10.
	Owner string `cbor:"13,keyasint,omitempty" since:"-"`
	// SurvivedResume reports that somebody has resumed the job without ending this pause.
	SurvivedResume bool `cbor:"14,keyasint,omitempty" since:"-"`
}

// ClusterOwner owns the maintenance that follows a restore or a recovery.
const ClusterOwner = "cluster"

// IsOwnedBy reports whether the window belongs to an [Actor.Owner], or to ClusterOwner. A window that was stored
// without an owner belongs to whoever has the name of its actor.
func (w *Window) IsOwnedBy(owner string) bool {
	switch kind, name, _ := strings.Cut(owner, " "); {
	case w.Owner != "" || w.FromFiles:
		return w.Owner == owner
	case w.Scope == ScopeAll && (w.Actor == "saltpeter recover" || w.Reason == "restored from a backup"):
		return owner == ClusterOwner
	case kind == "person":
		return SessionUser(w.Actor) == name && len(w.Actor) == len(name+"-k3xq7a")
	default:
		return w.Actor == name && owner != ClusterOwner
	}
}

// WindowFilter selects windows to end. They have its scope, name and kind, and are not from the configuration files.
// By default, only the caller's own are selected.
type WindowFilter struct {
	Scope Scope  `cbor:"1,keyasint"`
	Name  string `cbor:"2,keyasint,omitempty"`
	Pause bool   `cbor:"3,keyasint,omitempty"`
	// AnyOwner selects the windows of every owner.
	AnyOwner bool `cbor:"4,keyasint,omitempty" since:"-"`
	// If FromMillis is set, the filter selects only the window with that start and this Owner, whoever the caller is.
	FromMillis int64  `cbor:"5,keyasint,omitempty" since:"-"`
	Owner      string `cbor:"6,keyasint,omitempty" since:"-"`
}

// Selects reports whether the filter selects w. The caller is an [Actor.Owner].
func (f WindowFilter) Selects(w *Window, caller string) bool {
	switch {
	case w.FromFiles || w.Scope != f.Scope || w.Name != f.Name || w.Pause != f.Pause:
		return false
	case f.FromMillis != 0:
		return w.FromMillis == f.FromMillis && w.Owner == f.Owner
	default:
		return f.AnyOwner || w.IsOwnedBy(caller)
	}
}

// IsOpen reports whether the window is in effect at nowMillis, or will be later.
func (w *Window) IsOpen(nowMillis int64) bool {
	return w.CanceledMillis == 0 && (w.UntilMillis == 0 || nowMillis < w.UntilMillis)
}

// End returns the time when the window ends or ended, in Unix milliseconds. It returns 0 if the window has no end yet.
func (w *Window) End() int64 {
	canceledEarly := w.CanceledMillis != 0 && (w.UntilMillis == 0 || w.CanceledMillis < w.UntilMillis)
	if canceledEarly {
		return w.CanceledMillis
	}
	return w.UntilMillis
}

// UntilText describes the window's scheduled end for users, such as " until 09:05:00 UTC". It includes the date if the
// end is not on the same day as nowMillis. It returns "" if the window has no scheduled end.
func (w *Window) UntilText(nowMillis int64) string {
	if w.UntilMillis == 0 {
		return ""
	}

	const day = 24 * time.Hour
	until := time.UnixMilli(w.UntilMillis).UTC()
	now := time.UnixMilli(nowMillis).UTC()
	endsToday := until.Truncate(day).Equal(now.Truncate(day))
	if endsToday {
		return until.Format(" until 15:04:05 UTC")
	}
	return until.Format(" until 2006-01-02 15:04:05 UTC")
}

// ActiveAt reports whether the window is active at the given time, in Unix milliseconds. The start is inclusive and the
// end is exclusive.
func (w *Window) ActiveAt(millis int64) bool {
	end := w.End()
	return millis >= w.FromMillis && (end == 0 || millis < end)
}

// CoversJob reports whether the window applies to a job. It does if it names the job or the job's group, or if it
// covers everything.
func (w *Window) CoversJob(job, group string) bool {
	switch w.Scope {
	case ScopeAll:
		return true
	case ScopeGroup:
		return w.matchesName(group)
	case ScopeJob:
		return w.matchesName(job)
	default:
		return false
	}
}

// CoversMachine reports whether the window has the scope [ScopeMachine] and matches the given machine.
func (w *Window) CoversMachine(machine string) bool {
	return w.Scope == ScopeMachine && w.matchesName(machine)
}

func (w *Window) matchesName(name string) bool {
	return w.Name == name || (w.IsPattern && MatchPattern(w.Name, name))
}
