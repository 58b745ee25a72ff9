package health

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	diskFreeDesc = prometheus.NewDesc("saltpeter_disk_free_bytes",
		"Free space on the data directory's file system.", nil, nil)
	diskSizeDesc = prometheus.NewDesc("saltpeter_disk_size_bytes",
		"Size of the data directory's file system.", nil, nil)
	clockOffsetDesc = prometheus.NewDesc("saltpeter_clock_offset_seconds",
		"How far this node's clock is ahead of the median of the nodes. Absent if no other node answers.", nil, nil)
)

// Metrics is a Prometheus collector that measures this node's disk and clock at each scrape. Comparing the clocks takes
// at most peer.StatusTimeout.
type Metrics struct {
	Disk   *DiskGuard
	Clocks *ClockSkewMonitor
}

// Describe implements prometheus.Collector.
func (m Metrics) Describe(descs chan<- *prometheus.Desc) {
	descs <- diskFreeDesc
	descs <- diskSizeDesc
	descs <- clockOffsetDesc
}

// Collect implements prometheus.Collector.
func (m Metrics) Collect(out chan<- prometheus.Metric) {
	if free, total := m.Disk.Free(); total > 0 {
		out <- prometheus.MustNewConstMetric(diskFreeDesc, prometheus.GaugeValue, float64(free))
		out <- prometheus.MustNewConstMetric(diskSizeDesc, prometheus.GaugeValue, float64(total))
	}
	if ahead, known := m.Clocks.Offset(context.Background()); known {
		out <- prometheus.MustNewConstMetric(clockOffsetDesc, prometheus.GaugeValue, ahead.Seconds())
	}
}
