package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// FailingChannels returns an alert for each notification channel to which delivery has failed for a minute.
func FailingChannels(readers []model.FeedReader, now time.Time) (alerts []model.Alert) {
	for i := range readers {
		r := &readers[i]
		if !model.IsChannelReader(r.Name) || r.StallReason == "" ||
			now.Sub(time.UnixMilli(r.StalledMillis)) < time.Minute {
			continue
		}

		// A channel has a second reader for output.
		name := model.ChannelOfReader(r.Name)
		if !slices.ContainsFunc(alerts, func(a model.Alert) bool { return a.Name == name }) {
			text := fmt.Sprintf("Delivery to channel %s fails: %s", name, r.StallReason)
			alerts = append(alerts, model.Alert{Kind: model.AlertChannel, Name: name, Text: text})
		}
	}
	return alerts
}

// searchOutageTime is how long a search server may fail without an alert. Its documents wait meanwhile.
const searchOutageTime = time.Hour

// checkSearchServers warns of each search server that has not accepted documents for a while.
func (f *Findings) checkSearchServers(readers []model.FeedReader, now time.Time) {
	for i := range readers {
		r := &readers[i]
		isSearch := r.Name == model.ReaderElasticsearch || r.Name == model.ReaderOpensearch
		if isSearch && r.StallReason != "" && now.Sub(time.UnixMilli(r.StalledMillis)) >= searchOutageTime {
			f.Add(api.LevelWarn, "search", noNode, "see: spctl status", "delivery to %s fails: %s", r.Name,
				r.StallReason)
			f.raise(model.AlertHealth, "delivery to "+r.Name, "Delivery to "+r.Name+" fails: "+r.StallReason)
		}
	}
}
