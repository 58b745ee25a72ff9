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

// activityTime is how long each source of actions is read for one answer.
const activityTime = 70 * time.Millisecond

// ActivityQuery chooses among what people did. A zero field lets everything pass.
type ActivityQuery struct {
	Person string
	Kinds  []string
	Group  string // leaves out actions on the jobs of other groups
	Before api.Time
	Tokens bool // the reader may list tokens
	Limit  int  // required
}

func (q *ActivityQuery) wants(kinds ...string) bool {
	return len(q.Kinds) == 0 || slices.ContainsFunc(kinds, func(kind string) bool { return slices.Contains(q.Kinds, kind) })
}

// activity collects actions from several sources.
type activity struct {
	ActivityQuery
	view  View
	found []api.Action
	floor api.Time // some source was not read before this time
}

// Activity gives one page of what people did, newest first. A page never ends between actions of the same millisecond.
func (sc *Summarizer) Activity(ctx context.Context, q ActivityQuery) (api.Activity, error) {
	q.Before = cmp.Or(q.Before, math.MaxInt64)
	a, out := &activity{ActivityQuery: q, view: sc.View}, api.Activity{}
	if q.wants(api.ActionStart) {
		a.addStarts()
	}
	if q.wants(api.ActionKill) {
		a.addKills()
	}
	if q.wants(api.ActionPause, api.ActionMaintenance, api.ActionKnown) {
		events, from, err := sc.m.manual.read(ctx, sc.m.Node.Events(), sc.View.Epoch(), time.Now().Add(activityTime))
		if err != nil {
			return out, err
		}
		out.EventsFrom = api.Time(from)
		a.addWindows(events, from)
		a.addKnown(events)
	}
	if q.Tokens {
		a.addTokens()
	}
	a.addRevisions()
	out.Items, out.Before = a.page()
	return out, nil
}

func (a *activity) add(action api.Action, group string) {
	if action.Time != 0 && action.Time < a.Before && a.wants(action.Kind) && (a.Person == "" || action.Person == a.Person) &&
		(a.Group == "" || group == "" || group == a.Group) {
		a.found = append(a.found, action)
	}
}

// page sorts what was found, and folds the windows that one request has set or lifted.
func (a *activity) page() (items []api.Action, before api.Time) {
	slices.SortStableFunc(a.found, func(x, y api.Action) int {
		return cmp.Or(cmp.Compare(y.Time, x.Time), cmp.Compare(x.Verb, y.Verb), cmp.Compare(x.Subject, y.Subject))
	})
	items = []api.Action{}
	for _, action := range a.found {
		if action.Time < a.floor {
			break
		}
		if n := len(items); n > 0 {
			last := &items[n-1]
			if last.Time == action.Time && action.Kind == api.ActionMaintenance && last.Verb == action.Verb && last.Person == action.Person {
				last.More++
				continue
			}
			if n >= a.Limit && last.Time != action.Time {
				return items, last.Time
			}
		}
		items = append(items, action)
	}
	return items, a.floor
}

// walk reads runs for as long as yield and the time allow, and notes how far it came.
func (a *activity) walk(q RunQuery, yield func(*saltpeter.Run) bool) {
	q.Person, q.Group, q.UntilMillis = a.Person, a.Group, int64(a.Before)
	next := q.walkUntil(a.view, 0, time.Now().Add(activityTime), func(r *saltpeter.Run, _ *saltpeter.Target) bool { return yield(r) })
	if next != 0 {
		a.floor = max(a.floor, min(api.Time(newestBelow(a.view, saltpeter.RunFilter{}, next).ClaimedMillis+1), a.Before-1))
	}
}

func (a *activity) addStarts() {
	had, last := len(a.found), int64(0)
	a.walk(RunQuery{Causes: []string{saltpeter.CauseManual, saltpeter.CauseRerun, saltpeter.CauseExec}}, func(r *saltpeter.Run) bool {
		if len(a.found)-had >= a.Limit && r.ClaimedMillis < last {
			return false
		}
		action := runAction(r, api.ActionStart, "started", r.Actor, r.ClaimedMillis)
		switch action.Note = r.Note; r.Cause {
		case saltpeter.CauseExec:
			action.Verb = "ran"
		case saltpeter.CauseRerun:
			action.Verb = "reran"
		}
		a.add(action, r.Group)
		last = r.ClaimedMillis
		return true
	})
}

// addKills can't stop at the limit: an old run may have been killed just now.
func (a *activity) addKills() {
	a.walk(RunQuery{killed: true}, func(r *saltpeter.Run) bool {
		if !strings.HasPrefix(r.KilledBy, saltpeter.KilledByNextStart) {
			a.add(runAction(r, api.ActionKill, "killed", r.KilledBy, r.KilledMillis), r.Group)
		}
		return true
	})
}

func runAction(r *saltpeter.Run, kind, verb, person string, millis int64) api.Action {
	return api.Action{Time: api.Time(millis), Kind: kind, Person: person, Verb: verb, Subject: cmp.Or(r.Command, r.Job), Job: r.Job, Run: r.ID}
}

// addWindows needs both sources. Only the state has a window's end time, and only events say who ended it. The events are complete from a time on.
func (a *activity) addWindows(events []saltpeter.Event, from int64) {
	type begun struct {
		scope  saltpeter.Scope
		name   string
		pause  bool
		millis int64
	}
	inState := map[begun]bool{}
	for _, w := range a.view.Windows() {
		if w.File {
			continue
		}
		if !w.Planned {
			inState[begun{w.Scope, w.Name, w.Pause, w.FromMillis}] = true
			a.addWindow(&w, true, w.FromMillis)
		}
		if w.OffMillis < from {
			w.Actor = ""
			a.addWindow(&w, false, w.OffMillis)
		}
	}
	for _, e := range events {
		w, ok := windowOfEvent(&e)
		if set := e.Type == saltpeter.EventWindowSet; ok && !(set && inState[begun{w.Scope, w.Name, w.Pause, e.Millis}]) {
			a.addWindow(&w, set, e.Millis)
		}
	}
}

func (a *activity) addWindow(w *saltpeter.Window, set bool, millis int64) {
	action := api.Action{Time: api.Time(millis), Kind: api.ActionMaintenance, Person: w.Actor, Verb: "ended maintenance of", Subject: w.Scope.String() + " " + w.Name}
	if set {
		action.Verb, action.Note, action.Until = "set maintenance for", w.Reason, api.Time(w.UntilMillis)
	}
	if w.Pause {
		action.Kind, action.Subject, action.Verb = api.ActionPause, w.Name, "resumed"
		if set {
			action.Verb = "paused"
		}
	}
	group := ""
	switch w.Scope {
	case saltpeter.ScopeAll:
		action.Subject = "all jobs"
	case saltpeter.ScopeJob:
		if j, ok := a.view.Job(w.Name); ok {
			action.Job, group = w.Name, j.Job.Group
		}
	case saltpeter.ScopeGroup:
		if !saltpeter.IsPattern(w.Name) {
			group = w.Name
		}
	}
	a.add(action, group)
}

func (a *activity) addKnown(events []saltpeter.Event) {
	for _, e := range events {
		action := api.Action{Time: api.Time(e.Millis), Kind: api.ActionKnown, Person: e.Actor, Subject: e.Job, Job: e.Job}
		switch {
		case e.Type == saltpeter.EventKnownSet:
			action.Verb, action.Note = "noted a known failure of", e.Text
		case e.Type == saltpeter.EventKnownLifted && e.Actor != "": // otherwise the job succeeded
			action.Verb = "cleared the known failure of"
		default:
			continue
		}
		a.add(action, e.Group)
	}
}

func (a *activity) addTokens() {
	for _, t := range a.view.Tokens() {
		a.add(api.Action{Time: api.Time(t.CreatedMillis), Kind: api.ActionToken, Person: t.Actor, Verb: "created token", Subject: t.Name, Note: "role " + t.Grant(), Until: api.Time(t.ExpiresMillis)}, "")
		a.add(api.Action{Time: api.Time(t.RevokedMillis), Kind: api.ActionToken, Person: t.RevokedBy, Verb: "revoked token", Subject: t.Name}, "")
	}
}

func (a *activity) addRevisions() {
	for _, r := range a.view.History() {
		action := api.Action{
			Time: api.Time(r.Millis), Kind: api.ActionConfig, Person: cmp.Or(r.By, r.Actor), Verb: "loaded", Subject: fmt.Sprint("configuration ", r.Number),
			Note: fmt.Sprintf("jobs: %d added, %d changed, %d removed", r.Added, r.Changed, r.Removed),
		}
		if r.Pushed {
			action.Verb = "pushed"
		}
		a.add(action, "")
	}
}
