package notify

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/sinks"
)

func TestAlertmanagerGetsNewLabelsOnlyForNews(t *testing.T) {
	synctest.Test(t, testAlertmanagerGetsNewLabelsOnlyForNews)
}

func testAlertmanagerGetsNewLabelsOnlyForNews(t *testing.T) {
	type report = model.ProblemReport
	known := model.JobProblem{Known: true}
	steps := []struct {
		name             string
		report           report
		plain, withLabel string // each alert's labels "news" and "known", after + if it fires and - if it ends
	}{
		{"first message", report{}, "+", "+"},
		{"news", report{LastAdditionID: 5}, "+ +5", "+ +5"},
		{"mark", report{EndedAdditionID: 5, WasMarkedKnown: true, Problem: known}, "+ -5", "+true - -5"},
		{"further news", report{LastAdditionID: 8, EndedAdditionID: 5, WasMarkedKnown: true}, "+ +8", "+true +8"},
		{"repeat", report{LastAdditionID: 8, EndedAdditionID: 5, WasMarkedKnown: true}, "+ +8", "+true +8"},
		{"recovery", report{EndedAdditionID: 8, WasMarkedKnown: true}, "- -8", "-true -8"},
		{"next alert", report{}, "+", "+"},
		{"next mark", report{WasMarkedKnown: true, Problem: known}, "+", "+true -"},
	}
	var received []alertmanagerAlert
	firing := map[string]alertmanagerAlert{}
	server := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			_ = json.NewEncoder(w).Encode(slices.Collect(maps.Values(firing)))
			return
		}
		received = nil
		if err := json.NewDecoder(r.Body).Decode(&received); err != nil {
			t.Error(err)
		}
	}))
	client := server.Client()

	for _, hasLabel := range []bool{false, true} {
		sender := &Alertmanager{
			Addresses: []string{server.URL}, Client: client, AddsKnownLabel: hasLabel,
			Authorize: func(*http.Request) error { return nil },
		}
		for _, step := range steps {
			event := alertEvent(1, model.AlertFailed, step.name == "recovery")
			event.Report = &step.report

			err := sender.Send(t.Context(), newTestComposer("").compose([]sinks.Record{event}))

			var got []string
			for _, alert := range received {
				sign := "-"
				delete(firing, fmt.Sprint(alert.Labels))
				if end, _ := time.Parse(time.RFC3339, alert.EndsAt); time.Until(end) > 0 {
					sign = "+"
					firing[fmt.Sprint(alert.Labels)] = alert
				}
				got = append(got, sign+alert.Labels["news"]+alert.Labels["known"])
			}
			want := map[bool]string{false: step.plain, true: step.withLabel}[hasLabel]
			if err != nil || strings.Join(got, " ") != want {
				t.Errorf("%s with known_label %t: alerts %q and error %v, want %q", step.name, hasLabel, got, err, want)
			}
		}
	}
}

func TestAlertThatEndsAtOnceFiresLongEnoughToPage(t *testing.T) {
	event := alertEvent(1, model.AlertFailed, true)
	event.SinceMillis = event.Millis
	event.Report = &model.ProblemReport{}
	change := newTestComposer("").changeFromEvent(&event, false)
	endsAfter := func(d time.Duration) int {
		return len(new(Alertmanager).alertsOf("", &change, time.UnixMilli(event.Millis).Add(d)))
	}

	if early, late := endsAfter(59*time.Second), endsAfter(time.Minute); early != 0 || late != 1 {
		t.Errorf("%d ends are sent within a minute and %d after it, want 0 and 1", early, late)
	}
}

func TestNewsThatHasEndedFiresForAMinute(t *testing.T) {
	event := alertEvent(1, model.AlertFailed, false)
	event.Report = &model.ProblemReport{PastAdditionID: 5}
	change := newTestComposer("").changeFromEvent(&event, false)

	alerts := new(Alertmanager).alertsOf("", &change, time.Date(2027, 1, 1, 3, 0, 0, 0, time.UTC))

	if len(alerts) != 2 || alerts[1].Labels["news"] != "5" || alerts[1].EndsAt != "2027-01-01T03:01:00Z" {
		t.Errorf("alerts = %+v, want the job's own and a copy that ends after a minute", alerts)
	}
}
