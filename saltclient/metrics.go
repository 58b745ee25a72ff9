package saltclient

import "github.com/prometheus/client_golang/prometheus"

// collector gives the metrics of the masters that there are now. A label names one of them: a node or an endpoint.
type collector struct{ m *Masters }

// metricDescs are what there is of each master. All figures are of what this node had the master do, through whichever connection.
var metricDescs = struct{ working, publishes, bytes, asks, inFlight, waiting, waited *prometheus.Desc }{
	working:   metricDesc("master_working", "1 if the last contact with the master succeeded, 0 if it failed.", "master"),
	publishes: metricDesc("publishes_total", "Publishes given to the master, by outcome.", "master", "outcome"),
	bytes:     metricDesc("publish_bytes_total", "Machines' ids and arguments in publishes given to the master, in bytes.", "master"),
	asks:      metricDesc("asks_total", "Questions to the master (targets, pings, returns, keys), by outcome.", "master", "outcome"),
	inFlight:  metricDesc("in_flight", "Calls that the master has not answered yet, by kind.", "master", "kind"),
	waiting:   metricDesc("waiting", "Calls that wait for the master's limits.", "master"),
	waited:    metricDesc("waited_seconds_total", "Time that calls waited for the master's limits.", "master"),
}

func metricDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("saltpeter_saltclient_"+name, help, labels, nil)
}

// Describe implements prometheus.Collector.
func (all collector) Describe(ch chan<- *prometheus.Desc) {
	d := &metricDescs
	for _, desc := range []*prometheus.Desc{d.working, d.publishes, d.bytes, d.asks, d.inFlight, d.waiting, d.waited} {
		ch <- desc
	}
}

// Collect implements prometheus.Collector.
func (all collector) Collect(ch chan<- prometheus.Metric) {
	for _, c := range all.m.all() {
		c.collect(ch)
	}
}

// collect gives the metrics of one master.
func (c *connection) collect(ch chan<- prometheus.Metric) {
	c.mu.Lock()
	name, n, working := c.master.Name(), c.counts, 1.0
	if c.fails > 0 {
		working = 0
	}
	c.mu.Unlock()
	give := func(desc *prometheus.Desc, kind prometheus.ValueType, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(desc, kind, value, append([]string{name}, labels...)...)
	}
	d := &metricDescs
	give(d.working, prometheus.GaugeValue, working)
	give(d.publishes, prometheus.CounterValue, n.publishes-n.failedPublishes, "ok")
	give(d.publishes, prometheus.CounterValue, n.failedPublishes, "failed")
	give(d.bytes, prometheus.CounterValue, n.bytes)
	give(d.asks, prometheus.CounterValue, n.asks-n.failedAsks, "ok")
	give(d.asks, prometheus.CounterValue, n.failedAsks, "failed")
	give(d.inFlight, prometheus.GaugeValue, float64(len(c.slots)), "publish")
	give(d.inFlight, prometheus.GaugeValue, float64(len(c.reads)), "ask")
	give(d.waiting, prometheus.GaugeValue, float64(c.waiting.Load()))
	give(d.waited, prometheus.CounterValue, float64(c.waited.Load())/1e9)
}
