package api

// Event is the JSON form of an event in the change feed. Fields that don't apply to its type are omitted.
type Event struct {
	// ID consists of the cluster's epoch, which changes when a backup is restored, and the event's number in that
	// epoch. Send it as Last-Event-ID to resume the stream.
	ID      string `json:"id"`
	Type    string `json:"type"`
	Time    Time   `json:"time"`
	Job     string `json:"job,omitempty"`
	Group   string `json:"group,omitempty"`
	Run     string `json:"run,omitempty"`
	Machine string `json:"machine,omitempty"`
	State   string `json:"state,omitempty"` // state of the machine or the run
	Code    *int   `json:"code,omitempty"`  // exit code, in machine-result events
	// OK and Counted are set in run-finished events. Counted is the number of machines that count toward the run's
	// result, and OK is how many of them succeeded.
	OK      *int   `json:"ok,omitempty"`
	Counted *int   `json:"counted,omitempty"`
	Actor   string `json:"actor,omitempty"`
	// Again reports whether this is a confirmed result that replaces an assumed one.
	Again bool   `json:"again,omitempty"`
	Text  string `json:"text,omitempty"`
	// Retry is the time at which the run will be retried. It is set only in run-finished events. If there is a retry,
	// its result is the final one.
	Retry Time `json:"retry,omitempty"`
	// Planned is the time for which a start was planned, in start-planned and start-dropped events. Run is then the ID
	// that the start's run will have, or would have had.
	Planned Time `json:"planned,omitempty"`
	// Request is the ID of the API request that caused the event.
	Request string `json:"request_id,omitempty"`
}

// EventGap is sent in place of events that are no longer stored.
type EventGap struct {
	Since string `json:"since"` // the event ID that the client sent
	Next  string `json:"next"`  // the event ID after which the stream resumes
}
