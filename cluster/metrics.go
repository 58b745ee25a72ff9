package cluster

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// metrics holds the Prometheus metrics of one node.
type metrics struct {
	registry      *prometheus.Registry // holds all metrics, so that they can be registered as one collector
	entries       *prometheus.CounterVec
	commands      prometheus.Counter
	bytes         prometheus.Counter
	commitLatency prometheus.Histogram
	leading       prometheus.Gauge
	calls         *prometheus.CounterVec
	conns         prometheus.Gauge
	rejectedConns *prometheus.CounterVec
	snapshots     *prometheus.CounterVec
}

func newMetrics(leaderContact func() (time.Duration, bool)) *metrics {
	registry := prometheus.NewRegistry()
	factory := promauto.With(registry)
	counterWithLabel := func(name, label, help string) *prometheus.CounterVec {
		return factory.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{label})
	}

	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "saltpeter_cluster_leader_contact_age_seconds",
		Help: "Time since this node last had contact with a leader that had a majority; -1 = never.",
	}, func() float64 {
		if age, ok := leaderContact(); ok {
			return age.Seconds()
		}
		return -1
	})

	return &metrics{
		registry: registry,
		entries: counterWithLabel("saltpeter_cluster_entries_total", "outcome",
			"Log entries proposed here, by outcome."),
		commands: factory.NewCounter(prometheus.CounterOpts{
			Name: "saltpeter_cluster_commands_total",
			Help: "Committed commands proposed by this node.",
		}),
		bytes: factory.NewCounter(prometheus.CounterOpts{
			Name: "saltpeter_cluster_entry_bytes_total",
			Help: "Bytes of committed entries proposed by this node.",
		}),
		commitLatency: factory.NewHistogram(prometheus.HistogramOpts{
			Name:    "saltpeter_cluster_commit_seconds",
			Help:    "Time from proposing an entry to applying it.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 2, 14), // 0.5 ms to about 4 s
		}),
		leading: factory.NewGauge(prometheus.GaugeOpts{
			Name: "saltpeter_cluster_leading",
			Help: "1 while this node runs the leader's tasks.",
		}),
		calls: counterWithLabel("saltpeter_cluster_calls_total", "outcome",
			"Requests to the leader sent from here, by outcome."),
		conns: factory.NewGauge(prometheus.GaugeOpts{
			Name: "saltpeter_cluster_connections",
			Help: "Accepted connections on the node port.",
		}),
		rejectedConns: counterWithLabel("saltpeter_cluster_refused_connections_total", "reason",
			"Connections refused on the node port, by reason."),
		snapshots: counterWithLabel("saltpeter_cluster_snapshots_total", "outcome",
			"Snapshots taken because of the log's size, by outcome."),
	}
}

// observeProposedEntry records the outcome of a proposed entry and, if it was committed, its size and latency.
func (m *metrics) observeProposedEntry(batch *inFlightLogEntry, err error) {
	m.entries.WithLabelValues(outcomeLabel(err)).Inc()
	if err != nil {
		return
	}
	for _, item := range batch.items {
		m.commands.Add(float64(len(item.cmds)))
	}
	m.bytes.Add(float64(batch.size))
	m.commitLatency.Observe(time.Since(batch.proposedAt).Seconds())
}

// outcomeLabel returns the value of the "outcome" metric label for err.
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
