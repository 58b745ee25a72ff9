package ui

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// The result includes the weekday if the date differs in the other zone.
func TestFormatInZone(t *testing.T) {
	p := &page{zone: time.UTC}
	at := api.TimeOf(time.Date(2026, 12, 25, 4, 30, 0, 0, time.UTC))
	for zone, want := range map[string]string{
		"America/New_York": "Thu 23:30 EST", "Europe/Zurich": "05:30 CET", "UTC": "", "": "",
	} {
		if got := p.formatInZone(at, zone); got != want {
			t.Errorf("%s: %q, want %q", zone, got, want)
		}
	}
}
