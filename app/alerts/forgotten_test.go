package alerts

import (
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestPauseIsReportedOnceItsTokenHasEndedOrAResumeHasLeftIt(t *testing.T) {
	store := apptest.NewStore(t, nil)
	store.Activate(apptest.NewJob("kept"), apptest.NewJob("left"), apptest.NewJob("orphan"))
	now := time.Now()
	applyAs := func(token string, command fsm.Command) {
		envelope := fsm.Envelope{Millis: now.UnixMilli(), Actor: token, KeyPrefix: "token " + token + " "}
		if refusal, isRefused := store.ApplyWithEnvelope(envelope, command).(*fsm.Refusal); isRefused {
			t.Fatalf("%T: %+v", command, refusal)
		}
	}
	for i, job := range []string{"kept", "left", "orphan"} {
		token := model.Token{Name: job, Role: model.RoleOperator, Hash: model.Digest{1, byte(i)}}
		applyAs("admin", &fsm.PutToken{Token: token})
		applyAs(job, &fsm.SetWindow{Window: model.Window{Scope: model.ScopeJob, Name: job, Pause: true}})
	}
	assertAlerts := func(after time.Duration, want ...string) {
		t.Helper()
		var got []string
		for _, alert := range forgottenMaintenanceAlerts(store.View(), now.Add(after)) {
			got = append(got, alert.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("alerts after %s = %q, want %q", after, got, want)
		}
	}
	assertAlerts(25 * time.Hour)

	applyAs("admin", &fsm.LiftWindow{Scope: model.ScopeJob, Name: "left", Pause: true})
	applyAs("admin", &fsm.RevokeToken{Hash: model.Digest{1, 2}})
	assertAlerts(23 * time.Hour)
	assertAlerts(25*time.Hour, "pause of job left", "pause of job orphan")

	applyAs("left", &fsm.SetWindow{Window: model.Window{Scope: model.ScopeJob, Name: "left", Pause: true}})
	assertAlerts(25*time.Hour, "pause of job orphan")
}
