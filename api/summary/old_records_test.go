package summary

import (
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestMaintenanceWindowOfEvent(t *testing.T) {
	want := model.Window{Scope: model.ScopeJob, Name: "backup", Pause: true, Actor: "mira", Reason: "disk (b)"}
	for name, e := range map[string]model.Event{
		"old record": {Actor: "mira", Text: `pause of job "backup" by mira (disk (b))`},
		"new record": {Actor: "mira", Text: "any wording", Window: &want},
	} {
		e.Type = model.EventWindowSet
		if got, ok := maintenanceWindowOfEvent(&e); !ok || got != want {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}

func TestRunEndReason(t *testing.T) {
	for want, r := range map[string]model.Run{
		"too-late": {Text: "its turn did not come within 1m (start_within)"},
		"canceled": {Text: "maintenance (start_within)", EndReason: model.ReasonCanceled},
		"":         {Text: "no machine matched"},
	} {
		if got := RunOf(&r).EndReason; got != want {
			t.Errorf("%q: got %q, want %q", r.Text, got, want)
		}
	}
}
