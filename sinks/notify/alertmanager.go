package notify

import (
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

// alertLife is for how long an Alertmanager keeps an alert that nobody repeats: longer than any change of leader takes. So long it is also told
// again that an alert is over: a member that was away may have missed it.
const alertLife = time.Hour

// alertsAtOnce is how many alerts are in a request.
const alertsAtOnce = 1000

// Alertmanager sends changes as alerts by version 2 of its API. All fields are required.
type Alertmanager struct {
	Addresses []string // of one cluster: each is told
	Client    *http.Client
	Authorize func(*http.Request) error
}

// alert is one as the API has it.
type alert struct {
	Labels      map[string]string `json:"labels"`
	Annotations map[string]string `json:"annotations"`
	StartsAt    string            `json:"startsAt,omitempty"`
	EndsAt      string            `json:"endsAt"`
	Link        string            `json:"generatorURL,omitempty"`
}

// names of alerts. All that is wrong with a job is one alert: it changes, and ends with the job's next success.
var names = map[saltpeter.AlertKind]string{
	saltpeter.AlertFailed: "SaltpeterJobFailed", saltpeter.AlertMissed: "SaltpeterJobFailed", saltpeter.AlertLate: "SaltpeterJobFailed",
	saltpeter.AlertQuorum: "SaltpeterCannotLoseANode", saltpeter.AlertSalt: "SaltpeterNoSaltMaster", saltpeter.AlertConfig: "SaltpeterConfigInvalid",
	saltpeter.AlertMaintenance: "SaltpeterMaintenanceForgotten", saltpeter.AlertCertificate: "SaltpeterCertificate", kindTest: "SaltpeterTest",
	kindRefused: "SaltpeterAlertRefused", saltpeter.AlertHistory: "SaltpeterHistoryDeleted",
}

// Send implements Sender: all members are told, each by itself. It is enough that one of them takes the alerts, since they are repeated; who tests a
// channel hears of each that does not.
func (a *Alertmanager) Send(ctx context.Context, m *Message) error {
	var bodies [][]byte
	for changes := range slices.Chunk(m.Changes, alertsAtOnce) {
		alerts := make([]alert, len(changes))
		for i := range changes {
			alerts[i] = alertOf(m.Cluster, &changes[i], time.Now())
		}
		body, err := encode(alerts)
		if err != nil {
			return err
		}
		bodies = append(bodies, body)
	}
	errs := make([]error, len(a.Addresses))
	var group sync.WaitGroup
	for i, address := range a.Addresses {
		group.Go(func() {
			for _, body := range bodies {
				if errs[i] = post(ctx, a.Client, strings.TrimSuffix(address, "/")+"/api/v2/alerts", body, a.Authorize); errs[i] != nil {
					return
				}
			}
		})
	}
	group.Wait()
	if m.test() || !slices.Contains(errs, nil) {
		return errors.Join(errs...)
	}
	return nil
}

func alertOf(cluster string, c *Change, now time.Time) alert {
	out := alert{
		Labels:      map[string]string{"alertname": names[c.Kind], "cluster": cluster, "job_name": c.Job, "group": c.Group, "name": c.Name},
		Annotations: map[string]string{"summary": c.Title, "description": strings.TrimSpace(c.Reason + "\n" + c.Output), "command": c.Command},
		StartsAt:    c.Since, EndsAt: now.Add(alertLife).UTC().Format(time.RFC3339), Link: c.Link,
	}
	if c.Over && c.Kind != kindTest { // a test that is over nobody would be told of
		out.EndsAt = c.Time
	}
	for _, texts := range []map[string]string{out.Labels, out.Annotations} {
		maps.DeleteFunc(texts, func(_, text string) bool { return text == "" })
	}
	return out
}
