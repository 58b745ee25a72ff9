package notify

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

// Alertmanager knows an alert only by its labels. So the labels say which cluster it is from, and an open alert keeps
// them when the cluster is renamed or upgraded. The replicated state doesn't record them, so they are read back from
// Alertmanager.

// clusterIDKey is the name of the label, and of the annotation, that holds the cluster's ID. Every alert has the
// annotation, also one that an older version has opened without the label.
const clusterIDKey = "cluster_id"

// clusterLabels holds the values of the labels "cluster" and clusterIDKey.
type clusterLabels struct{ name, id string }

// alertKey identifies an alert, and its copies, within one cluster.
type alertKey struct{ alertname, job, name, since string }

func newAlertKey(alertname, job, name, since string) alertKey {
	start, _ := time.Parse(time.RFC3339, since) // Alertmanager has its own format
	if alertname == alertNames[saltpeter.AlertStopped] {
		start = time.Time{} // its end doesn't know when it began
	}
	return alertKey{alertname, job, name, formatTimestamp(start.UnixMilli())}
}

// labelsOfNewAlerts returns the labels for the cluster with the given name, which may be empty.
func (a *Alertmanager) labelsOfNewAlerts(name string) clusterLabels {
	if a.HasOlderNodes != nil && a.HasOlderNodes() {
		return clusterLabels{name: name}
	}
	return clusterLabels{cmp.Or(name, a.ClusterID), a.ClusterID}
}

// readOpenAlerts adds the cluster's open alerts to a.openedWith, and reports whether any instance has listed its
// alerts. name is the cluster's current name.
func (a *Alertmanager) readOpenAlerts(ctx context.Context, name string) (ok bool) {
	if a.openedWith == nil {
		a.openedWith = map[alertKey]clusterLabels{}
	}
	var mu sync.Mutex
	var group sync.WaitGroup
	for _, address := range a.Addresses {
		group.Go(func() {
			alerts, isListed := a.listAlerts(ctx, alertsEndpoint(address), `alertname=~"Saltpeter.*"`)
			mu.Lock()
			defer mu.Unlock()
			ok = ok || isListed
			for _, alert := range alerts {
				labels := alert.Labels
				owner := alert.Annotations[clusterIDKey]
				if owner == a.ClusterID || (owner == "" && labels["cluster"] == name) {
					key := newAlertKey(labels["alertname"], labels["job_name"], labels["name"], alert.StartsAt)
					a.openedWith[key] = clusterLabels{labels["cluster"], labels[clusterIDKey]}
				}
			}
		})
	}
	group.Wait()
	return ok
}
