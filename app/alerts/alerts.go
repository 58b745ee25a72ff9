// Package alerts notes what people are to be told of and only a leader can see: that a job is not done in time, and how the cluster is.
//
// Duty: while this node leads, it looks every few seconds, and proposes what it sees. Whether that is news the replicated state decides
// (fsm/watched.go), so that a change of leader repeats nothing.
//
// Goroutines: none but the caller's.
package alerts

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/internal/units"
)

const (
	lookEvery = 10 * time.Second
	maxLate   = 1000 // runs in one look
	// steady is how long something has to be so before people are told: nodes and masters that are started anew are no news.
	steady = time.Minute
	// forgotten is the age from which on a maintenance without an end seems forgotten.
	forgotten = 24 * time.Hour
	maxShown  = 20 // maintenances
)

// Watch looks for what people are to be told of. All fields but Retention are required.
type Watch struct {
	State *fsm.Store
	// Cluster asks the members how they are, and what is wrong with them; Salt says why no machine can be reached, empty if some can.
	Cluster func(ctx context.Context) (api.Cluster, map[string]health.Host)
	Salt    func() string
	Wall    func() time.Time
	// Retention returns the warnings about history that is deleted early.
	Retention func() []saltpeter.Alert

	since map[key]time.Time // from when on something was so, without a break
}

type key struct {
	kind saltpeter.AlertKind
	name string
}

// Lead looks until ctx ends. What can't be proposed now is with the next look.
func (w *Watch) Lead(ctx context.Context, lead commit.Term) error {
	w.since = map[key]time.Time{}
	for sleep.For(ctx, lookEvery) {
		v := w.State.View()
		if !v.Follows(fsm.CodeRules2) {
			continue
		}
		if late := v.Late(w.Wall().UnixMilli(), maxLate); len(late) > 0 {
			_, _ = lead.Propose(ctx, cluster.Low, &fsm.MarkLate{Runs: late})
		}
		old := standing(v)
		if len(old) == 0 && len(v.Settings().Notify) == 0 {
			continue
		}
		if now := w.look(ctx, v, old); !slices.EqualFunc(now, old, same) {
			_, _ = lead.Propose(ctx, cluster.Low, &fsm.SetAlerts{Alerts: now})
		}
	}
	return nil
}

func same(a, b saltpeter.Alert) bool { return a.Kind == b.Kind && a.Name == b.Name }

// standing gives what people were told of the cluster.
func standing(v *fsm.View) (all []saltpeter.Alert) {
	v.Alerts(func(a saltpeter.JobAlert) bool {
		if a.Job == "" {
			all = append(all, a.Alert)
		}
		return a.Job == ""
	})
	return all
}

// look gives what is wrong, and has been for a while, in the order of the replicated state. What people were told of has to be over for as
// long before it is.
func (w *Watch) look(ctx context.Context, v *fsm.View, old []saltpeter.Alert) []saltpeter.Alert {
	var now []saltpeter.Alert
	if len(v.Settings().Notify) > 0 {
		now = append(w.wrong(ctx), forgottenOf(v, w.Wall())...)
	}
	seen := time.Now()
	change := map[key]time.Time{}
	settled := func(a saltpeter.Alert) bool {
		k := key{a.Kind, a.Name}
		since, known := w.since[k]
		if !known {
			since = seen
		}
		change[k] = since
		return a.Kind == saltpeter.AlertMaintenance || seen.Sub(since) >= steady
	}
	var out []saltpeter.Alert
	for _, a := range now {
		hasDeadline := a.Kind == saltpeter.AlertHistory // a change of leader must not delay it by another minute
		if slices.ContainsFunc(old, func(b saltpeter.Alert) bool { return same(a, b) }) || hasDeadline || settled(a) {
			out = append(out, a)
		}
	}
	for _, a := range old {
		if !slices.ContainsFunc(now, func(b saltpeter.Alert) bool { return same(a, b) }) && len(v.Settings().Notify) > 0 && !settled(a) {
			out = append(out, a)
		}
	}
	w.since = change
	slices.SortFunc(out, func(x, y saltpeter.Alert) int {
		return strings.Compare(string(x.Kind)+"\x00"+x.Name, string(y.Kind)+"\x00"+y.Name)
	})
	return out
}

// wrong gives what is wrong with the nodes and the way to machines.
func (w *Watch) wrong(ctx context.Context) (all []saltpeter.Alert) {
	cl, hosts := w.Cluster(ctx)
	var broken, certificates []string
	for i := range cl.Members {
		if problem := hosts[cl.Members[i].ID].Certificate; problem != "" {
			certificates = append(certificates, cl.Members[i].Name+" ("+problem+")")
		}
		if n := hosts[cl.Members[i].ID].Errors; n > 0 {
			broken = append(broken, fmt.Sprintf("%s (%s)", cl.Members[i].Name, units.Count(n, "error")))
		}
	}
	if len(broken) > 0 {
		all = append(all, saltpeter.Alert{Kind: saltpeter.AlertConfig, Text: "The configuration files have errors, so changes to them are not active. Affected nodes: " + strings.Join(broken, ", ")})
	}
	if len(certificates) > 0 {
		all = append(all, saltpeter.Alert{Kind: saltpeter.AlertCertificate, Text: "The API certificate needs renewing on " + strings.Join(certificates, ", ")})
	}
	if cl.Voters > 2 && cl.CanLose == 0 { // of two, none may ever fail: that is no news
		all = append(all, saltpeter.Alert{Kind: saltpeter.AlertQuorum, Text: fmt.Sprintf("The cluster can't lose another of its %d nodes%s", cl.Voters, gone(&cl))})
	}
	if problem := w.Salt(); problem != "" {
		all = append(all, saltpeter.Alert{Kind: saltpeter.AlertSalt, Text: "No machine can be reached: " + problem})
	}
	if w.Retention != nil {
		for _, warning := range w.Retention() {
			warning.Text = "History: " + warning.Text
			all = append(all, warning)
		}
	}
	return all
}

// gone names the members that don't answer.
func gone(cl *api.Cluster) string {
	var names []string
	for i := range cl.Members {
		if cl.Members[i].State == "unreachable" {
			names = append(names, cl.Members[i].Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return ": " + strings.Join(names, ", ") + " does not answer"
}

// forgottenOf gives the maintenances that seem forgotten: without an end, and on for a day. Single machines in the files are meant to stay
// there, and so are jobs that somebody paused.
func forgottenOf(v *fsm.View, now time.Time) (all []saltpeter.Alert) {
	for _, win := range v.Windows() {
		if win.Pause || win.End() != 0 || win.File && win.Scope == saltpeter.ScopeMachine || now.Sub(time.UnixMilli(win.FromMillis)) < forgotten || len(all) == maxShown {
			continue
		}
		name := win.Scope.String()
		if win.Name != "" {
			name += " " + win.Name
		}
		text := fmt.Sprintf("Maintenance of %s has no end time and has been active since %s", name, time.UnixMilli(win.FromMillis).UTC().Format("2006-01-02 15:04 UTC"))
		if win.File {
			text += " in the configuration files"
		} else if win.Actor != "" {
			text += ", by " + win.Actor
		}
		if win.Reason != "" {
			text += fmt.Sprintf(" (%s)", win.Reason)
		}
		all = append(all, saltpeter.Alert{Kind: saltpeter.AlertMaintenance, Name: name, Text: text})
	}
	return all
}
