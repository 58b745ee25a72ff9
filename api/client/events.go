package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/syscollective/saltpeter/api"
)

// EventOptions selects the events that Client.Events delivers.
type EventOptions struct {
	// AfterID is the ID of the event after which delivery starts. Use "0" to start at the oldest event, or "" to get
	// only new events.
	AfterID string
	// Topics selects the topics to deliver, or all if it is empty. Each element may be a comma-separated list.
	Topics []string
	// Follow keeps waiting for new events until the context ends.
	Follow bool
	// OnRetry is an optional callback for when no node responds. It is called with the error before each retry.
	OnRetry func(error)
}

// StreamEvent is one item of the event stream. It is either an event, or a gap that stands for events that are no
// longer stored.
type StreamEvent struct {
	Event api.Event
	Gap   *api.EventGap   // if not nil, Event is unset
	Raw   json.RawMessage // the JSON as received
}

// Events calls handle for each of the cluster's events, in order, and stops if handle returns an error. If the stream
// breaks, it resumes after the last event, on another node if there is one.
func (c *Client) Events(ctx context.Context, opts EventOptions, handle func(StreamEvent) error) error {
	retry := retryOptions{follow: opts.Follow, onError: opts.OnRetry}
	return c.retryStream(ctx, retry, func() (streamAttemptResult, error) {
		previous := opts.AfterID
		done, err := c.readEvents(ctx, &opts, handle)
		return streamAttemptResult{progressed: opts.AfterID != previous, done: done}, err
	})
}

// readEvents reads events from a single response. It advances opts.Since, so that the next call can resume there.
func (c *Client) readEvents(
	ctx context.Context, opts *EventOptions, handle func(StreamEvent) error,
) (done bool, err error) {
	query := url.Values{}
	if len(opts.Topics) > 0 {
		query.Set("topics", strings.Join(opts.Topics, ","))
	}
	if !opts.Follow {
		query.Set("follow", "false")
	}
	if opts.AfterID != "" {
		query.Set("since", opts.AfterID)
	}

	// A node without a leader gets no new events, so a request that waits for them must not fall back to a stale read.
	r := request{method: http.MethodGet, path: "events", query: query, neverStale: opts.Follow}
	handlerFailed, err := c.streamEvents(ctx, r, func(e sseEvent) error { return opts.handleEvent(e, handle) })
	switch {
	case handlerFailed:
		return true, err
	case err != nil:
		return false, err
	case opts.Follow:
		// The stream should have stayed open, but a node ends its streams when it shuts down.
		return false, errStreamBroken
	default:
		return true, nil
	}
}

// handleEvent decodes an event and passes it to the handle callback. It then advances opts.Since past the event.
func (opts *EventOptions) handleEvent(raw sseEvent, handle func(StreamEvent) error) error {
	// An event without data only reports the stream's position.
	if len(raw.data) == 0 {
		opts.AfterID = raw.id
		return nil
	}

	e := StreamEvent{Raw: raw.data}
	var dest any = &e.Event
	if raw.kind == "gap" {
		e.Gap = new(api.EventGap)
		dest = e.Gap
	}
	if err := json.Unmarshal(e.Raw, dest); err != nil {
		return fmt.Errorf("read event %q: %w", raw.id, err)
	}
	if err := handle(e); err != nil {
		return err
	}

	// Remember where to resume. A gap that has no ID carries the position in its data.
	switch {
	case raw.id != "":
		opts.AfterID = raw.id
	case e.Gap != nil:
		opts.AfterID = e.Gap.Next
	}
	return nil
}
