package health

import (
	"cmp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// Each check that fails is an alert about the cluster, and so are a few warnings. Findings with the same cause share
// an alert, which its kind and name identify.

// raise adds an alert to the newest finding. The text may be empty if another finding describes the same alert.
func (f *Findings) raise(kind model.AlertKind, name, text string) {
	(*f)[len(*f)-1].Alert = &model.Alert{Kind: kind, Name: name, Text: text}
}

func (f *Findings) hasAlert(kind model.AlertKind) bool {
	return slices.ContainsFunc(*f, func(c api.Check) bool { return c.Alert != nil && c.Alert.Kind == kind })
}

// listIntroductions begins the text of the alerts whose findings each contribute a node to a list.
var listIntroductions = map[model.AlertKind]string{
	model.AlertConfig: "The configuration files have errors, so changes to them are not active. " +
		"Affected nodes: ",
	model.AlertCertificate: "The API certificate needs renewing on ",
}

// AlertsOf returns one alert for each cause among the findings.
func AlertsOf(checks []api.Check) (alerts []model.Alert) {
	for i := range checks {
		alert, ok := alertOf(&checks[i])
		if !ok {
			continue
		}
		k := slices.IndexFunc(alerts, func(a model.Alert) bool {
			return a.Kind == alert.Kind && a.Name == alert.Name
		})
		alert.Sources = append([]string{"check=" + checks[i].Check, "node=" + checks[i].Node}, alert.Sources...)
		if k >= 0 {
			alerts[k].Sources = append(alerts[k].Sources, alert.Sources...)
		}
		introduction, isList := listIntroductions[alert.Kind]
		switch {
		case k < 0:
			alert.Text = introduction + alert.Text
			alerts = append(alerts, alert)
		case isList:
			alerts[k].Text += ", " + alert.Text
		default:
			alerts[k].Text = strings.Trim(alerts[k].Text+"; "+alert.Text, "; ")
		}
	}
	return alerts
}

// alertOf returns the alert of a finding. A failed check has one even if it names none.
func alertOf(c *api.Check) (alert model.Alert, ok bool) {
	if c.Alert != nil {
		return *c.Alert, true
	}
	name := "the check \"" + c.Check + "\" of " + cmp.Or(c.Node, "the cluster")
	text := "The cluster is unhealthy: " + c.Line()
	return model.Alert{Kind: model.AlertHealth, Name: name, Text: text}, c.Level == api.LevelFail
}

// faultyNodeLabel begins the sources that name the nodes because of which the cluster can't lose another.
const faultyNodeLabel = "faulty="

// CausesOf returns the problems that must each have lasted before an alert is raised: the alert itself, and the fault
// of each node behind it. So the short outages of different nodes don't add up. Kind and Name identify each cause.
func CausesOf(alert model.Alert) []model.Alert {
	causes := []model.Alert{alert}
	for _, source := range alert.Sources {
		if strings.HasPrefix(source, faultyNodeLabel) {
			causes = append(causes, model.Alert{Kind: alert.Kind, Name: source})
		}
	}
	return causes
}

var kindsThatNodesReport = []model.AlertKind{
	model.AlertDisk, model.AlertState, model.AlertHealth, model.AlertConfig, model.AlertCertificate,
}

// IsConcealed reports whether a worse problem among the detected ones keeps the cause of an open alert from being
// checked. A node that doesn't answer says nothing about its disk, for example, and that is no recovery.
func IsConcealed(open model.Alert, detected []model.Alert) bool {
	if !slices.Contains(kindsThatNodesReport, open.Kind) {
		return false
	}
	// An alert from before fsm.Rules8 may have any source.
	hasSource := func(label string) bool { return len(open.Sources) == 0 || slices.Contains(open.Sources, label) }
	return slices.ContainsFunc(detected, func(worse model.Alert) bool {
		return (worse.Kind == model.AlertNode && hasSource("node="+worse.Name)) ||
			(worse.Kind == model.AlertSalt && hasSource("check=salt"))
	})
}
