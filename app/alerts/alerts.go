// Package alerts detects the conditions that only the leader can see and that users must be notified of: late runs and
// problems of the cluster.
//
// While this node is the leader, a [Watcher] checks for these conditions every few seconds and proposes what it finds.
// The replicated state (package fsm) decides whether an alert is new, so a leader change does not repeat notifications.
//
// The package starts no goroutines.
package alerts

import (
	"cmp"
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
	"github.com/syscollective/saltpeter/internal/backlog"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/internal/units"
)

const (
	// checkInterval is how often the leader checks whether to raise or clear alerts.
	checkInterval = 10 * time.Second
	// maxLateRuns is the maximum number of runs that one check marks as late.
	maxLateRuns = 1000
	// debounceDelay is how long a problem must last before its alert is raised, and how long it must be gone before the
	// alert is cleared. That way, restarting a node or Salt master causes no notification.
	debounceDelay = time.Minute
	// forgottenWindowAge is the age at which a maintenance window without an end time is reported as forgotten.
	forgottenWindowAge = 24 * time.Hour
	// maxWindowAlerts limits the number of alerts about forgotten maintenance windows.
	maxWindowAlerts = 20
)

// Watcher periodically checks for conditions that users must be notified of. Retention and Backlog may be nil.
type Watcher struct {
	State *fsm.Store
	// Cluster queries the members. It returns the cluster's status and each member's health report by node ID.
	Cluster func(ctx context.Context) (api.Cluster, map[string]health.HostReport)
	// Salt returns the reason why no machine can be reached, or "" if some can.
	Salt func() string
	Wall func() time.Time // returns the wall-clock time
	// Retention returns the warnings about history that is deleted early.
	Retention func() []saltpeter.Alert
	// Backlog returns the work that waits on all nodes.
	Backlog func() backlog.ByJob

	// pendingSince holds the alerts that are waiting to be raised or cleared, and the time at which each began to wait.
	pendingSince map[alertKey]time.Time
	overload     overloadPeriod
}

type alertKey struct {
	kind saltpeter.AlertKind
	name string
}

// Lead checks periodically for problems, and raises or clears alerts, until ctx is done. Only the leader runs it. If an
// update can't be committed, the next check tries again.
func (w *Watcher) Lead(ctx context.Context, proposer commit.TermProposer) error {
	w.pendingSince = map[alertKey]time.Time{}
	for sleep.For(ctx, checkInterval) {
		view := w.State.View()
		if !view.RulesActive(fsm.CodeRules2) {
			continue // older clusters don't support alerts
		}
		if late := view.LateRuns(w.Wall().UnixMilli(), maxLateRuns); len(late) > 0 {
			_, _ = proposer.Propose(ctx, cluster.Low, &fsm.MarkLate{Runs: late})
		}

		active := activeClusterAlerts(view)
		if len(active) == 0 && len(view.Settings().Notify)+len(view.Settings().Channels) == 0 {
			continue // there is nothing to clear, and nobody to notify
		}
		next := w.desiredClusterAlerts(ctx, view, active)
		if !slices.EqualFunc(next, active, isUpToDate) {
			_, _ = proposer.Propose(ctx, cluster.Low, &fsm.SetAlerts{Alerts: next})
		}
	}
	return nil
}

func sameAlert(a, b saltpeter.Alert) bool { return a.Kind == b.Kind && a.Name == b.Name }

// isUpToDate reports whether the open alert is the wanted one, and has gone to all of its channels.
func isUpToDate(wanted, open saltpeter.Alert) bool {
	isMissing := func(channel string) bool { return !slices.Contains(open.Channels, channel) }
	return sameAlert(wanted, open) && !slices.ContainsFunc(wanted.Channels, isMissing)
}

// activeClusterAlerts returns the active alerts that concern the cluster rather than a job.
func activeClusterAlerts(view *fsm.View) (alerts []saltpeter.Alert) {
	view.Alerts(func(a saltpeter.JobAlert) bool {
		if a.Job != "" {
			return false // the cluster's alerts come first, so there are no more
		}
		alerts = append(alerts, a.Alert)
		return true
	})
	return alerts
}

// desiredClusterAlerts returns the cluster alerts that should be active now, sorted by kind and name. To avoid
// flapping, most alerts are raised or cleared only after debounceDelay.
func (w *Watcher) desiredClusterAlerts(
	ctx context.Context, view *fsm.View, active []saltpeter.Alert,
) []saltpeter.Alert {
	detected := w.detectOverload(view, active)
	if len(view.Settings().Notify) == 0 {
		// Only jobs have channels, so clear the other alerts at once.
		active = slices.DeleteFunc(slices.Clone(active), func(a saltpeter.Alert) bool {
			return a.Kind != saltpeter.AlertOverload
		})
	} else {
		detected = slices.Concat(detected, w.detectProblems(ctx), forgottenMaintenanceAlerts(view, w.Wall()))
		if view.RulesActive(fsm.CodeRules6) && len(view.Settings().Channels) > 1 { // a single channel has nowhere to go
			detected = append(detected, health.FailingChannels(view.Readers(), w.Wall())...)
		}
	}

	// debounce notes that an alert is waiting to be raised or cleared, and reports whether it has waited long enough.
	// The pending map replaces w.pendingSince below, so an alert that is not noted in this check loses its wait.
	now := time.Now()
	pending := map[alertKey]time.Time{}
	debounce := func(a saltpeter.Alert) (isDue bool) {
		key := alertKey{a.Kind, a.Name}
		since, known := w.pendingSince[key]
		if !known {
			since = now
		}
		pending[key] = since
		// Alerts about maintenance windows don't wait.
		return a.Kind == saltpeter.AlertMaintenance || now.Sub(since) >= debounceDelay
	}

	// Keep or raise the alerts for the current problems.
	var next []saltpeter.Alert
	for _, a := range detected {
		// A history alert announces a deadline, so a leader change must not delay it by another minute.
		hasDeadline := a.Kind == saltpeter.AlertHistory
		hasWaited := a.Kind == saltpeter.AlertChannel || a.Kind == saltpeter.AlertOverload
		if containsAlert(active, a) || hasDeadline || hasWaited || debounce(a) {
			next = append(next, a)
		}
	}

	// Keep the alerts whose problems have disappeared only recently.
	for _, a := range active {
		if containsAlert(detected, a) {
			continue
		}
		if mayClear := debounce(a); !mayClear {
			next = append(next, a)
		}
	}
	w.pendingSince = pending

	// The replicated state stores the alerts in this order.
	slices.SortFunc(next, func(x, y saltpeter.Alert) int {
		return cmp.Or(cmp.Compare(x.Kind, y.Kind), cmp.Compare(x.Name, y.Name))
	})
	return next
}

// containsAlert reports whether alerts has an alert with the same kind and name as a.
func containsAlert(alerts []saltpeter.Alert, a saltpeter.Alert) bool {
	return slices.ContainsFunc(alerts, func(b saltpeter.Alert) bool { return sameAlert(a, b) })
}

// detectProblems returns an alert for each current problem with the nodes, the Salt connection or history retention.
func (w *Watcher) detectProblems(ctx context.Context) (alerts []saltpeter.Alert) {
	status, hosts := w.Cluster(ctx)
	var configErrors, certProblems, faults []string
	for i := range status.Members {
		m := &status.Members[i]
		if problem := hosts[m.ID].Certificate; problem != "" {
			certProblems = append(certProblems, m.Name+" ("+problem+")")
		}
		if m.Diverged {
			text := "The state of node " + m.Name + " differs from that of the others, so the node must be replaced"
			alerts = append(alerts, saltpeter.Alert{Kind: saltpeter.AlertState, Name: m.Name, Text: text})
		}
		if m.State == "unreachable" {
			fault := m.Name + " does not answer"
			faults = append(faults, fault)
			// The quorum alert is not enough, because another fault may have kept it open for days.
			if w.State.View().RulesActive(fsm.CodeRules6) {
				alerts = append(alerts, saltpeter.Alert{Kind: saltpeter.AlertNode, Name: m.Name, Text: "Node " + fault})
			}
		} else if m.Stuck != "" {
			faults = append(faults, m.Name+" "+m.Stuck)
		}
		if n := hosts[m.ID].Errors; n > 0 {
			configErrors = append(configErrors, fmt.Sprintf("%s (%s)", m.Name, units.FormatCount(n, "error")))
		}
	}

	if len(configErrors) > 0 {
		alerts = append(alerts, saltpeter.Alert{
			Kind: saltpeter.AlertConfig,
			Text: "The configuration files have errors, so changes to them are not active. Affected nodes: " +
				strings.Join(configErrors, ", "),
		})
	}
	if len(certProblems) > 0 {
		alerts = append(alerts, saltpeter.Alert{
			Kind: saltpeter.AlertCertificate,
			Text: "The API certificate needs renewing on " + strings.Join(certProblems, ", "),
		})
	}
	// A cluster of two can never lose a node, so that is not worth an alert.
	if status.Voters > 2 && status.CanLose == 0 {
		alerts = append(alerts, saltpeter.Alert{
			Kind: saltpeter.AlertQuorum,
			Text: fmt.Sprintf("The cluster can't lose another of its %d nodes: %s",
				status.Voters, cmp.Or(strings.Join(faults, "; "), "a node is not ready")),
		})
	}
	if problem := w.Salt(); problem != "" {
		alerts = append(alerts, saltpeter.Alert{
			Kind: saltpeter.AlertSalt, Text: "No machine can be reached: " + problem,
		})
	}
	if w.Retention != nil {
		for _, warning := range w.Retention() {
			warning.Text = "History: " + warning.Text
			alerts = append(alerts, warning)
		}
	}
	return alerts
}

// forgottenMaintenanceAlerts returns an alert for each maintenance window that has been active for a day and has no end
// time.
func forgottenMaintenanceAlerts(view *fsm.View, now time.Time) (alerts []saltpeter.Alert) {
	for _, window := range view.Windows() {
		fromConfigFile := window.File
		// A job's pause is meant to last. So is the maintenance of a machine that the configuration files list.
		isMeantToLast := window.Pause || (fromConfigFile && window.Scope == saltpeter.ScopeMachine)
		isRecent := now.Sub(time.UnixMilli(window.FromMillis)) < forgottenWindowAge
		hasEnd := window.End() != 0
		if isMeantToLast || hasEnd || isRecent {
			continue
		}
		if len(alerts) == maxWindowAlerts {
			break
		}

		name := window.Scope.String()
		if window.Name != "" {
			name += " " + window.Name
		}
		text := fmt.Sprintf("Maintenance of %s has no end time and has been active since %s",
			name, time.UnixMilli(window.FromMillis).UTC().Format("2006-01-02 15:04 UTC"))
		if fromConfigFile {
			text += " in the configuration files"
		} else if window.Actor != "" {
			text += ", by " + window.Actor
		}
		if window.Reason != "" {
			text += fmt.Sprintf(" (%s)", window.Reason)
		}
		alerts = append(alerts, saltpeter.Alert{Kind: saltpeter.AlertMaintenance, Name: name, Text: text})
	}
	return alerts
}
