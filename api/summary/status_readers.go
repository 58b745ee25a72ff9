package summary

import (
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// feedReaderStatuses reports how far the cluster's events have been delivered to each destination, such as an
// Elasticsearch server. These destinations are called feed readers.
func (s *Summarizer) feedReaderStatuses() []api.Reader {
	out := []api.Reader{}
	_, feedEnd := s.service.Node.Events().Bounds()
	for _, r := range s.View.FeedReaders() {
		// Skip notification channels and heartbeats, because their event backlog means nothing to users.
		// [Summarizer.Notifications] reports their status.
		if model.IsChannelReader(r.Name) || r.Name == model.ReaderHeartbeat {
			continue
		}

		reader := api.Reader{
			Name:         r.Name,
			Next:         r.Next,
			LastProgress: api.Time(r.AdvancedMillis),
			Refused:      r.Refused,
			Refusal:      r.Refusal,
			Dropped:      r.Dropped,
			Problem:      r.StallReason,
			Since:        api.Time(r.StalledMillis),
		}
		if r.Next < feedEnd {
			reader.Behind = feedEnd - r.Next
			reader.Oldest = s.oldestUndeliveredEventTime(&r)
		}
		out = append(out, reader)
	}
	return out
}

// oldestUndeliveredEventTime returns the time of the next event that r will receive, or 0 if it can't be read.
func (s *Summarizer) oldestUndeliveredEventTime(r *model.FeedReader) (oldest api.Time) {
	err := s.service.Node.Events().Events(r.Next, func(e model.Event) bool {
		oldest = api.Time(e.Millis)
		return false
	})
	if err != nil {
		s.service.Log.Debug("failed to read the oldest undelivered event", "reader", r.Name, "err", err)
	}
	return oldest
}
