// Package metric builds the descriptions and values that Prometheus collectors report.
package metric

import "github.com/prometheus/client_golang/prometheus"

// Desc describes a metric with the given label names.
func Desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, labels, nil)
}

// Gauge returns a gauge's current value. It panics if the labels don't match desc.
func Gauge[N int | uint64 | float64](desc *prometheus.Desc, value N, labels ...string) prometheus.Metric {
	return prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(value), labels...)
}

// Counter is like [Gauge], but for a counter.
func Counter(desc *prometheus.Desc, value uint64, labels ...string) prometheus.Metric {
	return prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(value), labels...)
}
