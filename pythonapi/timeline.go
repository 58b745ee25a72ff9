package pythonapi

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/units"
)

// maxTimeline is how many events an answer holds: the newest.
const maxTimeline = 5000

// span is what version 3.1 of the old UI asks for: ISO times, or now-5m.
type span struct {
	Start string `json:"start_date"`
	End   string `json:"end_date"`
	ID    any    `json:"id"`
}

// moment is one event on the old UI's time line.
type moment struct {
	Job  string `json:"cron"`
	Run  string `json:"job_instance"`
	Time string `json:"timestamp"`
	Code any    `json:"ret_code"`
	Type string `json:"msg_type"`
}

// sendTimeline answers from the replicated history, in order of time.
func (c *connection) sendTimeline(ctx context.Context, of *span) error {
	from, to := c.when(of.Start, -time.Hour), c.when(of.End, 0)
	v, err := c.Node.Read(ctx, true)
	if err != nil {
		return err
	}
	moments := []moment{}
	v.FindRuns(saltpeter.RunFilter{UntilMillis: max(to, 0) + 1}, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		if r.EndedMillis != 0 && r.EndedMillis < from && r.ClaimedMillis < from-time.Hour.Milliseconds() {
			return false
		}
		v.TargetsOf(r.Num, 0, func(t saltpeter.Target) bool {
			if at := t.LaunchedMillis; at >= from && at <= to {
				moments = append(moments, moment{r.Job, r.ID, instant(at), "", "machine_start"})
			}
			if at := t.EndedMillis; t.State.Final() && at >= from && at <= to {
				moments = append(moments, moment{r.Job, r.ID, instant(at), t.Code, "machine_result"})
			}
			return len(moments) < maxTimeline
		})
		return len(moments) < maxTimeline && ctx.Err() == nil
	})
	slices.SortStableFunc(moments, func(a, b moment) int { return strings.Compare(a.Time, b.Time) })
	return c.send(ctx, map[string]any{"timeline": map[string]any{"id": of.ID, "content": moments}})
}

// when reads a time as the old UI writes it; otherwise is taken from now.
func (c *connection) when(text string, otherwise time.Duration) int64 {
	now := c.Now()
	if ago, ok := strings.CutPrefix(text, "now"); ok {
		d, err := units.ParseDuration(strings.TrimPrefix(ago, "-"))
		if err != nil {
			d = 0
		}
		return now.Add(-d).UnixMilli()
	}
	for _, layout := range []string{time.RFC3339Nano, "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly} {
		if at, err := time.Parse(layout, text); err == nil {
			return at.UnixMilli()
		}
	}
	return now.Add(otherwise).UnixMilli()
}
