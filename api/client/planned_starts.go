package client

import (
	"context"
	"net/url"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// PlanStart schedules a manual run of a job for a later time. Use [Client.Kill] to cancel it.
//
// Repeating a request with the same idempotency key (s.Key) returns the existing planned start instead of a new one.
func (c *Client) PlanStart(ctx context.Context, s Start, at time.Time) (Answer[api.StartAccepted], error) {
	startTime := api.TimeOf(at)
	if startTime == 0 {
		// The Unix time 0 would be sent as null, which starts the job now. Send one millisecond earlier instead.
		startTime = -1
	}
	return doJSONRequest[api.StartAccepted](ctx, c, newStartRequest(s, &startTime))
}

// PlannedStarts lists the manual runs that are scheduled for a later time, earliest first. The query may contain the
// filters "job" and "group".
func (c *Client) PlannedStarts(ctx context.Context, query url.Values) (List[api.PlannedManualStart], error) {
	return listAll[api.PlannedManualStart](ctx, c, "planned-starts", query, noLimit)
}

// PlannedStart returns the planned start with the given ID, even if it was skipped or canceled or has become a run.
func (c *Client) PlannedStart(ctx context.Context, id string) (Answer[api.PlannedManualStart], error) {
	return getJSON[api.PlannedManualStart](ctx, c, "planned-starts/"+pathEscape(id))
}
