package documents

import (
	"maps"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/sinks"
	"github.com/syscollective/saltpeter/sinks/search"
)

// place is one as the settings name it. It must be comparable: while it equals what is set, the same reader goes on.
type place interface {
	open(w *Writers) (sinks.Destination, error)
	every() time.Duration // the least time between two deliveries
}

// places has a line for the name of each reader; nil = it is not set. fsm begins and ends their marks with the same settings.
var places = map[string]func(s *saltpeter.Settings) place{
	saltpeter.ReaderElasticsearch: func(s *saltpeter.Settings) place {
		return searchServer(s.Elasticsearch, s.ElasticsearchIndex, s.ElasticsearchAccess)
	},
	saltpeter.ReaderOpensearch: func(s *saltpeter.Settings) place {
		return searchServer(s.Opensearch, s.OpensearchIndex, s.OpensearchAccess)
	},
	saltpeter.ReaderHeartbeat: func(*saltpeter.Settings) place { return heartbeats{} },
}

// place gives one by the name of its reader; nil if it is not set.
func (w *Writers) place(name string) place {
	set := w.State.View().Settings()
	if name == saltpeter.ReaderHeartbeat && !slices.ContainsFunc(w.State.View().Readers(), func(r saltpeter.Reader) bool { return r.Name == name }) {
		return nil // no job has an address
	}
	if of := places[name]; of != nil {
		return of(set)
	}
	return channelNamed(set, name)
}

// names gives the readers of all places that may be set.
func (w *Writers) names() []string {
	names := slices.Collect(maps.Keys(places))
	for i := range w.State.View().Settings().Channels {
		names = append(names, saltpeter.ReaderOfChannel(w.State.View().Settings().Channels[i].Name))
	}
	return names
}

// target is a search server.
type target struct {
	addresses, index string
	access           saltpeter.SearchAccess
}

func searchServer(addresses, index string, access saltpeter.SearchAccess) place {
	if addresses == "" {
		return nil
	}
	return target{addresses, index, access}
}

func (t target) open(w *Writers) (sinks.Destination, error) {
	server, err := serverOf(t)
	if err != nil {
		return nil, err
	}
	return &search.Writer{Cluster: w.Cluster, Server: server, Outputs: w.Outputs, History: history{w.State}, Feed: w.Feed, Log: w.Log}, nil
}

func (target) every() time.Duration { return 0 }
