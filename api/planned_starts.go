package api

import "github.com/syscollective/saltpeter/internal/model"

// StartStarted is the state of a [PlannedManualStart] whose run has been created.
const StartStarted = "started"

// PlannedManualStart is a manual start that a user requested for a later time. No run exists until that time.
type PlannedManualStart struct {
	// ID identifies the planned start. Its run will have the same ID.
	ID    string `json:"id"`
	Job   string `json:"job"`
	Group string `json:"group"`
	// State is "planned", "started", "skipped" or "canceled". Skipped and canceled starts are kept for 24 hours.
	State string `json:"state"`
	// At is when the job should start.
	At Time `json:"at"`
	// Planned is when the request was made, Actor is the user who made it, and Origin is where it came from.
	Planned Time   `json:"planned"`
	Actor   string `json:"actor"`
	Origin  string `json:"origin"`
	Note    string `json:"note"`
	// Subset limits the run to these machines. Empty means all of the job's machines.
	Subset []string `json:"subset,omitempty"`
	// Parameters holds the environment variables that the user set for the command.
	Parameters map[string]string `json:"parameters,omitempty"`
	// Parent is the run that the start repeats.
	Parent string `json:"parent,omitempty"`
	// Warnings describes anything that is expected to prevent the start, entirely or on some machines. An example is a
	// maintenance window.
	Warnings []string `json:"warnings,omitempty"`
	// JobRemoved is true if the job is no longer in the configuration.
	JobRemoved bool `json:"job_removed,omitempty"`
	// Ended and Text record when and why the start was skipped or canceled.
	Ended Time   `json:"ended,omitempty"`
	Text  string `json:"text,omitempty"`
	// Run is the run that the start has become.
	Run *Run `json:"run,omitempty"`
}

// IsPending reports whether the start has yet to happen: it has not been started, skipped or canceled.
func (p *PlannedManualStart) IsPending() bool { return p.State == model.StartPlanned }

// StartAccepted is the response to a request that plans a manual run for a later time. Repeating the request with the
// same idempotency key plans nothing new, and returns the current state of the same start.
type StartAccepted struct {
	PlannedStart PlannedManualStart `json:"planned_start"`
}
