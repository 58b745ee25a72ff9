package notify

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// minAlertDuration gives Alertmanager the time to notify about a problem that had already ended when it was reported.
const minAlertDuration = time.Minute

// Limits on asking Alertmanager for its alerts.
const (
	listTimeout  = 5 * time.Second
	maxListBytes = 64 << 20
)

// alertVariant holds the labels in which the alerts about one job differ. Alertmanager notifies only about new labels,
// so each message that adds a problem has a copy of the job's alert, which replaces the previous copy.
type alertVariant struct {
	news  uint64 // not 0 in a copy
	known bool
}

// alertsOf returns the alerts that a change updates, and those that it ends because others have taken their place. Once
// a job has been marked, its own alert stays known, and the copy has whatever is new.
func (a *Alertmanager) alertsOf(cluster string, c *Change, now time.Time) []alertmanagerAlert {
	if now.Sub(c.endedAtOnce) < minAlertDuration {
		return nil // a repeat brings the end
	}
	report := cmp.Or(c.report, &model.ProblemReport{})
	own := alertVariant{known: a.AddsKnownLabel && report.WasMarkedKnown}
	alerts := []alertmanagerAlert{toAlertmanagerAlert(cluster, c, own, now)}
	if report.LastAdditionID != 0 {
		alerts = append(alerts, toAlertmanagerAlert(cluster, c, alertVariant{news: report.LastAdditionID}, now))
	}
	if report.PastAdditionID != 0 && report.PastAdditionID != report.LastAdditionID {
		alert := toAlertmanagerAlert(cluster, c, alertVariant{news: report.PastAdditionID}, now)
		alert.EndsAt = now.Add(minAlertDuration).UTC().Format(time.RFC3339)
		alerts = append(alerts, alert)
	}

	ended := *c
	if !c.Resolved {
		ended.Resolved = true
		ended.Title = "Continued in another alert: " + c.Title
	}
	supersede := func(variant alertVariant) {
		alert := toAlertmanagerAlert(cluster, &ended, variant, now)
		alert.isSuperseded = true
		alerts = append(alerts, alert)
	}
	if own.known {
		supersede(alertVariant{})
	}
	if report.EndedAdditionID != 0 {
		supersede(alertVariant{news: report.EndedAdditionID})
	}
	return alerts
}

// omitNeedlessEnds leaves out the superseded alerts that the instance no longer has, because it would notify their
// whole group again. It keeps them all if the instance doesn't say.
func (a *Alertmanager) omitNeedlessEnds(
	ctx context.Context, endpoint string, alerts []alertmanagerAlert,
) []alertmanagerAlert {
	if !slices.ContainsFunc(alerts, func(alert alertmanagerAlert) bool { return alert.isSuperseded }) {
		return alerts
	}
	firing, ok := a.listAlerts(ctx, endpoint, "alertname="+alertNames[model.AlertFailed])
	if !ok {
		return alerts
	}

	mayFire := map[string]bool{}
	for _, alert := range slices.Concat(firing, alerts) {
		if !alert.isSuperseded {
			mayFire[fmt.Sprint(alert.Labels)] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(alerts), func(alert alertmanagerAlert) bool {
		return !mayFire[fmt.Sprint(alert.Labels)]
	})
}

// listAlerts returns an instance's alerts that match the filter. The POST that follows reports any lasting error.
func (a *Alertmanager) listAlerts(ctx context.Context, endpoint, filter string) (alerts []alertmanagerAlert, ok bool) {
	timeout := listTimeout
	if deadline, isLimited := ctx.Deadline(); isLimited {
		timeout = min(timeout, time.Until(deadline)/2) // leave time for that POST
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	query := url.Values{"filter": {filter}}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, endpoint+"?"+query.Encode(), nil)
	if err != nil || a.Authorize(req) != nil {
		return nil, false
	}
	resp, err := a.Client.Do(req)
	if err != nil {
		return nil, false
	}
	defer resp.Body.Close()
	err = json.NewDecoder(io.LimitReader(resp.Body, maxListBytes)).Decode(&alerts)
	return alerts, err == nil && resp.StatusCode == http.StatusOK
}
