package client

import (
	"bufio"
	"context"
	"net/http"
	"net/url"
	"strings"
)

// maxEventBytes limits the size of one server-sent event, and of each of its lines.
const maxEventBytes = 8 << 20

// sseEvent is one server-sent event. An event without data only reports the stream's position.
type sseEvent struct {
	kind, id string
	data     []byte
}

// streamEvents sends one request, and calls handle for each server-sent event in the response. If handle returns an
// error, the stream ends and stopped is true.
//
// Set follow for a stream that stays open for new events. This disables the fallback to stale reads.
func (c *Client) streamEvents(
	ctx context.Context, path string, query url.Values, follow bool, handle func(sseEvent) error,
) (stopped bool, err error) {
	resp, err := c.send(ctx, request{method: http.MethodGet, path: path, query: query, neverStale: follow})
	if err != nil {
		return false, err
	}
	defer resp.Body.Close() //nolint:errcheck // the body was only read
	scanner := bufio.NewScanner(newIdleTimeoutReader(resp))
	scanner.Buffer(nil, maxEventBytes)
	var e sseEvent
	for scanner.Scan() {
		if scanner.Text() != "" {
			e.parseLine(scanner.Text())
			if len(e.data) > maxEventBytes {
				return false, bufio.ErrTooLong
			}
			continue
		}
		if e.id != "" || len(e.data) > 0 {
			if err := handle(e); err != nil {
				return true, err
			}
		}
		e = sseEvent{}
	}
	return false, scanner.Err()
}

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
