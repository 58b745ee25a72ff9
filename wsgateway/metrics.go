package wsgateway

import (
	"strconv"
	"time"

	"github.com/coder/websocket"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// metrics of one gateway. They count with or without a registry.
type metrics struct {
	all        *prometheus.Registry // registered as one collector
	sessions   prometheus.Gauge
	turnedAway prometheus.Counter
	closed     *prometheus.CounterVec
	asks       *prometheus.CounterVec
	heldBack   prometheus.Counter
	slowed     prometheus.Counter
	updates    prometheus.Counter
	failures   prometheus.Counter
	report     prometheus.Histogram
}

func newMetrics() *metrics {
	all := prometheus.NewRegistry()
	auto := promauto.With(all)
	counter := func(name, help string) prometheus.Counter {
		return auto.NewCounter(prometheus.CounterOpts{Name: "saltpeter_wsgateway_" + name, Help: help})
	}
	return &metrics{
		all: all,
		sessions: auto.NewGauge(prometheus.GaugeOpts{
			Name: "saltpeter_wsgateway_sessions", Help: "Wrapper sessions on this node.",
		}),
		turnedAway: counter("turned_away_total", "Connections refused because the node has too many sessions."),
		closed: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "saltpeter_wsgateway_closed_total", Help: "Sessions closed, by WebSocket status.",
		}, []string{"status"}),
		asks: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "saltpeter_wsgateway_asks_total", Help: "Hellos, start claims and resumes that were answered, by answer.",
		}, []string{"answer"}),
		heldBack: counter("held_back_total", "Times that a session was not read because its updates, or all updates, were too many."),
		slowed:   counter("slowed_total", "Times that a session was slowed down to its rate."),
		updates:  counter("words_total", "Updates that were committed."),
		failures: counter("report_failures_total", "Report calls without an answer; their updates are reported again."),
		report: auto.NewHistogram(prometheus.HistogramOpts{
			Name: "saltpeter_wsgateway_report_seconds", Help: "Time from a Report call to its commit.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 13),
		}),
	}
}

func (m *metrics) reported(began time.Time, c *call, err error) {
	if err != nil {
		m.failures.Inc()
		return
	}
	m.updates.Add(float64(c.updates))
	m.report.Observe(time.Since(began).Seconds())
}

func (m *metrics) closedBy(code websocket.StatusCode) {
	m.closed.WithLabelValues(strconv.Itoa(int(code))).Inc()
}
