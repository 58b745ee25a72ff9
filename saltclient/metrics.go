package saltclient

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// metricsCollector exports the metrics of the current masters. The "master" label is a node name or an endpoint URL.
type metricsCollector struct{ masters *Masters }

// metricDescs describes the metrics that are exported for each master. They count only this node's requests.
var metricDescs = struct{ working, publishes, bytes, queries, inFlight, waiting, waited *prometheus.Desc }{
	working: newMetricDesc("master_working", "1 if the last contact with the master succeeded, 0 if it failed.",
		"master"),
	publishes: newMetricDesc("publishes_total", "Publishes given to the master, including pings, by outcome.",
		"master", "outcome"),
	bytes: newMetricDesc("publish_bytes_total",
		"Machines' ids and arguments in publishes given to the master, in bytes.", "master"),
	queries: newMetricDesc("asks_total", "Questions to the master (targets, returns, keys), by outcome.",
		"master", "outcome"),
	inFlight: newMetricDesc("in_flight", "Calls that the master has not answered yet, by kind.", "master", "kind"),
	waiting:  newMetricDesc("waiting", "Calls that wait for the master's limits.", "master"),
	waited:   newMetricDesc("waited_seconds_total", "Time that calls waited for the master's limits.", "master"),
}

func newMetricDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("saltpeter_saltclient_"+name, help, labels, nil)
}

// Describe implements prometheus.Collector.
func (mc metricsCollector) Describe(ch chan<- *prometheus.Desc) {
	descs := &metricDescs
	for _, desc := range []*prometheus.Desc{
		descs.working, descs.publishes, descs.bytes, descs.queries, descs.inFlight, descs.waiting, descs.waited,
	} {
		ch <- desc
	}
}

// Collect implements prometheus.Collector.
func (mc metricsCollector) Collect(ch chan<- prometheus.Metric) {
	for _, c := range mc.masters.allConnections() {
		c.collectMetrics(ch)
	}
}

// collectMetrics sends the metrics of one master to ch.
func (c *masterConnection) collectMetrics(ch chan<- prometheus.Metric) {
	c.mu.Lock()
	name := c.master.Name()
	counts := c.counts
	working := 1.0
	if c.failureCount > 0 {
		working = 0
	}
	c.mu.Unlock()

	emit := func(desc *prometheus.Desc, kind prometheus.ValueType, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(desc, kind, value, append([]string{name}, labels...)...)
	}
	descs := &metricDescs
	emit(descs.working, prometheus.GaugeValue, working)
	emit(descs.publishes, prometheus.CounterValue, counts.publishes-counts.failedPublishes, "ok")
	emit(descs.publishes, prometheus.CounterValue, counts.failedPublishes, "failed")
	emit(descs.bytes, prometheus.CounterValue, counts.publishedBytes)
	emit(descs.queries, prometheus.CounterValue, counts.queries-counts.failedQueries, "ok")
	emit(descs.queries, prometheus.CounterValue, counts.failedQueries, "failed")
	emit(descs.inFlight, prometheus.GaugeValue, float64(len(c.publishSlots)), "publish")
	emit(descs.inFlight, prometheus.GaugeValue, float64(len(c.querySlots)), "ask")
	emit(descs.waiting, prometheus.GaugeValue, float64(c.waitingCalls.Load()))
	emit(descs.waited, prometheus.CounterValue, float64(c.waitedNanos.Load())/float64(time.Second))
}

// callMetrics holds the counters for the calls to one Salt master.
type callMetrics struct {
	publishes, failedPublishes float64
	queries, failedQueries     float64 // all calls other than publishes
	publishedBytes             float64
}

// countCall updates the metrics for one call. publishedBytes is 0 unless the call was a publish.
func (c *masterConnection) countCall(publishedBytes int, err error) {
	failed := !indicatesHealthyMaster(err) && !errors.Is(err, context.Canceled)
	c.mu.Lock()
	defer c.mu.Unlock()

	if publishedBytes == 0 {
		c.counts.queries++
		if failed {
			c.counts.failedQueries++
		}
		return
	}

	c.counts.publishes++
	if failed {
		c.counts.failedPublishes++
	}
	c.counts.publishedBytes += float64(publishedBytes)
}
