package api

import "github.com/syscollective/saltpeter"

// StartStarted is the [PlannedManualStart.State] of a start that has become a run.
const StartStarted = "started"

// PlannedManualStart is a manual start that a user requested for a later time. No run exists until that time.
type PlannedManualStart struct {
	// ID is also the ID that the run gets.
	ID    string `json:"id"`
	Job   string `json:"job"`
	Group string `json:"group"`
	// State is "planned", "started", "skipped" or "canceled". The last two are kept for 24 hours.
	State string `json:"state"`
	// At is the requested time.
	At Time `json:"at"`
	// Planned is when the request was made, Actor is the user who made it, and Origin is where it came from.
	Planned Time   `json:"planned"`
	Actor   string `json:"actor"`
	Origin  string `json:"origin"`
	Note    string `json:"note"`
	// Subset and Parameters are as in [Run].
	Subset     []string          `json:"subset,omitempty"`
	Parameters map[string]string `json:"parameters,omitempty"`
	// Parent is the run that the start repeats.
	Parent string `json:"parent,omitempty"`
	// Warnings lists what is known to prevent the start, entirely or on some machines, such as maintenance.
	Warnings []string `json:"warnings,omitempty"`
	// Ended and Text record when and why the start was skipped or canceled.
	Ended Time   `json:"ended,omitempty"`
	Text  string `json:"text,omitempty"`
	// Run is the run that the start has become.
	Run *Run `json:"run,omitempty"`
}

// IsPending reports whether the start is still waiting for its time.
func (p *PlannedManualStart) IsPending() bool { return p.State == saltpeter.StartPlanned }

// StartAccepted is the response to a request that schedules a manual run for a later time. If the request is repeated
// with the same idempotency key, the response has the current state of the start that was already planned.
type StartAccepted struct {
	PlannedStart PlannedManualStart `json:"planned_start"`
}
