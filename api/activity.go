package api

// Action is an entry in the activity log: one thing that a user did.
type Action struct {
	Time Time `json:"time"`
	// Kind is one of the values in [ActionKinds].
	Kind string `json:"kind"`
	// Person is the user's name, or empty if it was not recorded. If a node activated its changed configuration files
	// automatically, Person is the node's name.
	Person string `json:"person"`
	// Verb and Subject form a sentence together with Person, such as "mira" "paused" "backup".
	Verb    string `json:"verb"`
	Subject string `json:"subject"`
	// CommandScope is set if Subject is a one-off command. It says where and as whom the command ran.
	CommandScope string `json:"command_scope,omitempty"`
	// More is the number of subjects besides Subject that the same request affected.
	More int `json:"more,omitempty"`
	// Note is the user's reason, or details about the action.
	Note string `json:"note,omitempty"`
	// Until is when the maintenance window or pause ends, or the token expires. It is omitted if there is no such time.
	Until Time   `json:"until,omitempty"`
	Job   string `json:"job,omitempty"`
	Run   string `json:"run,omitempty"`
}

// These are the values of [Action.Kind].
const (
	ActionStart       = "start"
	ActionKill        = "kill"
	ActionPause       = "pause"
	ActionMaintenance = "maintenance"
	ActionKnown       = "known"
	ActionToken       = "token"
	ActionConfig      = "config"
)

// ActionKinds returns all values of [Action.Kind].
func ActionKinds() []string {
	return []string{ActionStart, ActionKill, ActionPause, ActionMaintenance, ActionKnown, ActionToken, ActionConfig}
}

// Activity is one page of the log of user actions, newest first.
type Activity struct {
	Items []Action `json:"items"`
	// NextCursor requests the next page, with older actions. It is empty on the last page.
	NextCursor string `json:"next_cursor"`
	// EventsFrom is how far back the cluster's events were read. Earlier pauses, maintenance windows and known failures
	// may be missing from the log, because the replicated state drops them a day after they end. It is null if all
	// events since the cluster was created were read.
	EventsFrom Time `json:"events_from"`
	// Notes reports unknown names in the filters.
	Notes *FilterNotes `json:"notes,omitempty"`
	// Before is the value that the server encodes in NextCursor. This page omits actions before this time.
	Before Time `json:"-"`
}
