// Package alerts detects the conditions that only the leader can see and that users must be notified of: overdue runs
// and problems of the cluster.
//
// While this node is the leader, a [Watcher] checks for these conditions every few seconds and proposes what it finds.
// The replicated state (package fsm) decides whether an alert is new, so a leader change does not repeat notifications.
//
// The package starts no goroutines.
package alerts

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/backlog"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

const (
	// checkInterval is how often the leader checks whether to raise or clear alerts.
	checkInterval = 10 * time.Second
	// debounceDelay is how long a problem must last before its alert is raised, and how long it must be gone before the
	// alert is cleared. That way, restarting a node or Salt master causes no notification.
	debounceDelay = time.Minute
)

// Watcher periodically checks for conditions that users must be notified of. The fields after Wall may be nil.
type Watcher struct {
	State *fsm.Store
	Term  uint64 // the Raft term in which this node leads
	// IsRunning reports whether a target's machine has confirmed to this leader that its command still runs.
	IsRunning func(model.TargetRef) bool
	// HasHadSuspect reports whether a run has had to wait because Salt might disagree about one of its machines.
	HasHadSuspect func(run uint64) bool
	// Cluster queries the members. It returns the cluster's status and each member's health report by node ID.
	Cluster func(ctx context.Context) (api.Cluster, map[string]health.HostReport)
	// SaltFault returns the reason why no machine can be reached, or "" if some can.
	SaltFault func() string
	Wall      func() time.Time // returns the wall-clock time
	// RetentionAlerts returns the warnings about history that is deleted early.
	RetentionAlerts func() []model.Alert
	// Backlog returns the work that waits on all nodes.
	Backlog func() backlog.ByJob
	// Masters returns the status of the Salt masters.
	Masters func(context.Context) []api.SaltMaster
	// CauseSince returns since when this node has seen an alert's cause, even as a follower, or else the zero time.
	CauseSince func(model.Alert) time.Time
	// RefusesOutput reports whether this node's disk is too full for output, behind which results then wait.
	RefusesOutput func() bool

	// leadingSince is when Lead began, and diskFullAt when a check last found the disk too full for output.
	leadingSince, diskFullAt time.Time
	// takeoverMillis is leadingSince on the wall clock, which the times in the replicated state come from.
	takeoverMillis int64
	// stalledChannels lists the channels of the jobs whose runs are overdue while results wait.
	stalledChannels []string
	// pendingSince holds the alerts that are waiting to be raised or cleared, and the time at which each began to wait.
	pendingSince map[alertKey]time.Time
	overload     overloadPeriod
}

type alertKey struct {
	kind model.AlertKind
	name string
}

// Lead checks periodically for problems, and raises or clears alerts, until ctx is done. Only the leader runs it. If an
// update can't be committed, the next check tries again.
func (w *Watcher) Lead(ctx context.Context, proposer commit.TermProposer) error {
	w.pendingSince = nil
	w.leadingSince = time.Now()
	w.takeoverMillis = w.Wall().UnixMilli()
	w.checkInheritedRuns(ctx, proposer)
	for ; ctx.Err() == nil; sleep.For(ctx, checkInterval) {
		view := w.State.View()
		if command := w.findOverdueRuns(view); command != nil {
			_, _ = proposer.Propose(ctx, cluster.Low, command)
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

func sameAlert(a, b model.Alert) bool { return a.Kind == b.Kind && a.Name == b.Name }

// isUpToDate reports whether the open alert is the wanted one, and has gone to all of its channels.
func isUpToDate(wanted, open model.Alert) bool {
	isMissing := func(channel string) bool { return !slices.Contains(open.Channels, channel) }
	return sameAlert(wanted, open) && !slices.ContainsFunc(wanted.Channels, isMissing)
}

// activeClusterAlerts returns the active alerts that concern the cluster rather than a job.
func activeClusterAlerts(view *fsm.View) (alerts []model.Alert) {
	view.Alerts(func(a model.JobAlert) bool {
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
	ctx context.Context, view *fsm.View, active []model.Alert,
) []model.Alert {
	problems, expected := w.detectProblems(ctx)
	detected := slices.Concat(w.detectOverload(view, active), problems, forgottenMaintenanceAlerts(view, w.Wall()))
	for i := range detected {
		w.addChannels(view, &detected[i])
	}
	if len(view.Settings().Notify) == 0 {
		// Only jobs have channels, so clear the alerts that can't concern them at once.
		active = slices.DeleteFunc(slices.Clone(active), func(a model.Alert) bool {
			return a.Kind != model.AlertOverload && a.Kind != model.AlertDisk
		})
		detected = slices.DeleteFunc(detected, func(a model.Alert) bool {
			return len(a.Channels) == 0 && !containsAlert(active, a)
		})
	}

	// debounce notes that an alert is waiting to be raised or cleared, and reports whether it has waited long enough.
	// The pending map replaces w.pendingSince below, so an alert that is not noted in this check loses its wait.
	now := time.Now()
	pending := map[alertKey]time.Time{}
	debounce := func(a model.Alert) (isDue bool) {
		key := alertKey{a.Kind, a.Name}
		since, known := w.pendingSince[key]
		if !known {
			since = now
			if !containsAlert(active, a) {
				since = w.firstSeen(a)
			}
		}
		pending[key] = since
		// Alerts about maintenance windows don't wait.
		return a.Kind == model.AlertMaintenance || now.Sub(since) >= debounceDelay
	}

	debounceCauses := func(a model.Alert) (areDue bool) {
		areDue = true
		for _, cause := range health.CausesOf(a) {
			areDue = debounce(cause) && areDue
		}
		return areDue
	}

	// Keep or raise the alerts for the current problems.
	var next []model.Alert
	for _, a := range detected {
		// A history alert announces a deadline, so a leader change must not delay it by another minute.
		hasDeadline := a.Kind == model.AlertHistory
		hasWaited := a.Kind == model.AlertChannel || a.Kind == model.AlertOverload
		if containsAlert(active, a) || hasDeadline || hasWaited || (!containsAlert(expected, a) && debounceCauses(a)) {
			next = append(next, a)
		}
	}

	// Keep the alerts whose problems have disappeared only recently.
	for _, a := range active {
		if containsAlert(detected, a) {
			continue
		}
		if mayClear := !health.IsConcealed(a, detected) && debounce(a); !mayClear {
			next = append(next, a)
		}
	}
	w.pendingSince = pending

	// The replicated state stores the alerts in this order.
	slices.SortFunc(next, func(x, y model.Alert) int {
		return cmp.Or(cmp.Compare(x.Kind, y.Kind), cmp.Compare(x.Name, y.Name))
	})
	return next
}

// containsAlert reports whether alerts has an alert with the same kind and name as a.
func containsAlert(alerts []model.Alert, a model.Alert) bool {
	return slices.ContainsFunc(alerts, func(b model.Alert) bool { return sameAlert(a, b) })
}

// firstSeen returns when a problem began that the previous check didn't find. A new leader may have seen it as a
// follower. Without that, a fault that keeps changing the leader would never last a minute.
func (w *Watcher) firstSeen(alert model.Alert) time.Time {
	if isFirstCheck := w.pendingSince == nil; isFirstCheck && w.CauseSince != nil {
		return cmp.Or(w.CauseSince(alert), time.Now())
	}
	return time.Now()
}

// addChannels names all channels that should have the alert, so that one which is added later gets it too.
func (w *Watcher) addChannels(view *fsm.View, alert *model.Alert) {
	channels := slices.Concat(alert.Channels, view.Settings().Notify)
	switch alert.Kind {
	case model.AlertDisk:
		channels = append(channels, w.stalledChannels...)
	case model.AlertChannel:
		channels = slices.DeleteFunc(channels, func(name string) bool { return name == alert.Name })
	}
	slices.Sort(channels)
	alert.Channels = slices.Compact(channels)
}

// detectProblems returns the alerts of the cluster's health checks, and those of them that another event explains.
func (w *Watcher) detectProblems(ctx context.Context) (alerts, expected []model.Alert) {
	view := w.State.View()
	status, hosts := w.Cluster(ctx)
	sources := health.Sources{Masters: w.Masters, SaltFault: w.SaltFault, RetentionAlerts: w.RetentionAlerts}
	checks := sources.Gather(ctx, &status, hosts, view, w.Wall).Check().Checks
	alerts = health.AlertsOf(checks)
	unexpected := health.AlertsOf(withoutReboots(withoutMastersOfAbsentNodes(checks, &status, view), &status, view))
	for i := range alerts {
		if !containsAlert(unexpected, alerts[i]) {
			expected = append(expected, alerts[i])
		}
	}

	alerts = slices.DeleteFunc(alerts, func(a model.Alert) bool {
		switch a.Kind {
		case model.AlertLeader, model.AlertOverload:
			return true // each node reports the former, and detectOverload decides on the latter
		case model.AlertChannel: // the alert about a single channel has nowhere to go
			return len(view.Settings().Channels) < 2
		default:
			return false
		}
	})
	return alerts, expected
}
