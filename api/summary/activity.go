package summary

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// This file builds the activity log: the list of what users did, such as starting a run or pausing a job.
//
// No such log is stored. Each request collects the actions from the run history, the replicated state and the change
// feed (the cluster's stream of events), and then sorts them by time.

// activityReadTimeout limits the time spent collecting user actions for one response. It applies separately to each
// source, such as the run history or the change feed.
const activityReadTimeout = 70 * time.Millisecond

// noJobGroup is used as the job group of an action that has no single group. Filtering by group never hides such an
// action.
const noJobGroup = ""

// ActivityQuery filters the log of user actions. A zero field matches everything.
type ActivityQuery struct {
	Person string
	Kinds  []string
	Group  string // excludes actions on the jobs of other groups
	// Before selects only actions before this time.
	Before        api.Time
	IncludeTokens bool // true if the caller may see actions on tokens
	Limit         int  // page size; required
}

// includesAnyKind reports whether the query selects at least one of the given kinds of action.
func (q *ActivityQuery) includesAnyKind(kinds ...string) bool {
	if len(q.Kinds) == 0 {
		return true
	}
	return slices.ContainsFunc(kinds, func(kind string) bool { return slices.Contains(q.Kinds, kind) })
}

// userActionCollector builds a page of the activity log by collecting the user actions that match a query.
type userActionCollector struct {
	ActivityQuery
	view    View
	actions []api.Action
	// completeFrom is the oldest time that the page may include. Older actions may be missing, because the run history
	// was not read any further back. It is 0 if nothing was left unread.
	completeFrom api.Time
}

// Activity returns one page of the log of user actions, newest first. Actions with the same time always stay on one
// page, so a page may have more than q.Limit actions.
func (s *Summarizer) Activity(ctx context.Context, q ActivityQuery) (api.Activity, error) {
	q.Before = cmp.Or(q.Before, math.MaxInt64)
	collector := &userActionCollector{ActivityQuery: q, view: s.View}
	out := api.Activity{}

	// The runs and events are slow to read, so skip them if the query wants none of their actions. Starts and kills
	// come from both, because planning a start counts as a start, and canceling it counts as a kill.
	if q.includesAnyKind(api.ActionStart) {
		collector.addStartActions()
	}
	if q.includesAnyKind(api.ActionKill) {
		collector.addKillActions()
	}
	if q.includesAnyKind(api.ActionPause, api.ActionMaintenance, api.ActionKnown, api.ActionStart, api.ActionKill) {
		feed := s.service.Node.Events()
		deadline := time.Now().Add(activityReadTimeout)
		events, eventsFrom, err := s.service.actionEvents.read(ctx, feed, s.View.Epoch(), deadline)
		if err != nil {
			return out, err
		}
		out.EventsFrom = api.Time(eventsFrom)
		collector.addMaintenanceActions(events, eventsFrom)
		collector.addKnownFailureActions(events)
		collector.addPlannedStartActions(events)
		collector.addMachineKillActions(events)
	}
	if q.IncludeTokens {
		collector.addTokenActions()
	}
	collector.addConfigActions()

	out.Items, out.Before = collector.buildPage()
	return out, nil
}

// add records the action if it matches the query. The group argument names the affected job group, or is noJobGroup.
//
// An action with a zero Time never happened, and is ignored. For example, the revocation time of a valid token is zero.
func (c *userActionCollector) add(action api.Action, group string) {
	inPeriod := action.Time != 0 && action.Time < c.Before
	matchesPerson := c.Person == "" || action.Person == c.Person
	matchesGroup := c.Group == "" || group == noJobGroup || group == c.Group
	if inPeriod && c.includesAnyKind(action.Kind) && matchesPerson && matchesGroup {
		c.actions = append(c.actions, action)
	}
}

// buildPage returns one page of the collected actions, newest first. It also returns the value of
// [ActivityQuery.Before] that selects the next page, or 0 if this is the last page.
func (c *userActionCollector) buildPage() (items []api.Action, nextBefore api.Time) {
	slices.SortStableFunc(c.actions, func(x, y api.Action) int {
		return cmp.Or(cmp.Compare(y.Time, x.Time), cmp.Compare(x.Verb, y.Verb), cmp.Compare(x.Subject, y.Subject))
	})

	items = []api.Action{}
	for _, action := range c.actions {
		if action.Time < c.completeFrom {
			break
		}
		if len(items) > 0 {
			last := &items[len(items)-1]
			sameTime := last.Time == action.Time

			// One request can set or end several maintenance windows. Show them as a single action.
			sameRequest := sameTime && last.Verb == action.Verb && last.Person == action.Person
			if sameRequest && action.Kind == api.ActionMaintenance {
				last.More++ // counts the windows besides the first
				continue
			}
			// The next page is selected by time, so actions with the same time must stay on one page.
			if len(items) >= c.Limit && !sameTime {
				return items, last.Time
			}
		}
		items = append(items, action)
	}
	return items, c.completeFrom
}

// walkRuns calls yield for each run that matches both the query and the collector's own filters, newest first. It stops
// when yield returns false, or after activityReadTimeout. If any runs remain unread, it updates c.completeFrom to
// record how far back it got.
func (c *userActionCollector) walkRuns(q RunQuery, yield func(*model.Run) bool) {
	q.Person = c.Person
	q.Group = c.Group
	q.UntilMillis = int64(c.Before)
	deadline := time.Now().Add(activityReadTimeout)
	visit := func(r *model.Run, _ *model.Target) bool { return yield(r) }
	unreadBelowNum := q.walkWithDeadline(c.view, fromNewestRun, deadline, visit)
	if unreadBelowNum == 0 {
		return // all runs were read
	}

	// The page may only include times after the newest unread run was created (claimed). But it must cover at least one
	// millisecond, or paging would never advance.
	newestUnread := newestRunBeforeNumber(c.view, model.RunFilter{}, unreadBelowNum)
	oldestOnPage := min(api.Time(newestUnread.ClaimedMillis+1), c.Before-1)
	c.completeFrom = max(c.completeFrom, oldestOnPage)
}

// addStartActions adds an action for each run that a user started.
func (c *userActionCollector) addStartActions() {
	initialCount := len(c.actions)
	lastClaimed := int64(0)
	query := RunQuery{Causes: []string{model.CauseManual, model.CauseRerun, model.CauseExec}}
	c.walkRuns(query, func(r *model.Run) bool {
		// Stop at a full page, but not between two runs of the same millisecond.
		pageIsFull := len(c.actions)-initialCount >= c.Limit
		if pageIsFull && r.ClaimedMillis < lastClaimed {
			return false
		}

		// The verb depends on how the run was requested.
		action := c.newActionOnRun(r, api.ActionStart, "started", r.Actor, r.ClaimedMillis)
		action.Note = r.Note
		switch r.Cause {
		case model.CauseExec:
			action.Verb = "ran"
		case model.CauseRerun:
			action.Verb = "reran"
		}
		if r.PlannedMillis != 0 {
			action.Verb = "had planned this start of"
		}
		c.add(action, r.Group)
		lastClaimed = r.ClaimedMillis
		return true
	})
}

// addKillActions adds an action for each run that a user killed.
func (c *userActionCollector) addKillActions() {
	// Don't stop at a full page. Runs are read in order of their start, and an old run may have been killed just now.
	c.walkRuns(RunQuery{base: model.RunFilter{Killed: true}}, func(r *model.Run) bool {
		verb := "killed"
		if wasKilledAfterEnd(r) {
			verb = "canceled further attempts of"
		}
		// A replaced run was killed by the job's next run, not by a user.
		if r.EndReason != model.ReasonReplaced {
			c.add(c.newActionOnRun(r, api.ActionKill, verb, r.KilledBy, r.KilledMillis), r.Group)
		}
		return true
	})
}

func (c *userActionCollector) newActionOnRun(r *model.Run, kind, verb, person string, millis int64) api.Action {
	return api.Action{
		Time:    api.Time(millis),
		Kind:    kind,
		Person:  person,
		Verb:    verb,
		Subject: cmp.Or(r.Command, r.Job),
		Job:     r.Job,
		Run:     r.ID,

		CommandScope: describeExecScope(c.view, r),
	}
}

// addMaintenanceActions records a user action for each maintenance window or pause that a user set or ended. The list
// of events is complete only from the time eventsFrom onward, which is in Unix milliseconds.
func (c *userActionCollector) addMaintenanceActions(events []model.Event, eventsFrom int64) {
	type windowKey struct {
		scope     model.Scope
		name      string
		pause     bool
		setMillis int64
	}

	// The state has only the latest version of a window, so an event that holds the first one is better.
	inEvent := map[windowKey]bool{}
	for i := range events {
		if w := events[i].Window; w != nil && events[i].Type == model.EventWindowSet {
			inEvent[windowKey{w.Scope, w.Name, w.Pause, events[i].Millis}] = true
		}
	}

	// Begin with the windows in the replicated state, whose events may be too old to be in the list.
	addedFromState := map[windowKey]bool{}
	for _, w := range c.view.Windows() {
		if w.FromFiles {
			continue // defined in a configuration file, not set by a user
		}
		// A planned window begins later than it was set, so only its event has the time of the action.
		if key := (windowKey{w.Scope, w.Name, w.Pause, w.FromMillis}); !w.Planned && !inEvent[key] {
			addedFromState[key] = true
			c.addWindowSet(&w, w.FromMillis)
		}
		// Only the event says who ended a window. If that event may be missing, report the end without a name.
		endedMillis := w.CanceledMillis // 0 if no user ended the window, in which case no action is added
		if endedMillis < eventsFrom {
			w.Actor, w.Owner = "", ""
			c.addWindowEnded(&w, endedMillis)
		}
	}

	// The events supply the remaining actions.
	for _, e := range events {
		w, ok := maintenanceWindowOfEvent(&e)
		if !ok {
			continue
		}
		if e.Type != model.EventWindowSet {
			c.addWindowEnded(&w, e.Millis)
		} else if !addedFromState[windowKey{w.Scope, w.Name, w.Pause, e.Millis}] {
			c.addWindowSet(&w, e.Millis)
		}
	}
}

// addWindowSet records that a user set a maintenance window or paused a job.
func (c *userActionCollector) addWindowSet(w *model.Window, millis int64) {
	action := api.Action{
		Time:  api.Time(millis),
		Verb:  "set maintenance for",
		Note:  w.Reason,
		Until: api.Time(w.UntilMillis),
	}
	if w.Pause {
		action.Verb = "paused"
	}
	c.addWindowAction(action, w)
}

// addWindowEnded records that a user ended a maintenance window or resumed a job.
func (c *userActionCollector) addWindowEnded(w *model.Window, millis int64) {
	action := api.Action{Time: api.Time(millis), Verb: "ended maintenance of"}
	if w.Pause {
		action.Verb = "resumed"
	}
	if w.Owner != "" { // an event names the owner only if that is somebody else
		action.Note = "owner: " + w.Owner
	}
	c.addWindowAction(action, w)
}

// addWindowAction records a user's action on a maintenance window or pause. It fills in the action's Person, Kind and
// Subject fields from the window.
func (c *userActionCollector) addWindowAction(action api.Action, w *model.Window) {
	action.Person = w.Actor
	action.Kind = api.ActionMaintenance
	action.Subject = w.Scope.String() + " " + w.Name
	if w.Pause {
		action.Kind = api.ActionPause
		action.Subject = w.Name
	}

	group := noJobGroup
	switch w.Scope {
	case model.ScopeAll:
		action.Subject = "all jobs"
	case model.ScopeJob:
		if j, ok := c.view.Job(w.Name); ok {
			action.Job = w.Name
			group = j.Job.Group
		}
	case model.ScopeGroup:
		if !model.IsPattern(w.Name) {
			group = w.Name
		}
	}
	c.add(action, group)
}

// addKnownFailureActions adds an action for each event in which a user marked a job's failure as known, or removed that
// mark.
func (c *userActionCollector) addKnownFailureActions(events []model.Event) {
	for _, e := range events {
		action := api.Action{
			Time: api.Time(e.Millis), Kind: api.ActionKnown, Person: e.Actor, Subject: e.Job, Job: e.Job,
		}
		switch {
		case e.Type == model.EventKnownFailureSet:
			action.Verb = "noted a known failure of"
			action.Note = e.Text
		case e.Type == model.EventKnownFailureCleared && e.Actor != "": // without an actor, it ended by itself
			action.Verb = "cleared the known failure of"
		default:
			continue
		}
		c.add(action, e.Group)
	}
}

// addPlannedStartActions collects the events in which a start is planned, canceled or skipped.
func (c *userActionCollector) addPlannedStartActions(events []model.Event) {
	for _, e := range events {
		action := api.Action{Time: api.Time(e.Millis), Subject: e.Job, Job: e.Job}
		switch {
		case e.Type == model.EventStartPlanned:
			action.Kind = api.ActionStart
			action.Person = e.Actor
			action.Verb = "planned a start of"
			action.Note = e.Text
		case e.Type == model.EventStartDropped && e.CanceledBy() != "":
			action.Kind = api.ActionKill
			action.Person = e.CanceledBy()
			action.Verb = "canceled a planned start of"
		case e.Type == model.EventStartDropped && e.State == model.StartSkipped:
			action.Kind = api.ActionStart
			action.Person = e.Actor
			action.Verb = "had planned a skipped start of"
			action.Note = e.Text
		default:
			continue
		}
		if _, isStillStored := c.view.PlannedStart(e.PlannedStartID()); isStillStored {
			action.Run = e.PlannedStartID()
		}
		c.add(action, e.Group)
	}
}

// addMachineKillActions adds an action for each event in which a user killed a run on some of its machines.
func (c *userActionCollector) addMachineKillActions(events []model.Event) {
	for _, e := range events {
		if e.Type != model.EventMachineKilled {
			continue
		}
		// Released events list the machines only in their text.
		const maxNames = 5
		c.add(api.Action{
			Time: api.Time(e.Millis), Kind: api.ActionKill, Person: e.Actor, Verb: "killed", Subject: e.Job, Job: e.Job,
			Run: e.Run, Note: "on " + units.JoinNames(strings.Split(e.Text, ", "), e.Counted, maxNames),
		}, e.Group)
	}
}

func (c *userActionCollector) addTokenActions() {
	for _, t := range c.view.Tokens() {
		c.add(api.Action{
			Time:    api.Time(t.CreatedMillis),
			Kind:    api.ActionToken,
			Person:  t.Actor,
			Verb:    "created token",
			Subject: t.Name,
			Note:    "role " + t.RoleSpec(),
			Until:   api.Time(t.ExpiresMillis),
		}, noJobGroup)
		c.add(api.Action{
			Time:    api.Time(t.RevokedMillis),
			Kind:    api.ActionToken,
			Person:  t.RevokedBy,
			Verb:    "revoked token",
			Subject: t.Name,
		}, noJobGroup)
	}
}

func (c *userActionCollector) addConfigActions() {
	for _, r := range c.view.Revisions() {
		revision := RevisionOf(&r)
		action := api.Action{
			Time:    api.Time(r.Millis),
			Kind:    api.ActionConfig,
			Person:  cmp.Or(r.By, r.Actor),
			Verb:    "loaded",
			Subject: fmt.Sprint("configuration ", r.Number),
			Note:    revision.ChangesText(),
		}
		if r.Pushed {
			action.Verb = "pushed"
		}
		c.add(action, noJobGroup)
	}
}
