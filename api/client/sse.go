package client

import (
	"bufio"
	"context"
	"net/http"
	"net/url"
	"strings"
)

// maxEvent limits one event of a stream, and each of its lines, in bytes.
const maxEvent = 8 << 20

// sent is one server-sent event. Without data it only says where the stream is.
type sent struct {
	kind, id string
	data     []byte
}

// stream hands the events of one answer, which follow says goes on, to each. enough says that an error of each ended it; else the answer ended.
func (c *Client) stream(ctx context.Context, path string, query url.Values, follow bool, each func(sent) error) (enough bool, err error) {
	resp, err := c.send(ctx, request{method: http.MethodGet, path: path, query: query, strong: follow})
	if err != nil {
		return false, err
	}
	defer resp.Body.Close() //nolint:errcheck // only read from
	lines := bufio.NewScanner(listen(resp))
	lines.Buffer(nil, maxEvent)
	var e sent
	for lines.Scan() {
		if lines.Text() != "" {
			e.line(lines.Text())
			if len(e.data) > maxEvent {
				return false, bufio.ErrTooLong
			}
			continue
		}
		if e.id != "" || len(e.data) > 0 {
			if err := each(e); err != nil {
				return true, err
			}
		}
		e = sent{}
	}
	return false, lines.Err()
}

func (e *sent) line(text string) {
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
