package notify

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"
)

// Alertmanager knows an alert only by its labels. So the label "cluster" differs between clusters, and an open alert
// keeps it when the cluster is renamed. The replicated state doesn't record it, so it is read back from Alertmanager.

// clusterIDKey is the annotation that holds the ID of the cluster that last sent an alert.
const clusterIDKey = "cluster_id"

// alertKey identifies an alert, and its copies, within one cluster.
type alertKey struct{ alertname, job, name string }

// openAlert holds the label "cluster" and the annotation clusterIDKey of an alert in Alertmanager.
type openAlert struct{ label, clusterID string }

// clusterLabelsOf returns the label "cluster" for the alert of c. There are several only if Alertmanager has the alert
// several times. name is the cluster's name, and may be empty.
func (a *Alertmanager) clusterLabelsOf(c *Change, name string) (labels []string) {
	since, _ := time.Parse(time.RFC3339, c.Since)
	var upgraded int64
	if a.UpgradedAt != nil {
		upgraded = a.UpgradedAt()
	}
	label := cmp.Or(name, a.ClusterID)
	if upgraded == 0 || since.UnixMilli() <= upgraded {
		label = name // an older version may have sent it
	}

	isTaken := false
	for _, open := range a.open[alertKey{alertNames[c.Kind], c.Job, c.Subject}] {
		if open.clusterID == a.ClusterID && !slices.Contains(labels, open.label) {
			labels = append(labels, open.label)
		}
		isTaken = isTaken || (open.label == label && open.clusterID != "")
	}
	switch {
	case len(labels) > 0:
		return labels
	case isTaken && upgraded != 0:
		return []string{strings.TrimSpace(label + " " + a.ClusterID)}
	default:
		return []string{label}
	}
}

// readOpenAlerts updates a.open, unless no instance lists its alerts.
func (a *Alertmanager) readOpenAlerts(ctx context.Context) {
	open := map[alertKey][]openAlert{}
	var mu sync.Mutex
	var group sync.WaitGroup
	for _, address := range a.Addresses {
		group.Go(func() {
			alerts, isListed := a.listAlerts(ctx, alertsEndpoint(address), `alertname=~"Saltpeter.*"`)
			if !isListed {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			a.open = open
			for _, alert := range alerts {
				key := alertKey{alert.Labels["alertname"], alert.Labels["job_name"], alert.Labels["name"]}
				open[key] = append(open[key], openAlert{alert.Labels["cluster"], alert.Annotations[clusterIDKey]})
			}
		})
	}
	group.Wait()
}
