package delivery

import (
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/sinks"
	"github.com/syscollective/saltpeter/sinks/notify"
)

// heartbeatURLDestination is an event destination. It sends an HTTP request to a job's heartbeat_url after each
// successful run.
type heartbeatURLDestination struct{}

func (heartbeatURLDestination) minInterval() time.Duration { return time.Second }

func (heartbeatURLDestination) open(w *EventForwarder) (sinks.Destination, error) {
	client, err := newHTTPClient(&model.SearchAccess{}) // the default TLS settings
	// The reader's cursor remembers which URLs were failing under the previous leader.
	cursor := feedCursorStore{state: w.State}.Mark(model.ReaderHeartbeat)
	return &notify.Heartbeats{
		Client:  client,
		Failing: model.ParseJobProblems(cursor.Problem),
		Address: w.heartbeatURL,
		OK:      w.isRunSuccessful,
	}, err
}

// heartbeatURL returns the job's heartbeat_url, or "" if it has none.
func (w *EventForwarder) heartbeatURL(job string) string {
	if status, ok := w.State.View().Job(job); ok {
		return status.Job.HeartbeatURL
	}
	return ""
}

// isRunSuccessful reports whether a late result has made a run count as a success for its job. If the run was retried,
// the last attempt decides.
func (w *EventForwarder) isRunSuccessful(runID string) bool {
	view := w.State.View()
	if view.RulesActive(fsm.CodeRules6) {
		return false // each success has an event of its own
	}
	run, found := view.RunByID(runID)
	for found && run.Attempt != nil && run.Attempt.Next != "" {
		run, found = view.RunByID(run.Attempt.Next)
	}
	if !found {
		return false
	}

	// Followed means that the run was good enough to start the jobs that depend on this one.
	if run.Followed {
		return true
	}
	// Clusters that haven't activated Rules3 set Followed only if there are such jobs.
	return !view.RulesActive(fsm.CodeRules3) && run.State == model.RunOK
}
