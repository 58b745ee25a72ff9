package api

// Event is the JSON form of an event in the change feed, the cluster's ordered stream of events. Fields that don't
// apply to the event's type are omitted.
type Event struct {
	// ID consists of the cluster's epoch and the event's number in that epoch. A new epoch begins when a backup is
	// restored. To resume the stream after this event, send ID in the Last-Event-ID header.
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
	// IsCorrection is true if the event corrects an earlier result, which the cluster had only assumed because the
	// machine was silent.
	IsCorrection bool   `json:"again,omitempty"`
	Text         string `json:"text,omitempty"`
	// IsAlertUpdate is true in an alert-raised event that is an update, a summary or a reminder of an open alert.
	IsAlertUpdate bool `json:"update,omitempty"`
	// Retry is set in a run-finished event if the run will be retried. It is the time of the retry, which then decides
	// the final result.
	Retry Time `json:"retry,omitempty"`
	// Planned is set in start-planned and start-dropped events. It is the time at which a user wanted the job to start.
	// Run is then the ID that is reserved for the start's run.
	Planned Time `json:"planned,omitempty"`
	// Request is the ID of the API request that caused the event.
	Request string `json:"request_id,omitempty"`
}

// EventGap tells a client of the event stream that some of the events it asked for are no longer stored.
type EventGap struct {
	Since string `json:"since"` // the event ID that the client sent
	Next  string `json:"next"`  // the event ID after which the stream resumes
}
