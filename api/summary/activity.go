package summary

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// activityReadTimeout limits how long each source of actions is read for one response.
const activityReadTimeout = 70 * time.Millisecond

// ActivityQuery filters the log of user actions. A zero field matches everything.
type ActivityQuery struct {
	Person string
	Kinds  []string
	Group  string // excludes actions on the jobs of other groups
	// Before selects only actions before this time.
	Before api.Time
	Tokens bool // true if the caller may see actions on tokens
	Limit  int  // page size; required
}

// includesAnyKind reports whether the query selects at least one of the given kinds of action.
func (q *ActivityQuery) includesAnyKind(kinds ...string) bool {
	return len(q.Kinds) == 0 ||
		slices.ContainsFunc(kinds, func(kind string) bool { return slices.Contains(q.Kinds, kind) })
}

// activityCollector collects the actions that match a query from several sources.
type activityCollector struct {
	ActivityQuery
	view    View
	actions []api.Action
	// completeFrom is the time from which no action is missing. At least one source was not read any further back.
	completeFrom api.Time
}

// Activity returns one page of user actions, newest first. A page never ends between two actions of the same
// millisecond.
func (s *Summarizer) Activity(ctx context.Context, q ActivityQuery) (api.Activity, error) {
	q.Before = cmp.Or(q.Before, math.MaxInt64)
	collector := &activityCollector{ActivityQuery: q, view: s.View}
	out := api.Activity{}
	if q.includesAnyKind(api.ActionStart) {
		collector.addStartActions()
	}
	if q.includesAnyKind(api.ActionKill) {
		collector.addKillActions()
	}
	if q.includesAnyKind(api.ActionPause, api.ActionMaintenance, api.ActionKnown) {
		events, eventsFrom, err := s.service.actionEvents.read(ctx, s.service.Node.Events(), s.View.Epoch(),
			time.Now().Add(activityReadTimeout))
		if err != nil {
			return out, err
		}
		out.EventsFrom = api.Time(eventsFrom)
		collector.addMaintenanceActions(events, eventsFrom)
		collector.addKnownFailureActions(events)
	}
	if q.Tokens {
		collector.addTokenActions()
	}
	collector.addConfigActions()
	out.Items, out.Before = collector.buildPage()
	return out, nil
}

// add records action if it matches the query. group is the job group that the action affects, or empty if there is
// none.
func (c *activityCollector) add(action api.Action, group string) {
	inPeriod := action.Time != 0 && action.Time < c.Before
	matchesPerson := c.Person == "" || action.Person == c.Person
	matchesGroup := c.Group == "" || group == "" || group == c.Group
	if inPeriod && c.includesAnyKind(action.Kind) && matchesPerson && matchesGroup {
		c.actions = append(c.actions, action)
	}
}

// buildPage sorts the collected actions and returns one page of them, with the [ActivityQuery.Before] value for the
// next page. If one request set or ended several maintenance windows, those actions are merged into one.
func (c *activityCollector) buildPage() (items []api.Action, before api.Time) {
	slices.SortStableFunc(c.actions, func(x, y api.Action) int {
		return cmp.Or(cmp.Compare(y.Time, x.Time), cmp.Compare(x.Verb, y.Verb), cmp.Compare(x.Subject, y.Subject))
	})
	items = []api.Action{}
	for _, action := range c.actions {
		if action.Time < c.completeFrom {
			break
		}
		if n := len(items); n > 0 {
			last := &items[n-1]
			if last.Time == action.Time && action.Kind == api.ActionMaintenance && last.Verb == action.Verb &&
				last.Person == action.Person {
				last.More++
				continue
			}
			if n >= c.Limit && last.Time != action.Time {
				return items, last.Time
			}
		}
		items = append(items, action)
	}
	return items, c.completeFrom
}

// walkRuns calls yield for each run that matches q, until yield returns false or the time is up. If the walk stops
// early, c.completeFrom is advanced to exclude the unread runs.
func (c *activityCollector) walkRuns(q RunQuery, yield func(*saltpeter.Run) bool) {
	q.Person = c.Person
	q.Group = c.Group
	q.UntilMillis = int64(c.Before)
	deadline := time.Now().Add(activityReadTimeout)
	next := q.walkWithDeadline(c.view, 0, deadline, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		return yield(r)
	})
	if next != 0 {
		newestUnread := newestRunBelow(c.view, saltpeter.RunFilter{}, next)
		c.completeFrom = max(c.completeFrom, min(api.Time(newestUnread.ClaimedMillis+1), c.Before-1))
	}
}

func (c *activityCollector) addStartActions() {
	initialCount := len(c.actions)
	lastClaimed := int64(0)
	query := RunQuery{Causes: []string{saltpeter.CauseManual, saltpeter.CauseRerun, saltpeter.CauseExec}}
	c.walkRuns(query, func(r *saltpeter.Run) bool {
		if len(c.actions)-initialCount >= c.Limit && r.ClaimedMillis < lastClaimed {
			return false
		}
		action := newRunAction(r, api.ActionStart, "started", r.Actor, r.ClaimedMillis)
		action.Note = r.Note
		switch r.Cause {
		case saltpeter.CauseExec:
			action.Verb = "ran"
		case saltpeter.CauseRerun:
			action.Verb = "reran"
		}
		c.add(action, r.Group)
		lastClaimed = r.ClaimedMillis
		return true
	})
}

// addKillActions adds an action for each run that a user killed. It can't stop at the page limit, because an old run
// may have been killed just now.
func (c *activityCollector) addKillActions() {
	c.walkRuns(RunQuery{base: saltpeter.RunFilter{Killed: true}}, func(r *saltpeter.Run) bool {
		if !strings.HasPrefix(r.KilledBy, saltpeter.KilledByNextStart) {
			c.add(newRunAction(r, api.ActionKill, "killed", r.KilledBy, r.KilledMillis), r.Group)
		}
		return true
	})
}

func newRunAction(r *saltpeter.Run, kind, verb, person string, millis int64) api.Action {
	return api.Action{
		Time:    api.Time(millis),
		Kind:    kind,
		Person:  person,
		Verb:    verb,
		Subject: cmp.Or(r.Command, r.Job),
		Job:     r.Job,
		Run:     r.ID,
	}
}

// addMaintenanceActions adds the actions that set or ended maintenance windows and pauses. It needs two sources: only
// the replicated state has a window's end time, and only the events name the user who ended the window. Events from
// before eventsFrom (Unix milliseconds) may be missing.
func (c *activityCollector) addMaintenanceActions(events []saltpeter.Event, eventsFrom int64) {
	type windowStart struct {
		scope  saltpeter.Scope
		name   string
		pause  bool
		millis int64
	}
	inState := map[windowStart]bool{}
	for _, w := range c.view.Windows() {
		if w.File {
			continue
		}
		if !w.Planned {
			inState[windowStart{w.Scope, w.Name, w.Pause, w.FromMillis}] = true
			c.addMaintenanceAction(&w, true, w.FromMillis)
		}
		if w.OffMillis < eventsFrom {
			w.Actor = ""
			c.addMaintenanceAction(&w, false, w.OffMillis)
		}
	}
	for _, e := range events {
		w, ok := parseWindowEvent(&e)
		if !ok {
			continue
		}
		isSet := e.Type == saltpeter.EventWindowSet
		alreadyAdded := isSet && inState[windowStart{w.Scope, w.Name, w.Pause, e.Millis}]
		if !alreadyAdded {
			c.addMaintenanceAction(&w, isSet, e.Millis)
		}
	}
}

// addMaintenanceAction adds one action on a maintenance window or pause: setting it if isSet is true, and otherwise
// ending it.
func (c *activityCollector) addMaintenanceAction(w *saltpeter.Window, isSet bool, millis int64) {
	action := api.Action{
		Time:    api.Time(millis),
		Kind:    api.ActionMaintenance,
		Person:  w.Actor,
		Verb:    "ended maintenance of",
		Subject: w.Scope.String() + " " + w.Name,
	}
	if isSet {
		action.Verb = "set maintenance for"
		action.Note = w.Reason
		action.Until = api.Time(w.UntilMillis)
	}
	if w.Pause {
		action.Kind = api.ActionPause
		action.Subject = w.Name
		action.Verb = "resumed"
		if isSet {
			action.Verb = "paused"
		}
	}
	group := ""
	switch w.Scope {
	case saltpeter.ScopeAll:
		action.Subject = "all jobs"
	case saltpeter.ScopeJob:
		if j, ok := c.view.Job(w.Name); ok {
			action.Job = w.Name
			group = j.Job.Group
		}
	case saltpeter.ScopeGroup:
		if !saltpeter.IsPattern(w.Name) {
			group = w.Name
		}
	}
	c.add(action, group)
}

func (c *activityCollector) addKnownFailureActions(events []saltpeter.Event) {
	for _, e := range events {
		action := api.Action{
			Time: api.Time(e.Millis), Kind: api.ActionKnown, Person: e.Actor, Subject: e.Job, Job: e.Job,
		}
		switch {
		case e.Type == saltpeter.EventKnownFailureSet:
			action.Verb = "noted a known failure of"
			action.Note = e.Text
		case e.Type == saltpeter.EventKnownFailureCleared && e.Actor != "": // without an actor, a success cleared it
			action.Verb = "cleared the known failure of"
		default:
			continue
		}
		c.add(action, e.Group)
	}
}

func (c *activityCollector) addTokenActions() {
	for _, t := range c.view.Tokens() {
		c.add(api.Action{
			Time:    api.Time(t.CreatedMillis),
			Kind:    api.ActionToken,
			Person:  t.Actor,
			Verb:    "created token",
			Subject: t.Name,
			Note:    "role " + t.RoleSpec(),
			Until:   api.Time(t.ExpiresMillis),
		}, "")
		c.add(api.Action{
			Time:    api.Time(t.RevokedMillis),
			Kind:    api.ActionToken,
			Person:  t.RevokedBy,
			Verb:    "revoked token",
			Subject: t.Name,
		}, "")
	}
}

func (c *activityCollector) addConfigActions() {
	for _, r := range c.view.History() {
		action := api.Action{
			Time:    api.Time(r.Millis),
			Kind:    api.ActionConfig,
			Person:  cmp.Or(r.By, r.Actor),
			Verb:    "loaded",
			Subject: fmt.Sprint("configuration ", r.Number),
			Note:    fmt.Sprintf("jobs: %d added, %d changed, %d removed", r.Added, r.Changed, r.Removed),
		}
		if r.Pushed {
			action.Verb = "pushed"
		}
		c.add(action, "")
	}
}
