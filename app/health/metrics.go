package health

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	diskFree    = prometheus.NewDesc("saltpeter_disk_free_bytes", "Free space on the data directory's file system.", nil, nil)
	diskSize    = prometheus.NewDesc("saltpeter_disk_size_bytes", "Size of the data directory's file system.", nil, nil)
	clockOffset = prometheus.NewDesc("saltpeter_clock_offset_seconds",
		"How far this node's clock is ahead of the median of the nodes. Absent if no other node answers.", nil, nil)
)

// Metrics measures this node's disk and clock at each scrape. Comparing clocks takes peer.AnswerLimit at most.
type Metrics struct {
	Disk   *DiskGuard
	Clocks *Clocks
}

// Describe implements prometheus.Collector.
func (m Metrics) Describe(descs chan<- *prometheus.Desc) {
	descs <- diskFree
	descs <- diskSize
	descs <- clockOffset
}

// Collect implements prometheus.Collector.
func (m Metrics) Collect(out chan<- prometheus.Metric) {
	if free, all := m.Disk.Free(); all > 0 {
		out <- prometheus.MustNewConstMetric(diskFree, prometheus.GaugeValue, float64(free))
		out <- prometheus.MustNewConstMetric(diskSize, prometheus.GaugeValue, float64(all))
	}
	if ahead, known := m.Clocks.Offset(context.Background()); known {
		out <- prometheus.MustNewConstMetric(clockOffset, prometheus.GaugeValue, ahead.Seconds())
	}
}
