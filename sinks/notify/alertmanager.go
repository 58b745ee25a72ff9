package notify

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

// Alertmanager takes an alert for resolved when it has not received it again for a time that the sender chooses.
const (
	// jobAlertTTL is that time for a job's alert. It is long, because an outage of the cluster is no recovery.
	jobAlertTTL = 24 * time.Hour
	// alertTTL is that time for all other alerts. Resolved alerts are also resent for this long, to reach Alertmanager
	// instances that were down.
	alertTTL = time.Hour
)

const maxAlertsPerRequest = 1000

// Alertmanager is a Sender that posts alerts to Prometheus Alertmanager, using version 2 of its API. All fields are
// required.
type Alertmanager struct {
	Addresses []string // instances of one cluster; each receives every alert
	Client    *http.Client
	Authorize func(*http.Request) error
}

// alertmanagerAlert is an alert in the format of the Alertmanager API.
type alertmanagerAlert struct {
	Labels      map[string]string `json:"labels"`
	Annotations map[string]string `json:"annotations"`
	StartsAt    string            `json:"startsAt,omitempty"`
	EndsAt      string            `json:"endsAt"`
	Link        string            `json:"generatorURL,omitempty"`
}

// alertNames maps each kind of alert to its "alertname" label in Alertmanager. Failed, missed and late runs share a
// label, so that each job has a single alert. That alert is updated with each change, until the job has no problem.
var alertNames = map[saltpeter.AlertKind]string{
	saltpeter.AlertFailed:      "SaltpeterJobFailed",
	saltpeter.AlertMissed:      "SaltpeterJobFailed",
	saltpeter.AlertLate:        "SaltpeterJobFailed",
	saltpeter.AlertQuorum:      "SaltpeterCannotLoseANode",
	saltpeter.AlertSalt:        "SaltpeterNoSaltMaster",
	saltpeter.AlertConfig:      "SaltpeterConfigInvalid",
	saltpeter.AlertMaintenance: "SaltpeterMaintenanceForgotten",
	saltpeter.AlertCertificate: "SaltpeterCertificate",
	kindTest:                   "SaltpeterTest",
	kindRejected:               "SaltpeterAlertRefused",
	saltpeter.AlertHistory:     "SaltpeterHistoryDeleted",
	saltpeter.AlertChannel:     "SaltpeterChannelFails",
	saltpeter.AlertState:       "SaltpeterStateDiffers",
	saltpeter.AlertNode:        "SaltpeterNodeDoesNotAnswer",
	saltpeter.AlertOverload:    "SaltpeterOverloaded",
	saltpeter.AlertLeader:      "SaltpeterNodeHasNoLeader",
	kindStartDropped:           "SaltpeterStartDropped", // never resent, so it expires after alertTTL
}

// Send posts the message's alerts to all Alertmanager instances concurrently. It succeeds if at least one instance
// accepts them, because alerts are resent periodically. For a test message, every instance must accept.
func (a *Alertmanager) Send(ctx context.Context, m *Message) error {
	bodies, err := encodeAlertRequests(m)
	if err != nil {
		return err
	}

	errs := make([]error, len(a.Addresses))
	var group sync.WaitGroup
	for i, address := range a.Addresses {
		group.Go(func() { errs[i] = a.postToInstance(ctx, address, bodies) })
	}
	group.Wait()

	anyAccepted := slices.Contains(errs, nil)
	if anyAccepted && !m.isTest() {
		return nil
	}
	return errors.Join(errs...)
}

// postToInstance posts the request bodies to one Alertmanager instance, and stops at the first error.
func (a *Alertmanager) postToInstance(ctx context.Context, address string, bodies [][]byte) error {
	endpoint := strings.TrimSuffix(address, "/") + "/api/v2/alerts"
	for _, body := range bodies {
		if err := postJSON(ctx, a.Client, endpoint, body, a.Authorize); err != nil {
			return err
		}
	}
	return nil
}

// encodeAlertRequests converts the changes in m to request bodies of at most maxAlertsPerRequest alerts each.
func encodeAlertRequests(m *Message) ([][]byte, error) {
	var bodies [][]byte
	for changes := range slices.Chunk(m.Changes, maxAlertsPerRequest) {
		alerts := make([]alertmanagerAlert, len(changes))
		for i := range changes {
			alerts[i] = toAlertmanagerAlert(m.Cluster, &changes[i], time.Now())
		}
		body, err := encodeJSON(alerts)
		if err != nil {
			return nil, err
		}
		bodies = append(bodies, body)
	}
	return bodies, nil
}

func toAlertmanagerAlert(cluster string, c *Change, now time.Time) alertmanagerAlert {
	out := alertmanagerAlert{
		Labels: map[string]string{
			"alertname": alertNames[c.Kind],
			"cluster":   cluster,
			"job_name":  c.Job,
			"group":     cmp.Or(c.alertGroup, c.Group),
			"name":      c.Name,
			"start":     c.Start,
		},
		Annotations: map[string]string{
			"summary":         c.Title,
			"description":     strings.TrimSpace(c.Reason + "\n" + c.Output),
			"command":         c.Command,
			"job_description": c.Description,
		},
		StartsAt: c.Since,
		EndsAt:   now.Add(alertTTL).UTC().Format(time.RFC3339),
		Link:     c.Link,
	}

	if alertNames[c.Kind] == alertNames[saltpeter.AlertFailed] {
		out.EndsAt = now.Add(jobAlertTTL).UTC().Format(time.RFC3339)
	}
	if c.Known {
		out.Annotations["known"] = "true"
	}

	// End a resolved alert. A test alert stays open, because otherwise Alertmanager would not notify anyone of it.
	if c.Over && c.Kind != kindTest {
		out.EndsAt = c.Time
	}

	// Omit empty labels and annotations.
	for _, fields := range []map[string]string{out.Labels, out.Annotations} {
		maps.DeleteFunc(fields, func(_, text string) bool { return text == "" })
	}
	return out
}
