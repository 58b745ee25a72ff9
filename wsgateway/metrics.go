package wsgateway

import (
	"strconv"
	"time"

	"github.com/coder/websocket"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// metrics holds the Prometheus metrics of one gateway. They are always updated, even if Config.Registerer is nil.
type metrics struct {
	registry          *prometheus.Registry // registered with Config.Registerer as a single collector
	sessions          prometheus.Gauge
	rejectedConns     prometheus.Counter
	closedSessions    *prometheus.CounterVec
	requests          *prometheus.CounterVec
	backpressureWaits prometheus.Counter
	rateLimitWaits    prometheus.Counter
	committedUpdates  prometheus.Counter
	reportFailures    prometheus.Counter
	reportDuration    prometheus.Histogram
}

func newMetrics() *metrics {
	registry := prometheus.NewRegistry()
	auto := promauto.With(registry)
	counter := func(name, help string) prometheus.Counter {
		return auto.NewCounter(prometheus.CounterOpts{Name: "saltpeter_wsgateway_" + name, Help: help})
	}
	counterWithLabel := func(name, label, help string) *prometheus.CounterVec {
		opts := prometheus.CounterOpts{Name: "saltpeter_wsgateway_" + name, Help: help}
		return auto.NewCounterVec(opts, []string{label})
	}

	m := &metrics{
		registry: registry,
		sessions: auto.NewGauge(prometheus.GaugeOpts{
			Name: "saltpeter_wsgateway_sessions", Help: "Wrapper sessions on this node.",
		}),
		rejectedConns:  counter("turned_away_total", "Connections refused because the node has too many sessions."),
		closedSessions: counterWithLabel("closed_total", "status", "Sessions closed, by WebSocket status."),
		requests: counterWithLabel("asks_total", "answer",
			"Hellos, start claims and resumes that were answered, by answer."),
		backpressureWaits: counter("held_back_total",
			"Times that reading from a session paused because it or the node had too many queued updates."),
		rateLimitWaits:   counter("slowed_total", "Times that a session was rate limited."),
		committedUpdates: counter("words_total", "Updates that were committed."),
		reportFailures: counter("report_failures_total",
			"Report calls without an answer; their updates are reported again."),
		reportDuration: auto.NewHistogram(prometheus.HistogramOpts{
			Name: "saltpeter_wsgateway_report_seconds", Help: "Time from a Report call to its commit.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 13),
		}),
	}
	m.requests.WithLabelValues("granted") // so that the metric exists before a wrapper has connected
	return m
}

func (m *metrics) observeLeaderReportCall(start time.Time, batch *reportBatch, err error) {
	if err != nil {
		m.reportFailures.Inc()
		return
	}
	m.committedUpdates.Add(float64(batch.updates))
	m.reportDuration.Observe(time.Since(start).Seconds())
}

func (m *metrics) countClosedSession(code websocket.StatusCode) {
	m.closedSessions.WithLabelValues(strconv.Itoa(int(code))).Inc()
}
