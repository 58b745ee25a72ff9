package api

// Action is something that a person did.
type Action struct {
	Time   Time   `json:"time"`
	Kind   string `json:"kind"`
	Person string `json:"person"` // empty if that was not recorded; the node's name if its files changed
	// Verb and Subject make a sentence with Person: "mira" "paused" "backup".
	Verb    string `json:"verb"`
	Subject string `json:"subject"`
	More    int    `json:"more,omitempty"` // other subjects of the same request
	Note    string `json:"note,omitempty"` // the person's reason, or details
	Until   Time   `json:"until,omitempty"`
	Job     string `json:"job,omitempty"`
	Run     string `json:"run,omitempty"`
}

// The kinds of actions.
const (
	ActionStart       = "start"
	ActionKill        = "kill"
	ActionPause       = "pause"
	ActionMaintenance = "maintenance"
	ActionKnown       = "known"
	ActionToken       = "token"
	ActionConfig      = "config"
)

// ActionKinds gives the kinds of actions.
func ActionKinds() []string {
	return []string{ActionStart, ActionKill, ActionPause, ActionMaintenance, ActionKnown, ActionToken, ActionConfig}
}

// Activity is one page of what people did, newest first.
type Activity struct {
	Items      []Action `json:"items"`
	NextCursor string   `json:"next_cursor"` // continues with older actions; empty if there are none
	// EventsFrom is null if all events since the cluster began were read. Otherwise pauses, maintenance and known failures before this time may be
	// missing: the state forgets them a day after their end.
	EventsFrom Time `json:"events_from"`
	// Before is what NextCursor is made of: actions before this time are not listed.
	Before Time `json:"-"`
}
