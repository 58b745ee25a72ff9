package documents

import (
	"maps"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/sinks"
	"github.com/syscollective/saltpeter/sinks/search"
)

// destinationConfig is the configuration of one destination for events, such as a search server or a notification
// channel. Implementations must be comparable with ==, which is how a change of the settings is detected.
type destinationConfig interface {
	open(w *EventForwarder) (sinks.Destination, error)
	// minInterval returns the minimum time between two deliveries.
	minInterval() time.Duration
}

// builtinDestinations has a lookup function for each built-in reader of the event feed, by reader name. Each function
// returns the reader's configured destination, or nil. Keep it consistent with package fsm, which stores a feed
// position for each configured reader.
var builtinDestinations = map[string]func(s *saltpeter.Settings) destinationConfig{
	saltpeter.ReaderElasticsearch: func(s *saltpeter.Settings) destinationConfig {
		return newSearchServerConfig(s.Elasticsearch, s.ElasticsearchIndex, s.ElasticsearchAccess)
	},
	saltpeter.ReaderOpensearch: func(s *saltpeter.Settings) destinationConfig {
		return newSearchServerConfig(s.Opensearch, s.OpensearchIndex, s.OpensearchAccess)
	},
	saltpeter.ReaderHeartbeat: func(*saltpeter.Settings) destinationConfig { return heartbeatURLDestination{} },
}

// destinationOfFeedReader returns the configured destination for a feed reader's events, or nil if there is none.
func (w *EventForwarder) destinationOfFeedReader(name string) destinationConfig {
	settings := w.State.View().Settings()
	if name == saltpeter.ReaderHeartbeat {
		// The state machine keeps a cursor for this reader only while some job has a heartbeat_url.
		hasName := func(r saltpeter.FeedReader) bool { return r.Name == name }
		if !slices.ContainsFunc(w.State.View().Readers(), hasName) {
			return nil
		}
	}
	if configOf := builtinDestinations[name]; configOf != nil {
		return configOf(settings)
	}
	return channelConfigForFeedReader(settings, name)
}

// readerNames returns the names of all readers of the change feed. The built-in readers are always included, even if
// they are not configured. Each notification channel has one reader, and gets a second one for job output once output
// has been sent to it.
func (w *EventForwarder) readerNames() []string {
	names := slices.Collect(maps.Keys(builtinDestinations))
	view := w.State.View()
	for i := range view.Settings().Channels {
		names = append(names, saltpeter.ReaderOfChannel(view.Settings().Channels[i].Name))
	}
	for _, r := range view.Readers() {
		channel := saltpeter.ChannelOfReader(r.Name)
		if r.Name == saltpeter.OutputReaderOfChannel(channel) {
			names = append(names, r.Name)
		}
	}
	return names
}

// searchServerConfig is the configuration of an Elasticsearch or OpenSearch destination.
type searchServerConfig struct {
	addresses, index string
	access           saltpeter.SearchAccess
}

func newSearchServerConfig(addresses, index string, access saltpeter.SearchAccess) destinationConfig {
	if addresses == "" {
		return nil
	}
	return searchServerConfig{addresses, index, access}
}

func (c searchServerConfig) open(w *EventForwarder) (sinks.Destination, error) {
	server, err := newSearchServer(c)
	if err != nil {
		return nil, err
	}
	return &search.Writer{
		Cluster: w.Cluster,
		Server:  server,
		Outputs: w.Outputs,
		History: runHistoryForIndexing{w.State},
		Feed:    w.Feed,
		Log:     w.Log,
	}, nil
}

func (searchServerConfig) minInterval() time.Duration { return 0 }
