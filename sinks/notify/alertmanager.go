package notify

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// Alertmanager takes an alert for resolved when it has not received it again for a time that the sender chooses.
const (
	// jobAlertTTL is that time for an alert about a job or a stopped node. It is long, because an outage is no
	// recovery.
	jobAlertTTL = 24 * time.Hour
	// alertTTL is that time for all other alerts. Resolved alerts are also resent for this long, to reach Alertmanager
	// instances that were down.
	alertTTL = time.Hour
)

const maxAlertsPerRequest = 1000

// Alertmanager is a Sender that posts alerts to Prometheus Alertmanager, using version 2 of its API. Addresses, Client
// and Authorize are required. It is not safe for concurrent use.
type Alertmanager struct {
	Addresses []string // instances of one cluster; each receives every alert
	Client    *http.Client
	Authorize func(*http.Request) error
	// AddsKnownLabel adds the label "known" to the alert of a job that a user has marked.
	AddsKnownLabel bool
	ClusterID      string
	// UpgradedAt returns since when every node sends ClusterID, in Unix milliseconds, or 0 until then. It may be nil.
	UpgradedAt func() int64

	open map[alertKey][]openAlert // as Alertmanager last listed them
}

// alertmanagerAlert is an alert in the format of the Alertmanager API.
type alertmanagerAlert struct {
	Labels      map[string]string `json:"labels"`
	Annotations map[string]string `json:"annotations"`
	StartsAt    string            `json:"startsAt,omitempty"`
	EndsAt      string            `json:"endsAt"`
	Link        string            `json:"generatorURL,omitempty"`

	isSuperseded bool // the alert ends because another variant has taken its place
}

// alertNames maps each kind of alert to its "alertname" label in Alertmanager. Failed, missed and late runs share a
// label, so that a job keeps its alert from its first problem until it has none.
var alertNames = map[model.AlertKind]string{
	model.AlertFailed:      "SaltpeterJobFailed",
	model.AlertMissed:      "SaltpeterJobFailed",
	model.AlertLate:        "SaltpeterJobFailed",
	model.AlertQuorum:      "SaltpeterCannotLoseANode",
	model.AlertVoters:      "SaltpeterTooFewVoters",
	model.AlertSalt:        "SaltpeterNoSaltMaster",
	model.AlertConfig:      "SaltpeterConfigInvalid",
	model.AlertMaintenance: "SaltpeterMaintenanceForgotten",
	model.AlertCertificate: "SaltpeterCertificate",
	kindTest:               "SaltpeterTest",
	kindRejected:           "SaltpeterAlertRefused",
	model.AlertHistory:     "SaltpeterHistoryDeleted",
	model.AlertChannel:     "SaltpeterChannelFails",
	model.AlertState:       "SaltpeterStateDiffers",
	model.AlertNode:        "SaltpeterNodeDoesNotAnswer",
	model.AlertOverload:    "SaltpeterOverloaded",
	model.AlertDisk:        "SaltpeterDiskFull",
	model.AlertStopped:     "SaltpeterNodeStopped",
	model.AlertHealth:      "SaltpeterUnhealthy",
	model.AlertLeader:      "SaltpeterNodeHasNoLeader",
	kindStartDropped:       "SaltpeterStartDropped", // never resent, so it expires after alertTTL
}

// Send posts the message's alerts to all Alertmanager instances concurrently. It succeeds if at least one instance
// accepts them, because alerts are resent periodically. For a test message, every instance must accept.
func (a *Alertmanager) Send(ctx context.Context, m *Message) error {
	a.readOpenAlerts(ctx)
	var alerts []alertmanagerAlert
	for i := range m.Changes {
		for _, cluster := range a.clusterLabelsOf(&m.Changes[i], m.Cluster) {
			for _, alert := range a.alertsOf(cluster, &m.Changes[i], time.Now()) {
				alert.Annotations[clusterIDKey] = a.ClusterID
				alerts = append(alerts, alert)
			}
		}
	}

	errs := make([]error, len(a.Addresses))
	var group sync.WaitGroup
	for i, address := range a.Addresses {
		group.Go(func() { errs[i] = a.postToInstance(ctx, address, alerts) })
	}
	group.Wait()

	anyAccepted := slices.Contains(errs, nil)
	if anyAccepted && !m.isTest() {
		return nil
	}
	return errors.Join(errs...)
}

func alertsEndpoint(address string) string {
	return strings.TrimSuffix(address, "/") + "/api/v2/alerts"
}

// postToInstance posts the alerts to one Alertmanager instance, and stops at the first error.
func (a *Alertmanager) postToInstance(ctx context.Context, address string, alerts []alertmanagerAlert) error {
	endpoint := alertsEndpoint(address)
	for part := range slices.Chunk(a.omitNeedlessEnds(ctx, endpoint, alerts), maxAlertsPerRequest) {
		body, err := plain.JSONLine(part)
		if err != nil {
			return err
		}
		requestCtx, cancel := context.WithTimeout(ctx, sendTimeout)
		err = postJSON(requestCtx, a.Client, endpoint, body, a.Authorize)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}

func toAlertmanagerAlert(cluster string, c *Change, variant alertVariant, now time.Time) alertmanagerAlert {
	out := alertmanagerAlert{
		Labels: map[string]string{
			"alertname": alertNames[c.Kind],
			"cluster":   cluster,
			"job_name":  c.Job,
			"group":     c.Group,
			"name":      c.Subject,
			"start":     c.PlannedStartID,
		},
		Annotations: map[string]string{
			"summary":         c.Title,
			"description":     strings.TrimSpace(c.Reason + "\n" + c.Output),
			"command":         c.DetailsCommand,
			"job_description": c.Description,
		},
		StartsAt: c.Since,
		EndsAt:   now.Add(alertTTL).UTC().Format(time.RFC3339),
		Link:     c.Link,
	}

	if alertNames[c.Kind] == alertNames[model.AlertFailed] || c.Kind == model.AlertStopped {
		out.EndsAt = now.Add(jobAlertTTL).UTC().Format(time.RFC3339)
	}
	if c.report != nil {
		out.Labels["group"] = cmp.Or(c.report.AlertGroup, c.Group)
	}
	if variant.news != 0 {
		out.Labels["news"] = strconv.FormatUint(variant.news, 10)
	}
	if c.Kind == kindTest || c.Kind == kindRejected || c.Kind == kindStartDropped {
		out.Labels["news"] = c.ID // nothing ends these alerts, so the previous one may still fire
	}
	if variant.known {
		out.Labels["known"] = "true"
	}
	if c.Known {
		out.Annotations["known"] = "true"
	}

	// End a resolved alert. A test alert stays open, because otherwise Alertmanager would not notify anyone of it.
	if c.Resolved && c.Kind != kindTest {
		out.EndsAt = c.Time
	}

	// Omit empty labels and annotations.
	for _, fields := range []map[string]string{out.Labels, out.Annotations} {
		maps.DeleteFunc(fields, func(_, text string) bool { return text == "" })
	}
	return out
}
