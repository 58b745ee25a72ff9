package pythonapi

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// maxTimelineEvents limits the events in one timeline response. The events of the newest runs are kept.
const maxTimelineEvents = 5000

// timelineRequest asks for the events between two times. It comes from version 3.1 of the old UI, the web UI of the
// Python Saltpeter. Each time is either in ISO format or relative, like "now-5m".
type timelineRequest struct {
	Start string `json:"start_date"`
	End   string `json:"end_date"`
	ID    any    `json:"id"` // repeated in the response
}

// timelineEvent is one event on the old UI's timeline.
type timelineEvent struct {
	Job  string `json:"cron"`
	Run  string `json:"job_instance"`
	Time string `json:"timestamp"`
	Code any    `json:"ret_code"` // exit code, or "" in a start event
	Type string `json:"msg_type"`
}

// sendTimeline sends the events of the requested period from the replicated history, in chronological order.
func (c *browserConn) sendTimeline(ctx context.Context, req *timelineRequest) error {
	// The default period is the last hour.
	from := c.parseTime(req.Start, -time.Hour)
	to := c.parseTime(req.End, 0)
	view, err := c.Node.Read(ctx, readLocal)
	if err != nil {
		return err
	}

	var events []timelineEvent
	err = c.pageReq.LimitRead(ctx, func(ctx context.Context) error {
		events = collectTimelineEvents(ctx, view, from, to)
		return nil
	})
	if err != nil {
		return err
	}
	slices.SortStableFunc(events, func(a, b timelineEvent) int { return strings.Compare(a.Time, b.Time) })
	return c.send(ctx, map[string]any{"timeline": map[string]any{"id": req.ID, "content": events}})
}

// collectTimelineEvents returns an event for each launch and each result of a machine between two times. The times are
// in Unix milliseconds, and both are inclusive.
func collectTimelineEvents(ctx context.Context, view summary.View, from, to int64) []timelineEvent {
	events := []timelineEvent{}
	inPeriod := func(millis int64) bool { return from <= millis && millis <= to }

	filter := model.RunFilter{
		// Include runs that ended shortly before the period, because a machine's result may arrive late.
		ActiveSinceMillis: from - time.Hour.Milliseconds(),
		// UntilMillis is exclusive. It must be positive, because 0 would match all runs.
		UntilMillis: max(to, 0) + 1,
	}
	// FindRuns visits the newest runs first.
	view.FindRuns(filter, func(r *model.Run, _ *model.Target) bool {
		const firstTarget = 0
		view.TargetsOf(r.Num, firstTarget, func(t model.Target) bool {
			if inPeriod(t.LaunchedMillis) {
				events = append(events, timelineEvent{
					Type: "machine_start", Job: r.Job, Run: r.ID, Time: formatTime(t.LaunchedMillis), Code: "",
				})
			}
			if t.State.Final() && inPeriod(t.EndedMillis) {
				events = append(events, timelineEvent{
					Type: "machine_result", Job: r.Job, Run: r.ID, Time: formatTime(t.EndedMillis), Code: t.Code,
				})
			}
			return len(events) < maxTimelineEvents
		})
		return len(events) < maxTimelineEvents && ctx.Err() == nil
	})
	return events
}

// parseTime parses a time from the old UI into Unix milliseconds. For invalid text, it returns now plus defaultOffset.
func (c *browserConn) parseTime(text string, defaultOffset time.Duration) int64 {
	now := c.Now()
	if ago, ok := strings.CutPrefix(text, "now"); ok {
		d, err := units.ParseDuration(strings.TrimPrefix(ago, "-"))
		if err != nil {
			d = 0 // a plain "now", or an invalid duration
		}
		return now.Add(-d).UnixMilli()
	}

	for _, layout := range []string{time.RFC3339Nano, "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly} {
		if at, err := time.Parse(layout, text); err == nil {
			return at.UnixMilli()
		}
	}
	return now.Add(defaultOffset).UnixMilli()
}
