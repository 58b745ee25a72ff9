package delivery

import (
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/sinks"
	"github.com/syscollective/saltpeter/sinks/notify"
)

// heartbeatURLDestination is an event destination. It sends an HTTP request to a job's heartbeat_url after each
// successful run.
type heartbeatURLDestination struct{}

func (heartbeatURLDestination) minInterval() time.Duration { return time.Second }

func (heartbeatURLDestination) open(w *EventForwarder) (sinks.Destination, error) {
	client, err := newHTTPClient(&model.DestinationAuth{}) // the default TLS settings
	// The reader's cursor remembers which URLs were failing under the previous leader.
	cursor := feedCursorStore{state: w.State}.Load(model.ReaderHeartbeat)
	return &notify.Heartbeats{
		Client:  client,
		Failing: model.ParseStallReasons(cursor.StallReason),
		Address: w.heartbeatURL,
	}, err
}

// heartbeatURL returns the job's heartbeat_url, or "" if it has none.
func (w *EventForwarder) heartbeatURL(job string) string {
	if status, ok := w.State.View().Job(job); ok {
		return status.Job.HeartbeatURL
	}
	return ""
}
