package delivery

import (
	"maps"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/cache"
	"github.com/syscollective/saltpeter/sinks"
	"github.com/syscollective/saltpeter/sinks/search"
)

// The change feed is the cluster's log of events. Each destination gets the events through a named reader, whose
// position in the feed is stored in the replicated state.

// destinationConfig is the configuration of one destination for events, such as a search server or a notification
// channel. Implementations must be comparable, because EventForwarder uses == to detect changed settings.
type destinationConfig interface {
	// open creates the client that delivers events to the destination.
	open(w *EventForwarder) (sinks.Destination, error)
	// minInterval returns the minimum time between two deliveries.
	minInterval() time.Duration
}

// builtinDestinations lists the event destinations, such as Elasticsearch, other than notification channels. The key is
// the name of the destination's event reader. The value is a function that returns the destination's configuration, or
// nil if there is none.
//
// When adding a destination, also update package fsm, which stores each reader's position.
var builtinDestinations = map[string]func(s *model.Settings) destinationConfig{
	model.ReaderElasticsearch: func(s *model.Settings) destinationConfig {
		return newSearchServerConfig(s.Elasticsearch, s.ElasticsearchIndex, s.ElasticsearchAccess)
	},
	model.ReaderOpensearch: func(s *model.Settings) destinationConfig {
		return newSearchServerConfig(s.Opensearch, s.OpensearchIndex, s.OpensearchAccess)
	},
	model.ReaderHeartbeat: func(*model.Settings) destinationConfig { return heartbeatURLDestination{} },
}

// destinationOfFeedReader returns the destination to which the named reader delivers events, or nil if none is
// configured.
func (w *EventForwarder) destinationOfFeedReader(name string) destinationConfig {
	settings := w.State.View().Settings()
	if name == model.ReaderHeartbeat {
		// The state machine keeps a position for this reader only while some job has a heartbeat_url.
		hasName := func(r model.FeedReader) bool { return r.Name == name }
		if !slices.ContainsFunc(w.State.View().FeedReaders(), hasName) {
			return nil
		}
	}
	if configOf := builtinDestinations[name]; configOf != nil {
		return configOf(settings)
	}
	return channelConfigForFeedReader(settings, name)
}

// readerNames returns the names of all readers of the change feed. It includes the readers in builtinDestinations even
// if they are not configured.
func (w *EventForwarder) readerNames() []string {
	names := slices.Collect(maps.Keys(builtinDestinations))
	view := w.State.View()
	for i := range view.Settings().Channels {
		names = append(names, model.ReaderOfChannel(view.Settings().Channels[i].Name))
	}

	// A channel gets a second reader for job output, once output has been sent to it.
	for _, r := range view.FeedReaders() {
		channel := model.ChannelOfReader(r.Name)
		isOutputReader := r.Name == model.OutputReaderOfChannel(channel)
		if isOutputReader {
			names = append(names, r.Name)
		}
	}
	return names
}

// searchServerConfig is the configuration of an Elasticsearch or OpenSearch destination.
type searchServerConfig struct {
	addresses, index string
	access           model.DestinationAuth
	caVersion        cache.FileVersion
}

// newSearchServerConfig returns the configuration of a search server, or nil if addresses is empty.
func newSearchServerConfig(addresses, index string, access model.DestinationAuth) destinationConfig {
	if addresses == "" {
		return nil
	}
	return searchServerConfig{addresses, index, access, cache.VersionOfFile(access.CAFile)}
}

func (c searchServerConfig) open(w *EventForwarder) (sinks.Destination, error) {
	server, err := newSearchServer(c)
	if err != nil {
		return nil, err
	}
	return &search.Writer{
		Cluster: w.ClusterID,
		Server:  server,
		Outputs: w.Outputs,
		History: runHistoryForIndexing{w.State},
		Feed:    w.Feed,
		Log:     w.Log,
	}, nil
}

func (searchServerConfig) minInterval() time.Duration { return 0 }
