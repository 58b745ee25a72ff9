package cluster

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// metrics of one node.
type metrics struct {
	all       *prometheus.Registry // registered as one collector
	entries   *prometheus.CounterVec
	commands  prometheus.Counter
	bytes     prometheus.Counter
	commit    prometheus.Histogram
	leading   prometheus.Gauge
	calls     *prometheus.CounterVec
	conns     prometheus.Gauge
	refused   *prometheus.CounterVec
	snapshots *prometheus.CounterVec
}

func newMetrics(leader *contact) *metrics {
	opts := func(name, help string) prometheus.CounterOpts {
		return prometheus.CounterOpts{Name: "saltpeter_cluster_" + name, Help: help}
	}
	all := prometheus.NewRegistry()
	auto := promauto.With(all)
	auto.NewGaugeFunc(prometheus.GaugeOpts{Name: "saltpeter_cluster_leader_contact_age_seconds",
		Help: "Time since this node last had contact with a leader that had a majority; -1 = never."},
		func() float64 {
			if age, ok := leader.age(); ok {
				return age.Seconds()
			}
			return -1
		})
	return &metrics{
		all:      all,
		entries:  auto.NewCounterVec(opts("entries_total", "Log entries proposed here, by outcome."), []string{"outcome"}),
		commands: auto.NewCounter(opts("commands_total", "Commands committed that were proposed here.")),
		bytes:    auto.NewCounter(opts("entry_bytes_total", "Bytes of the entries committed that were proposed here.")),
		commit: auto.NewHistogram(prometheus.HistogramOpts{Name: "saltpeter_cluster_commit_seconds",
			Help: "From an entry's proposal to its application.", Buckets: prometheus.ExponentialBuckets(0.0005, 2, 14)}),
		leading:   auto.NewGauge(prometheus.GaugeOpts{Name: "saltpeter_cluster_leading", Help: "1 while the leader's work runs here."}),
		calls:     auto.NewCounterVec(opts("calls_total", "Requests to the leader sent from here, by outcome."), []string{"outcome"}),
		conns:     auto.NewGauge(prometheus.GaugeOpts{Name: "saltpeter_cluster_connections", Help: "Accepted connections on the node port."}),
		refused:   auto.NewCounterVec(opts("refused_connections_total", "Connections refused on the node port, by reason."), []string{"reason"}),
		snapshots: auto.NewCounterVec(opts("snapshots_total", "Snapshots taken because of the log's size, by outcome."), []string{"outcome"}),
	}
}

// entry counts one entry's outcome.
func (m *metrics) entry(f *flight, err error) {
	m.entries.WithLabelValues(outcomeLabel(err)).Inc()
	if err != nil {
		return
	}
	for _, item := range f.items {
		m.commands.Add(float64(len(item.cmds)))
	}
	m.bytes.Add(float64(f.size))
	m.commit.Observe(time.Since(f.proposed).Seconds())
}

// outcomeLabel is one of a few words for an error.
func outcomeLabel(err error) string {
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, ErrUnknown):
		return "unknown"
	case errors.Is(err, ErrNotLeader):
		return "not_leader"
	default:
		return "failed"
	}
}
