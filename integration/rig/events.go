package rig

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// event is an event of the change feed, reduced to the fields that the tests need.
type event struct {
	Type    string    `json:"type"`
	Time    time.Time `json:"time"`
	Job     string    `json:"job"`
	Run     string    `json:"run"`
	Machine string    `json:"machine"`
	Actor   string    `json:"actor"`
	Text    string    `json:"text"`
}

// parseEvents returns the events of the given types in a stream of server-sent events.
func parseEvents(body []byte, types ...string) ([]event, error) {
	var events []event
	for text := range strings.Lines(string(body)) {
		data, ok := strings.CutPrefix(text, "data: ")
		if !ok {
			continue
		}
		var e event
		if err := json.Unmarshal([]byte(data), &e); err != nil {
			return nil, fmt.Errorf("read event %q: %w", data, err)
		}
		if slices.Contains(types, e.Type) {
			events = append(events, e)
		}
	}
	return events, nil
}

// collectRunEvents reads the events that show when runs began, when their results arrived, and what they blocked.
func (c *Cluster) collectRunEvents(ctx context.Context, e *Evidence) error {
	const path = "/events?since=0&follow=false&topics=runs,machines,skips"
	body, err := c.requestAnyNode(ctx, http.MethodGet, path, nil, nil)
	if err != nil {
		return fmt.Errorf("read events: %w", err)
	}
	e.events, err = parseEvents(body, "run-claimed", "machine-started", "machine-result", "run-finished", "overlap")
	return err
}
