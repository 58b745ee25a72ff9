package client

import (
	"bufio"
	"context"
	"strings"
)

// A node streams data as server-sent events (SSE). Each event is a few "field: value" lines, followed by an empty line:
//
//	event: output
//	id: 4096
//	data: {"offset":0,"next_offset":4096,...}

// maxEventBytes limits the size of one server-sent event, and of each of its lines.
const maxEventBytes = 8 << 20

// sseEvent is one server-sent event. An event without data only reports the stream's position.
type sseEvent struct {
	kind, id string
	data     []byte
}

// streamEvents sends r, and calls handle for each server-sent event in the response. If handle returns an error,
// streamEvents returns that error with handlerFailed set to true.
func (c *Client) streamEvents(
	ctx context.Context, r request, handle func(sseEvent) error,
) (handlerFailed bool, err error) {
	resp, err := c.send(ctx, r)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close() //nolint:errcheck // the body was only read

	scanner := bufio.NewScanner(newIdleTimeoutReader(resp))
	scanner.Buffer(nil, maxEventBytes)
	var event sseEvent
	for scanner.Scan() {
		if line := scanner.Text(); line != "" {
			event.parseLine(line)
			if len(event.data) > maxEventBytes {
				return false, bufio.ErrTooLong
			}
			continue
		}

		// An empty line ends the event.
		if event.id != "" || len(event.data) > 0 {
			if err := handle(event); err != nil {
				return true, err
			}
		}
		event = sseEvent{}
	}
	return false, scanner.Err()
}

// parseLine stores the value of one "field: value" line in e. It ignores comments and unknown fields.
func (e *sseEvent) parseLine(text string) {
	field, value, _ := strings.Cut(text, ":")
	value = strings.TrimPrefix(value, " ")
	switch field {
	case "event":
		e.kind = value
	case "id":
		e.id = value
	case "data":
		e.data = append(e.data, value...)
	}
}
