package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// FailingChannels returns an alert for each notification channel to which delivery has failed for a minute.
func FailingChannels(readers []saltpeter.FeedReader, now time.Time) (alerts []saltpeter.Alert) {
	for i := range readers {
		r := &readers[i]
		if !saltpeter.IsChannelReader(r.Name) || r.Problem == "" || now.Sub(time.UnixMilli(r.Since)) < time.Minute {
			continue
		}

		// A channel has a second reader for output.
		name := saltpeter.ChannelOfReader(r.Name)
		if !slices.ContainsFunc(alerts, func(a saltpeter.Alert) bool { return a.Name == name }) {
			text := fmt.Sprintf("Delivery to channel %s fails: %s", name, r.Problem)
			alerts = append(alerts, saltpeter.Alert{Kind: saltpeter.AlertChannel, Name: name, Text: text})
		}
	}
	return alerts
}

// searchOutageTime is how long a search server may fail without an alert. Its documents wait meanwhile.
const searchOutageTime = time.Hour

// checkSearchServers warns of each search server that has not accepted documents for a while.
func (f *Findings) checkSearchServers(readers []saltpeter.FeedReader, now time.Time) {
	for i := range readers {
		r := &readers[i]
		isSearch := r.Name == saltpeter.ReaderElasticsearch || r.Name == saltpeter.ReaderOpensearch
		if isSearch && r.Problem != "" && now.Sub(time.UnixMilli(r.Since)) >= searchOutageTime {
			f.Add(api.LevelWarn, "search", noNode, "see: spctl status", "delivery to %s fails: %s", r.Name, r.Problem)
			f.raise(saltpeter.AlertHealth, "delivery to "+r.Name, "Delivery to "+r.Name+" fails: "+r.Problem)
		}
	}
}
